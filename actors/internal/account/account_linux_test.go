package account

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func listen(t testing.TB, network, address string) (net.Listener, Filter) {
	t.Helper()
	l, err := net.Listen(network, address)
	if errors.Is(err, unix.EADDRNOTAVAIL) || errors.Is(err, unix.EAFNOSUPPORT) {
		t.Skip("needs IPv6")
	}
	check(t, err)
	t.Cleanup(func() { l.Close() })
	return l, NewFilter(l, slog.New(slog.NewTextHandler(t.Output(), nil)))
}

func accept(t testing.TB, l net.Listener) net.Conn {
	t.Helper()
	c, err := l.Accept()
	check(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func connect(t testing.TB, l net.Listener) (client *net.TCPConn, server net.Conn) {
	t.Helper()
	client, err := net.DialTCP("tcp", nil, l.Addr().(*net.TCPAddr))
	check(t, err)
	t.Cleanup(func() { client.Close() })
	return client, accept(t, l)
}

func wantDenied(t *testing.T, err error) {
	t.Helper()
	if !errors.Is(err, ErrDenied) {
		t.Errorf("got %v, want ErrDenied", err)
	}
}

// socketOf returns a socket that belongs to an account.
func socketOf(t *testing.T, uid, family int) int {
	if uid != os.Geteuid() && os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	check(t, unix.Setfsuid(uid))
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	check(t, unix.Setfsuid(os.Geteuid()))
	check(t, err)
	t.Cleanup(func() { unix.Close(fd) })
	return fd
}

func TestOnlyOwnAccountIsAdmitted(t *testing.T) {
	const stranger = 4321
	for _, c := range []struct{ listen, dial, device string }{
		{"127.0.0.1:0", "127.0.0.1", ""},
		{"127.0.0.1:0", "127.0.0.1", "lo"},
		{"127.0.0.2:0", "127.0.0.2", ""},
		{"127.0.0.1:0", "::ffff:127.0.0.1", ""},
		{"[::1]:0", "::1", ""},
	} {
		for _, uid := range []int{os.Geteuid(), stranger} {
			t.Run(fmt.Sprint(c, uid), func(t *testing.T) {
				l, filter := listen(t, "tcp", c.listen)
				port := l.Addr().(*net.TCPAddr).Port
				ip := net.ParseIP(c.dial)
				family, address := unix.AF_INET6, unix.Sockaddr(&unix.SockaddrInet6{Port: port, Addr: [16]byte(ip)})
				if !strings.Contains(c.dial, ":") {
					family, address = unix.AF_INET, &unix.SockaddrInet4{Port: port, Addr: [4]byte(ip.To4())}
				}
				fd := socketOf(t, uid, family)
				if c.device != "" {
					check(t, unix.BindToDevice(fd, c.device))
				}
				check(t, unix.Connect(fd, address))

				err := filter.Check(tls.Server(accept(t, l), nil))
				if uid == stranger {
					wantDenied(t, err)
				} else {
					check(t, err)
				}
			})
		}
	}
}

func TestUnixSocket(t *testing.T) {
	l, filter := listen(t, "unix", filepath.Join(t.TempDir(), "s"))
	client, err := net.Dial("unix", l.Addr().String())
	check(t, err)
	defer client.Close()
	server := accept(t, l)
	check(t, filter.Check(tls.Server(server, nil)))
	wantDenied(t, filter.Check(struct{ net.Conn }{server})) // the wrapper hides the credentials
}

func TestHalfClosedIsAdmittedButClosedIsNot(t *testing.T) {
	l, filter := listen(t, "tcp", "127.0.0.1:0")
	client, server := connect(t, l)
	check(t, client.CloseWrite())
	_, err := io.ReadAll(server)
	check(t, err)
	check(t, filter.Check(server))
	check(t, filter.Check(struct{ net.Conn }{server}))

	check(t, client.Close())
	wantDenied(t, filter.Check(server))
}

func TestReusedPortDoesNotVouchForResetConnection(t *testing.T) {
	l, filter := listen(t, "tcp", "127.0.0.1:0")
	// No other test takes ports on this address, so the client's port stays free.
	from := &net.TCPAddr{IP: net.IPv4(127, 0, 0, 77)}
	client, err := net.DialTCP("tcp", from, l.Addr().(*net.TCPAddr))
	check(t, err)
	server := accept(t, l)
	from = client.LocalAddr().(*net.TCPAddr)
	check(t, client.SetLinger(0))
	check(t, client.Close())
	if _, err := io.ReadAll(server); !errors.Is(err, unix.ECONNRESET) {
		t.Fatalf("got %v, want a reset", err)
	}

	squatter, _ := listen(t, "tcp", from.String())
	wantDenied(t, filter.Check(struct{ net.Conn }{server}))
	check(t, squatter.Close())

	successor, err := net.DialTCP("tcp", from, l.Addr().(*net.TCPAddr))
	check(t, err)
	defer successor.Close()
	wantDenied(t, filter.Check(server))
}

func TestLackOfFilesIsTemporary(t *testing.T) {
	l, _ := listen(t, "tcp", "127.0.0.1:0")
	_, server := connect(t, l)
	var limit unix.Rlimit
	check(t, unix.Getrlimit(unix.RLIMIT_NOFILE, &limit))
	check(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Max: limit.Max}))
	err := NewFilter(l, slog.New(slog.DiscardHandler)).Check(server)
	check(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &limit))
	if !errors.Is(err, errExhausted) || errors.Is(err, ErrDenied) {
		t.Errorf("got %v, want a temporary error", err)
	}
}

// An unknownListener is one that the kernel cannot find, like any listener in some sandboxes.
type unknownListener struct{ net.Listener }

func (unknownListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)} }

func TestSystemThatCannotTellWarnsAndAdmits(t *testing.T) {
	l, _ := listen(t, "tcp", "127.0.0.1:0")
	var log strings.Builder
	filter := NewFilter(unknownListener{l}, slog.New(slog.NewTextHandler(&log, nil)))
	if !strings.Contains(log.String(), "cannot tell accounts apart") {
		t.Errorf("got the log %q", log.String())
	}
	client, server := connect(t, l)
	check(t, client.Close())
	check(t, filter.Check(server))
}

func BenchmarkCheck(b *testing.B) {
	for _, conns := range []int{1, 4000} {
		b.Run(fmt.Sprint(conns), func(b *testing.B) {
			l, filter := listen(b, "tcp", "127.0.0.1:0")
			var server net.Conn
			for range conns {
				_, server = connect(b, l)
			}
			for b.Loop() {
				check(b, filter.Check(server))
			}
		})
	}
}
