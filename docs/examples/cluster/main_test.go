package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"regexp"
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

// await waits until the output matches pattern, and returns the first submatch.
func (o *output) await(t *testing.T, pattern string) string {
	t.Helper()
	for range 600 {
		o.mu.Lock()
		found := regexp.MustCompile(pattern).FindStringSubmatch(o.text.String())
		o.mu.Unlock()
		if found != nil {
			return found[1]
		}
		time.Sleep(50 * time.Millisecond)
	}
	t.Fatalf("the output does not match %s:\n%s", pattern, o.text.String())
	return ""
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

// When the leader stops, the job continues on another member.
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
	leader := out.await(t, `(\w): working`)
	stops[leader]()
	out.await(t, fmt.Sprintf(`([^%s]): working`, leader))
}
