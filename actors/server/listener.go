package server

import (
	"crypto/tls"
	"net"
	"runtime"
	"runtime/metrics"
	"time"
)

// While more than maxRunnablePerProcessor goroutines are waiting for each processor, the listener
// pauses before each connection. The pause is longer if the engine also reports that the process is
// overloaded, as it does once that has gone on for a while.
const (
	maxRunnablePerProcessor = 4
	busyAcceptPause         = 4 * time.Millisecond
	overloadedAcceptPause   = 40 * time.Millisecond
)

// A pacedListener delays new connections while the process is busy. Accepting a connection is much
// cheaper than serving it, so a burst would fill the run queue in which Raft and the keepalives
// wait. The burst stays in the kernel's queue instead.
//
// Clients give up while they wait there. The listener discards their connections without a pause,
// or it would never get to one that is still wanted.
type pacedListener struct {
	net.Listener
	busy       func() bool // runQueueIsLong, except in tests
	overloaded func() bool
}

func (l *pacedListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		busy := l.busy()
		overloaded := l.overloaded()
		if socket := socketOf(c); (busy || overloaded) && closedByPeer(socket) {
			socket.Close()
			continue
		}
		switch {
		case busy && overloaded:
			time.Sleep(overloadedAcceptPause)
		case busy:
			time.Sleep(busyAcceptPause)
		}
		return c, nil
	}
}

func runQueueIsLong() bool {
	runnable := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(runnable)
	return runnable[0].Value.Uint64() > uint64(maxRunnablePerProcessor*runtime.GOMAXPROCS(0))
}

// socketOf returns the connection below TLS, or c itself.
func socketOf(c net.Conn) net.Conn {
	if secure, ok := c.(*tls.Conn); ok {
		return secure.NetConn()
	}
	return c
}
