//go:build integration

package sqlstores

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
)

// A fault is a way in which a connection breaks.
type fault int

const (
	dropRequest  fault = iota // the request does not reach the server
	dropResponse              // the server executes the request, but its response is lost
	delayRequest              // the request reaches the server only when deliver is called
)

// A proxy forwards TCP connections to a database until a request triggers its fault. It then
// disconnects all clients and accepts no new ones.
//
// The proxy does not parse the protocol. It treats each read from a client as one request.
type proxy struct {
	listener net.Listener
	target   string
	fault    fault
	delayed  chan func() // sends the delayed request and waits for the response

	mu      sync.Mutex
	trigger func(request []byte) bool
	clients []net.Conn
	broken  bool
}

// startProxy starts a proxy to the harness's server. Calls of trigger are serialized.
func (h *harness) startProxy(f fault, trigger func(request []byte) bool) *proxy {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	h.check(err)
	p := &proxy{
		listener: l,
		target:   h.location,
		fault:    f,
		trigger:  trigger,
		delayed:  make(chan func(), 1),
	}
	h.Cleanup(p.disconnect)
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go p.forward(client)
		}
	}()
	return p
}

func (p *proxy) addr() string { return p.listener.Addr().String() }

// deliver sends the delayed request, waits for the response and closes the server's connection.
func (p *proxy) deliver() {
	send := <-p.delayed
	send()
}

func (p *proxy) disconnect() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.broken = true
	p.listener.Close()
	for _, c := range p.clients {
		c.Close()
	}
}

// register adds a client, and reports false if the proxy has already disconnected.
func (p *proxy) register(client net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.clients = append(p.clients, client)
	return !p.broken
}

func (p *proxy) triggers(request []byte) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.trigger(request)
}

func (p *proxy) forward(client net.Conn) {
	defer client.Close()
	if !p.register(client) {
		return
	}
	server, err := net.Dial("tcp", p.target)
	if err != nil {
		return
	}

	var discard atomic.Bool // whether to drop the next response
	responded := make(chan struct{})
	go func() {
		defer close(responded)
		defer client.Close()
		copyUntil(client, server, func([]byte) bool { return discard.Load() })
	}()
	request := copyUntil(server, client, p.triggers)
	if request == nil {
		server.Close()
		return
	}

	discard.Store(true)
	send := func() {
		_, _ = server.Write(request)
		_ = server.(*net.TCPConn).CloseWrite() // some MySQL requests have no response
		<-responded
		server.Close()
	}
	switch p.fault {
	case dropRequest:
		server.Close()
	case dropResponse:
		send()
	case delayRequest:
		p.delayed <- send
	}
	p.disconnect()
}

// copyUntil copies from src to dst until stop reports true for the data of a read, and returns that
// data. It returns nil if a connection fails.
func copyUntil(dst, src net.Conn, stop func([]byte) bool) []byte {
	buf := make([]byte, 64<<10)
	for {
		n, err := src.Read(buf)
		if err != nil {
			return nil
		}
		if stop(buf[:n]) {
			return slices.Clone(buf[:n])
		}
		if _, err := dst.Write(buf[:n]); err != nil {
			return nil
		}
	}
}
