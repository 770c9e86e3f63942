package server

import (
	"crypto/tls"
	"net"
	"testing"
)

func TestOnlyAnOverloadedServerDiscardsAbandonedConnections(t *testing.T) {
	for _, overloaded := range []bool{false, true} {
		sockets, err := net.Listen("tcp", "127.0.0.1:0")
		check(t, err)
		defer sockets.Close()
		dial := func() net.Conn {
			c, err := net.Dial("tcp", sockets.Addr().String())
			check(t, err)
			t.Cleanup(func() { c.Close() })
			_, err = c.Write([]byte("a request that is never read"))
			check(t, err)
			return c
		}
		abandoned := dial()
		abandoned.Close()
		waiting := dial()

		l := &pacedListener{
			Listener:   tls.NewListener(sockets, new(tls.Config)),
			busy:       func() bool { return false },
			overloaded: func() bool { return overloaded },
		}
		c, err := l.Accept()
		check(t, err)
		defer c.Close()
		want := abandoned
		if overloaded {
			want = waiting
		}
		if c.RemoteAddr().String() != want.LocalAddr().String() {
			t.Errorf("overloaded=%v: accepted %v, want %v", overloaded, c.RemoteAddr(), want.LocalAddr())
		}
	}
}
