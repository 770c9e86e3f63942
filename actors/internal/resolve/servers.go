package resolve

import (
	"context"
	"net"
	"slices"
	"strings"
)

// Servers returns the number of known servers behind a "host:port" address, but at least one. It
// starts no lookup. A server can have an IPv4 and an IPv6 address, so the larger family counts.
func (d *Dialer) Servers(address string) int {
	host, _ := hostName(address)
	d.mu.Lock()
	defer d.mu.Unlock()
	l := d.lookups[host]
	if l == nil {
		return 1
	}
	preferred, other := splitFamilies(l.candidates())
	return max(1, len(preferred), len(other))
}

// DialServer is like Dial, but dials only server n, modulo their number. The numbering does not
// depend on the order of the DNS answer. n must not be negative.
func (d *Dialer) DialServer(ctx context.Context, address string, n int) (net.Conn, error) {
	return d.dial(ctx, address, func(ips []string) (chosen []string) {
		preferred, other := splitFamilies(ips)
		server := n % max(len(preferred), len(other))
		if server < len(preferred) {
			chosen = append(chosen, preferred[server])
		}
		if server < len(other) {
			chosen = append(chosen, other[server])
		}
		return chosen
	})
}

// splitFamilies returns the addresses with the IP version of the first one, and the others. Both
// lists are sorted and have no duplicates.
func splitFamilies(ips []string) (preferred, other []string) {
	for _, ip := range slices.Compact(slices.Sorted(slices.Values(ips))) {
		if strings.Contains(ip, ":") == strings.Contains(ips[0], ":") {
			preferred = append(preferred, ip)
		} else {
			other = append(other, ip)
		}
	}
	return preferred, other
}
