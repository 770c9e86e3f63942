//go:build linux && integration

package network

import (
	"encoding/binary"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"
)

const (
	mtu = 1500
	// maxInTransit limits the packets on their way from one host to another. More are dropped.
	maxInTransit = 4096
)

// A geography describes the paths to the members. The zero value is a perfect local network.
type geography struct {
	jobRTT, memberRTT time.Duration
	loss              float64 // the chance of each packet, in each direction
}

// path returns the one-way delay and the loss between two hosts.
func (g geography) path(from, to *host) (delay time.Duration, loss float64) {
	switch {
	case from.role == supportRole || to.role == supportRole:
		return 0, 0
	case from.role == memberRole && to.role == memberRole:
		return g.memberRTT / 2, g.loss
	default:
		return g.jobRTT / 2, g.loss
	}
}

// A router carries IP packets between hosts. It takes the place of tc-netem, which many kernels for
// virtual machines lack, and can pick single packets.
type router struct {
	t         *testing.T
	geography geography

	mu    sync.Mutex
	hosts map[netip.Addr]*host
	drop  func(packet) bool // see setFault
}

type packet struct {
	from, to *host
	data     []byte
	arrival  time.Time

	// These are set only for TCP.
	connection connection
	syn        bool // asks for a new connection
	hasPayload bool
}

// A connection identifies a TCP connection, and is the same for both directions.
type connection [2]netip.AddrPort

func newRouter(t *testing.T, g geography) *router {
	return &router{t: t, geography: g, hosts: make(map[netip.Addr]*host)}
}

func (r *router) addHost(role role) *host {
	h := newHost(r.t, netip.AddrFrom4([4]byte{10, 0, 0, byte(1 + len(r.hosts))}), role)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hosts[h.ip] = h
	go r.forward(h)
	return h
}

// setFault drops the packets for which drop returns true, which is called for one packet at a time.
// It replaces the previous fault, and nil ends it.
func (r *router) setFault(drop func(packet) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.drop = drop
}

// forward carries the packets that a host sends, until its link is closed.
func (r *router) forward(from *host) {
	queues := make(map[*host]chan packet) // one for each path, so that packets stay in order
	buffer := make([]byte, mtu)
	for {
		n, err := from.tun.Read(buffer)
		if err != nil {
			break
		}
		p, ok := r.route(from, slices.Clone(buffer[:n]))
		if !ok {
			continue
		}
		if queues[p.to] == nil {
			queues[p.to] = make(chan packet, maxInTransit)
			go deliver(queues[p.to])
		}
		select {
		case queues[p.to] <- p:
		default:
		}
	}
	for _, queue := range queues {
		close(queue)
	}
}

func deliver(queue <-chan packet) {
	for p := range queue {
		time.Sleep(time.Until(p.arrival))
		p.to.tun.Write(p.data)
	}
}

// route decides where and when a packet arrives. It returns false if the packet is lost.
func (r *router) route(from *host, data []byte) (packet, bool) {
	header, err := ipv4.ParseHeader(data)
	if err != nil || header.Version != ipv4.Version {
		return packet{}, false
	}
	destination, _ := netip.AddrFromSlice(header.Dst.To4())

	r.mu.Lock()
	defer r.mu.Unlock()
	p := packet{from: from, to: r.hosts[destination], data: data}
	if p.to == nil {
		return packet{}, false
	}
	if header.Protocol == unix.IPPROTO_TCP {
		p.parseTCP(data[header.Len:])
	}
	delay, loss := r.geography.path(from, p.to)
	p.arrival = time.Now().Add(delay)
	dropped := r.drop != nil && r.drop(p)
	return p, !dropped && rand.Float64() >= loss
}

// parseTCP reads the header of a segment (RFC 9293, section 3.1).
func (p *packet) parseTCP(segment []byte) {
	const syn, ack = 0x02, 0x10
	headerBytes := 4 * int(segment[12]>>4)
	flags := segment[13]
	p.syn = flags&(syn|ack) == syn
	p.hasPayload = len(segment) > headerBytes
	p.connection = connection{
		netip.AddrPortFrom(p.from.ip, binary.BigEndian.Uint16(segment[0:])),
		netip.AddrPortFrom(p.to.ip, binary.BigEndian.Uint16(segment[2:])),
	}
	slices.SortFunc(p.connection[:], netip.AddrPort.Compare)
}
