package command

import (
	"cmp"
	"crypto/subtle"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"unicode/utf8"

	"github.com/leasekeeper/lkactor/actors/server"
)

// noAPIKey is the key of a user who authenticates only with a certificate.
const noAPIKey = "-"

// A userFile authenticates requests against the file named by --token-file.
type userFile struct {
	path    string // empty if only certificates are used
	entries atomic.Pointer[[]userEntry]
}

type userEntry struct {
	server.User
	apiKey string
}

func parseUserFile(data []byte) (*userFile, error) {
	entries, err := parseUsers(string(data))
	f := new(userFile)
	f.entries.Store(&entries)
	return f, err
}

func parseUsers(text string) ([]userEntry, error) {
	roles := map[string]server.Role{"": server.RoleUser, "look": server.RoleViewer,
		"use": server.RoleUser, "operate": server.RoleAdmin}
	var entries []userEntry
	for i, line := range strings.Split(text, "\n") {
		fields := strings.Fields(line)
		if len(fields) == 0 || fields[0][0] == '#' {
			continue
		}
		if len(fields) < 2 || len(fields) > 3 || !utf8.ValidString(fields[0]) {
			return nil, fmt.Errorf("line %d: expected NAME API-KEY [ROLE] in UTF-8", i+1)
		}
		role, ok := roles[cmp.Or(fields[2:]...)]
		if !ok {
			return nil, fmt.Errorf("line %d: the role must be look, use or operate", i+1)
		}
		entry := userEntry{server.User{Name: fields[0], Role: role}, fields[1]}
		for _, other := range entries {
			if other.Name == entry.Name || other.apiKey == entry.apiKey && entry.apiKey != noAPIKey {
				return nil, fmt.Errorf("line %d: same name or API key as user %q", i+1, other.Name)
			}
		}
		entries = append(entries, entry)
	}
	if len(entries) == 0 {
		return nil, errors.New("no users; add a line NAME API-KEY [ROLE]")
	}
	return entries, nil
}

// authenticate identifies a user by client certificate or else by API key. A certificate whose
// common name is not in the file has the user role.
func (f *userFile) authenticate(r *http.Request) (server.User, error) {
	entries := *f.entries.Load()
	if r.TLS != nil && len(r.TLS.VerifiedChains) > 0 {
		name := r.TLS.PeerCertificates[0].Subject.CommonName
		if name == "" || strings.Contains(name, " ") { // the file could not assign it a role
			return server.User{}, fmt.Errorf("the certificate's common name %q is empty or contains a space", name)
		}
		if i := slices.IndexFunc(entries, func(e userEntry) bool { return e.Name == name }); i >= 0 {
			return entries[i].User, nil
		}
		return server.User{Name: name, Role: server.RoleUser}, nil
	}
	key, ok := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	if !ok {
		return server.User{}, errors.New("missing client certificate or 'Authorization: Bearer API-KEY' header")
	}
	for _, e := range entries {
		if e.apiKey != noAPIKey && subtle.ConstantTimeCompare([]byte(e.apiKey), []byte(key)) == 1 {
			return e.User, nil
		}
	}
	return server.User{}, errors.New("invalid API key")
}
