package membership

import (
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// This file parses and checks the flags --members and --shared-name of "lkactor cluster init" and
// "update".

const (
	defaultMemberPort = 7421
	// clientPortOffset is how far a member's port for clients lies below its port for members.
	clientPortOffset = 10
)

// Names and hosts become folder names and unquoted values in environment files.
var (
	namePattern = lazyRegexp(`^[A-Za-z0-9][\w.-]{0,63}$`)
	hostPattern = lazyRegexp(`^[A-Za-z0-9][\w.-]{0,252}$`)
)

// A member is an entry of --members.
type member struct {
	name string
	host string
	port int // for other members; 0 until it is chosen
}

func (m member) clientPort() int       { return m.port - clientPortOffset }
func (m member) address() string       { return net.JoinHostPort(m.host, strconv.Itoa(m.port)) }
func (m member) clientAddress() string { return net.JoinHostPort(m.host, strconv.Itoa(m.clientPort())) }
func (m member) isLoopback() bool      { return m.host == "localhost" || net.ParseIP(m.host).IsLoopback() }

// collidesWith reports whether two members need the same port on the same machine.
func (m member) collidesWith(other member) bool {
	bothLoopback := m.isLoopback() && other.isLoopback()
	sameMachine := bothLoopback || strings.EqualFold(m.host, other.host)
	samePort := m.port == other.port || m.port == other.clientPort() || m.clientPort() == other.port
	return sameMachine && samePort
}

func hasName(members []member, name string) bool {
	return slices.ContainsFunc(members, func(m member) bool { return m.name == name })
}

// formatMembers returns the list in the form that --members and --cluster accept.
func formatMembers(members []member) string {
	var entries []string
	for _, m := range members {
		entries = append(entries, m.name+"="+m.address())
	}
	return strings.Join(entries, ",")
}

// formatClientAddresses returns the list in the form that --server accepts.
func formatClientAddresses(members []member) string {
	var addresses []string
	for _, m := range members {
		addresses = append(addresses, m.clientAddress())
	}
	return strings.Join(addresses, ",")
}

// parseMembers parses a list of NAME=HOST[:PORT]. A member without a port keeps the one that it has
// in previous, or else gets the first one that no other member uses on its machine.
func parseMembers(list string, previous []member) ([]member, error) {
	var members []member
	for entry := range strings.SplitSeq(list, ",") {
		m, err := parseMember(strings.TrimSpace(entry))
		if err != nil {
			return nil, err
		}
		for _, old := range previous {
			unmoved := old.name == m.name && old.host == m.host
			if unmoved && m.port == 0 {
				m.port = old.port
			}
		}
		members = append(members, m)
	}
	for i, m := range members {
		if m.port != 0 {
			continue
		}
		// A member that is being replaced still uses its ports.
		taken := slices.Concat(members, previous)
		m.port = defaultMemberPort
		for slices.ContainsFunc(taken, m.collidesWith) {
			m.port++
		}
		members[i] = m
	}
	return members, checkMembers(members)
}

func parseMember(entry string) (member, error) {
	name, address, found := strings.Cut(entry, "=")
	if !found {
		return member{}, fmt.Errorf("%q must have the form NAME=HOST", entry)
	}
	if !namePattern().MatchString(name) {
		return member{}, fmt.Errorf("the name %q must be 1 to 64 letters, digits or characters of _.-, "+
			"and begin with a letter or digit", name)
	}
	if strings.EqualFold(name, adminFolder) {
		return member{}, errors.New("the name admin is reserved for the admin's folder; choose another")
	}

	m := member{name: name, host: strings.Trim(address, "[]")}
	if host, port, err := net.SplitHostPort(address); err == nil {
		number, err := strconv.ParseUint(port, 10, 16)
		if err != nil || number <= clientPortOffset {
			return member{}, fmt.Errorf("the port in %q must be between %d and 65535", entry, clientPortOffset+1)
		}
		m.host = host
		m.port = int(number)
	}

	ip := net.ParseIP(m.host)
	wellFormed := ip != nil || hostPattern().MatchString(m.host)
	if !wellFormed || ip.IsUnspecified() {
		return member{}, fmt.Errorf("%q needs a host name or IP address that members and clients can reach", entry)
	}
	return m, nil
}

func checkMembers(members []member) error {
	for i, m := range members {
		for _, other := range members[:i] {
			switch {
			case strings.EqualFold(m.name, other.name): // Some file systems ignore case.
				return fmt.Errorf("the name %q is repeated", m.name)
			case m.isLoopback() != other.isLoopback():
				return fmt.Errorf("only one of %s and %s is on loopback, where other machines cannot reach it",
					other.name, m.name)
			case m.collidesWith(other):
				return fmt.Errorf("the ports of %s and %s collide; each uses PORT and PORT-%d, "+
					"and all loopback addresses count as one host",
					other.name, m.name, clientPortOffset)
			}
		}
	}
	return nil
}

// checkSharedName returns an error if name is set, but cannot be the shared name: the one DNS name
// through which clients reach all members.
func checkSharedName(name string, members []member) error {
	if name == "" {
		return nil
	}
	labels := strings.Split(name, ".")
	endsInNumber := strings.Trim(labels[len(labels)-1], "0123456789") == "" // as an IPv4 address does
	if !hostPattern().MatchString(name) || slices.Contains(labels, "") || endsInNumber {
		return fmt.Errorf("the shared name %q must be a DNS name without a port or a final dot, such as locks.example.com", name)
	}
	first := members[0]
	for _, m := range members {
		if m.port != first.port {
			return fmt.Errorf("clients use one port for the shared name %s, but %s listens on %d and %s on %d; "+
				"give each member its own host and the same port", name, first.name, first.clientPort(), m.name, m.clientPort())
		}
		if strings.EqualFold(m.host, name) {
			return fmt.Errorf("the shared name %s is also the host of %s, which must lead to that member alone; "+
				"use two different names", name, m.name)
		}
	}
	return nil
}

// checkOverlap returns an error if the members that s adds could form a second cluster. New
// members start on empty directories, and refrain from forming a cluster only if a member in their
// list already has one. The members that s keeps may have lost their disks, and so cannot be
// relied on for that. The members that it drops must therefore be too few to go on as a quorum of
// the old cluster.
func (s *setup) checkOverlap(previous []member) error {
	kept := 0
	for _, m := range s.members {
		if slices.Contains(previous, m) {
			kept++
		}
	}
	addsMembers := kept < len(s.members)
	dropped := len(previous) - kept
	if addsMembers && dropped > len(previous)/2 {
		return fmt.Errorf("the list drops most of %s, so the new members could form a second cluster; "+
			"add them first, and remove the old ones in a later update; if the old members are gone for good or "+
			"never ran, write the new list to %s, try again, and copy each member's files to it, including %s",
			formatMembers(previous), s.adminPath(membersFile), memberEnvFile)
	}
	return nil
}

// lazyRegexp compiles a pattern on first use, because every command pays for package
// initialization.
func lazyRegexp(pattern string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
}
