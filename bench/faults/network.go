//go:build linux

package main

import (
	"bytes"
	"encoding/json"
	"io"
	"net"
	"sync"
)

// A network relays the TCP connections between members. Like a real partition, a cut link causes no
// errors: data is held back, and arrives late when the link heals.
type network struct {
	listeners []net.Listener

	changed *sync.Cond
	blocked func(from, to string) bool // guarded by changed.L; nil if all links work
}

func newNetwork() *network { return &network{changed: sync.NewCond(new(sync.Mutex))} }

// partition cuts both directions between the pairs of members that cut selects, and heals the rest.
func (n *network) partition(cut func(a, b string) bool) {
	n.block(func(from, to string) bool { return cut(from, to) || cut(to, from) })
}

// block cuts the connections that blocked selects by the member that opened them and the member
// that accepted them, and heals the rest. Nil selects none.
func (n *network) block(blocked func(from, to string) bool) {
	n.changed.L.Lock()
	defer n.changed.L.Unlock()
	n.blocked = blocked
	n.changed.Broadcast()
}

func (n *network) awaitLink(from, to string) {
	n.changed.L.Lock()
	defer n.changed.L.Unlock()
	for n.blocked != nil && n.blocked(from, to) {
		n.changed.Wait()
	}
}

// relay forwards connections from a member's advertised address to the one that it has bound.
func (n *network) relay(member, advertised, bound string) error {
	l, err := net.Listen("tcp", advertised)
	if err != nil {
		return err
	}
	n.listeners = append(n.listeners, l)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go n.forward(conn, member, bound)
		}
	}()
	return nil
}

func (n *network) forward(in net.Conn, member, address string) {
	defer in.Close()
	// All members dial from the same IP address, so only the handshake identifies the sender.
	var handshake struct{ From struct{ Name string } }
	var consumed bytes.Buffer
	decoder := json.NewDecoder(io.TeeReader(in, &consumed))
	if err := decoder.Decode(&handshake); err != nil {
		return
	}

	n.awaitLink(handshake.From.Name, member)
	out, err := net.Dial("tcp", address)
	if err != nil {
		return
	}

	pipe := func(dst net.Conn, src io.Reader) {
		defer dst.Close()
		buf := make([]byte, 64<<10)
		for {
			size, readErr := src.Read(buf)
			n.awaitLink(handshake.From.Name, member)
			_, writeErr := dst.Write(buf[:size])
			if readErr != nil || writeErr != nil {
				return
			}
		}
	}
	go pipe(in, out)
	pipe(out, io.MultiReader(&consumed, in))
}

func (n *network) close() {
	n.block(nil)
	for _, l := range n.listeners {
		_ = l.Close()
	}
}
