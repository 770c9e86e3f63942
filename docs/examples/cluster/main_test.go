package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"testing"
	"time"
)

// output collects what all members print.
type output struct {
	mu   sync.Mutex
	text strings.Builder
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(b)
}

func (o *output) reset() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.text.Reset()
}

// await waits until the output contains text.
func (o *output) await(t *testing.T, text string) {
	t.Helper()
	for range 600 {
		o.mu.Lock()
		found := strings.Contains(o.text.String(), text)
		o.mu.Unlock()
		if found {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
	t.Fatalf("the output does not contain %q:\n%s", text, o.text.String())
}

// freeAddress returns an unused loopback address.
func freeAddress(t *testing.T) string {
	t.Helper()
	for range 100 { // below the range of ephemeral ports
		port := 23_000 + rand.IntN(1000)
		l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
		if err == nil {
			defer l.Close()
			return l.Addr().String()
		}
	}
	t.Fatal("no port is free")
	return ""
}

// The job runs on every member, and continues on the others when one stops.
func TestThreeMembers(t *testing.T) {
	members := map[string]string{}
	out := new(output)
	dir := t.TempDir()
	for _, name := range []string{"a", "b", "c"} {
		members[name] = freeAddress(t)
	}
	stops := map[string]func(){}
	var running sync.WaitGroup
	defer running.Wait()
	for name, address := range members {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		stops[name] = stop
		running.Go(func() {
			if err := run(ctx, name, dir, members, out); err != nil {
				t.Errorf("%s at %s: %v", name, address, err)
			}
		})
	}
	for name := range members {
		out.await(t, name+": working")
	}
	stops["a"]()
	out.reset()
	out.await(t, "b: working")
	out.await(t, "c: working")
}
