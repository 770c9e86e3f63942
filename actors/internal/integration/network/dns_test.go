//go:build linux && integration

package network

import (
	"net"
	"net/netip"
	"strings"

	"golang.org/x/net/dns/dnsmessage"
)

// serveDNS makes h a name server for the given IPv4 addresses, until the end of the test.
func (h *host) serveDNS(addresses map[string][]netip.Addr) {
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
			if response, err := answer(query, addresses).Pack(); err == nil {
				socket.WriteTo(response, client)
			}
		}
	}()
}

func answer(query dnsmessage.Message, addresses map[string][]netip.Addr) *dnsmessage.Message {
	response := &dnsmessage.Message{
		Header:    dnsmessage.Header{ID: query.ID, Response: true, Authoritative: true, RecursionAvailable: true},
		Questions: query.Questions,
	}
	question := query.Questions[0]
	ips, found := addresses[strings.TrimSuffix(question.Name.String(), ".")]
	switch {
	case !found:
		response.RCode = dnsmessage.RCodeNameError
	case question.Type == dnsmessage.TypeA:
		for _, ip := range ips {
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
