//go:build linux

package main

import (
	"bytes"
	"errors"
	"io"
	"net"
	"sync"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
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
	var consumed bytes.Buffer
	sender, err := readSender(io.TeeReader(in, &consumed))
	if err != nil {
		return
	}

	n.awaitLink(sender, member)
	out, err := net.Dial("tcp", address)
	if err != nil {
		return
	}

	pipe := func(dst net.Conn, src io.Reader) {
		defer dst.Close()
		buf := make([]byte, 64<<10)
		for {
			size, readErr := src.Read(buf)
			n.awaitLink(sender, member)
			_, writeErr := dst.Write(buf[:size])
			if readErr != nil || writeErr != nil {
				return
			}
		}
	}
	go pipe(in, out)
	pipe(out, io.MultiReader(&consumed, in))
}

// readSender returns the name of the member that has opened a connection. All members dial from the
// same IP address, so only the headers of the first request identify it.
func readSender(conn io.Reader) (string, error) {
	const headerTableBytes = 4096 // the default of HTTP/2
	if _, err := io.CopyN(io.Discard, conn, int64(len(http2.ClientPreface))); err != nil {
		return "", err
	}
	framer := http2.NewFramer(nil, conn)
	framer.ReadMetaHeaders = hpack.NewDecoder(headerTableBytes, nil)
	for {
		frame, err := framer.ReadFrame()
		if err != nil {
			return "", err
		}
		headers, ok := frame.(*http2.MetaHeadersFrame)
		if !ok {
			continue
		}
		for _, field := range headers.Fields {
			if field.Name == "lkactor-from-name" {
				return field.Value, nil
			}
		}
		return "", errors.New("the request names no sender")
	}
}

func (n *network) close() {
	n.block(nil)
	for _, l := range n.listeners {
		_ = l.Close()
	}
}
