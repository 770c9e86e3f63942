//go:build linux && integration

package network

import (
	"net"
	"net/netip"
	"strings"
	"sync"

	"golang.org/x/net/dns/dnsmessage"
)

// A zone maps names to IPv4 addresses. It is safe for concurrent use.
type zone struct{ records sync.Map }

// set gives a name the addresses of these members, in that order.
func (z *zone) set(name string, members ...*member) {
	var ips []netip.Addr
	for _, m := range members {
		ips = append(ips, m.ip)
	}
	z.records.Store(name, ips)
}

// serveDNS makes h a name server for z, until the end of the test.
func (h *host) serveDNS(z *zone) {
	var socket net.PacketConn
	check(h.t, h.do(func() (err error) {
		socket, err = net.ListenPacket("udp4", h.ip.String()+":53")
		return err
	}))
	h.t.Cleanup(func() { socket.Close() })

	go func() {
		buffer := make([]byte, mtu)
		for {
			n, client, err := socket.ReadFrom(buffer)
			if err != nil {
				return
			}
			var query dnsmessage.Message
			if query.Unpack(buffer[:n]) != nil || len(query.Questions) != 1 {
				continue
			}
			if response, err := answer(query, z).Pack(); err == nil {
				socket.WriteTo(response, client)
			}
		}
	}()
}

func answer(query dnsmessage.Message, z *zone) *dnsmessage.Message {
	response := &dnsmessage.Message{
		ID: query.ID, Response: true, Authoritative: true, RecursionAvailable: true,
		Questions: query.Questions,
	}
	question := query.Questions[0]
	ips, found := z.records.Load(strings.TrimSuffix(question.Name.String(), "."))
	switch {
	case !found:
		response.RCode = dnsmessage.RCodeNameError
	case question.Type == dnsmessage.TypeA:
		for _, ip := range ips.([]netip.Addr) {
			response.Answers = append(response.Answers, dnsmessage.Resource{
				Header: dnsmessage.ResourceHeader{Name: question.Name, Class: question.Class},
				Body:   &dnsmessage.AResource{A: ip.As4()},
			})
		}
	}
	return response
}

// useNameServers makes the programs on h ask these servers in order, and nothing else.
func (h *host) useNameServers(servers []*host) {
	var config string
	for _, server := range servers {
		config += "nameserver " + server.ip.String() + "\n"
	}
	h.replaceFile("/etc/resolv.conf", config)
	h.replaceFile("/etc/nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns\n")
}
