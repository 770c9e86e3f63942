//go:build unix && integration

package main

import (
	"bufio"
	"context"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/actors/testutil/envtest"
)

const (
	// roleVariable makes the test binary a node. It is "main" for the unchanged program, or else the
	// address at which the node also serves the test's client.
	roleVariable = "CLUSTER_TEST_ROLE"
	// A batch has so many gated jobs that every node gets some.
	gatedJobs       = 60
	deadlockingJobs = 60
)

var names = []string{"a", "b", "c"}

func TestMain(m *testing.M) {
	switch role := os.Getenv(roleVariable); role {
	case "":
		envtest.Clear()
		m.Run()
	case "main":
		go readLines(nil)
		main()
	default:
		if err := runObserved(role); err != nil {
			log.Fatal(err)
		}
	}
}

// readLines passes on the test's input, and ends the process when the test is gone.
func readLines(handle func(string)) {
	for in := bufio.NewScanner(os.Stdin); in.Scan(); {
		go handle(in.Text())
	}
	os.Exit(1)
}

// runObserved is like main, but serves clients, and obeys each line of input: "lead", or the name
// of a batch to submit.
func runObserved(address string) error {
	flag.Parse()
	n, err := start()
	if err != nil {
		return err
	}
	listener, err := net.Listen("tcp", address)
	if err != nil {
		return err
	}
	go server.New(n.engine, server.Config{}).Serve(listener)
	go readLines(func(line string) {
		if line == "lead" {
			n.takeLead()
		} else {
			n.runBatch(line)
		}
	})
	return n.run()
}

func (n *node) takeLead() {
	for n.journal.TransferLeader(context.Background(), *self) != nil {
		time.Sleep(50 * time.Millisecond)
	}
	fmt.Println("took the lead")
}

func (n *node) runBatch(batch string) {
	// Grains move when a node joins, which would end their jobs.
	for n.grains.MemberList.Length() < len(names) {
		time.Sleep(50 * time.Millisecond)
	}
	pending := map[string]string{}
	for name, tables := range newJobs(deadlockingJobs) {
		pending[batch+"-"+name] = tables
	}
	// Each of these holds a lock of its own for as long as the test holds the gate.
	for i := range gatedJobs {
		pending[fmt.Sprint(batch, "-gated-", i)] = fmt.Sprint(batch, "/", i, " gate")
	}
	n.submit(context.Background(), pending)
	fmt.Println("finished batch", batch)
}

// A harness runs the nodes as processes.
type harness struct {
	*testing.T
	ctx       context.Context
	dir       string
	list      string            // the value of -nodes
	etcd      string            // the value of -etcd
	endpoints map[string]string // by node
	processes map[string]*process
	client    *client.Client
}

type process struct {
	*exec.Cmd
	input  io.Writer
	output string // a path
}

// newHarness starts all nodes, with certificates from "lkactor cluster init".
func newHarness(t *testing.T, withEtcd bool) *harness {
	h := &harness{T: t, dir: t.TempDir(), endpoints: map[string]string{}, processes: map[string]*process{}}
	base := freePorts(t, 36)
	var entries, endpoints []string
	for i, name := range names {
		entries = append(entries, fmt.Sprintf("%s=localhost:%d", name, base+1+i))
		h.endpoints[name] = fmt.Sprint("127.0.0.1:", base+31+i)
		endpoints = append(endpoints, h.endpoints[name])
	}
	h.list = strings.Join(entries, ",")
	cmd := exec.Command("go", "run", "-C", "../../..", "./cmd/lkactor",
		"cluster", "init", filepath.Join(h.dir, "certs"), "--members", h.list)
	cmd.Env = envtest.WithProxy()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	t.Cleanup(cancel)
	h.ctx = ctx
	if withEtcd {
		h.startEtcd(base+34, base+35)
	}
	for _, name := range names {
		h.start(name, h.endpoints[name])
		if withEtcd { // on this provider, nodes that start together can miss each other
			h.awaitListener(h.endpoints[name])
		}
	}
	h.client, err = client.Dial(h.ctx, client.Config{Endpoints: endpoints})
	h.must(err)
	t.Cleanup(func() { h.client.Close() })
	return h
}

// freePorts returns the first of count unused ports, below the range of ephemeral ports.
func freePorts(t *testing.T, count int) int {
search:
	for range 100 {
		base := 23_000 + 10*rand.IntN(100)
		for i := range count {
			l, err := net.Listen("tcp", fmt.Sprint(":", base+i))
			if err != nil {
				continue search
			}
			l.Close()
		}
		return base
	}
	t.Fatal("no ports are free")
	return 0
}

// startEtcd starts an etcd server, and waits until it listens.
func (h *harness) startEtcd(clientPort, peerPort int) {
	h.etcd = fmt.Sprint("127.0.0.1:", clientPort)
	cmd := exec.Command("etcd", "--data-dir", filepath.Join(h.dir, "etcd"),
		"--listen-client-urls", "http://"+h.etcd, "--advertise-client-urls", "http://"+h.etcd,
		"--listen-peer-urls", fmt.Sprint("http://127.0.0.1:", peerPort))
	h.launch("etcd", cmd)
	h.awaitListener(h.etcd)
}

func (h *harness) awaitListener(address string) {
	h.Helper()
	h.await("a listener on "+address, func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
}

func (h *harness) start(name, role string) {
	cmd := exec.Command(os.Args[0], "-node", name, "-nodes", h.list, "-etcd", h.etcd, "-jobs", "10",
		"-running", fmt.Sprint(gatedJobs+deadlockingJobs), // all gated jobs must hold their locks at once
		"-data", h.dir, "-certs", filepath.Join(h.dir, "certs", name))
	cmd.Env = append(os.Environ(), roleVariable+"="+role)
	h.processes[name] = h.launch(name, cmd)
}

// launch starts a process that ends with the test. If the test fails, it logs the output.
func (h *harness) launch(name string, cmd *exec.Cmd) *process {
	out, err := os.CreateTemp(h.dir, name)
	h.must(err)
	defer out.Close()
	cmd.Stdout = out
	cmd.Stderr = out
	input, err := cmd.StdinPipe()
	h.must(err)
	h.must(cmd.Start())
	h.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
		if h.Failed() {
			h.Logf("output of %s:\n%s", name, h.read(out.Name()))
		}
	})
	return &process{Cmd: cmd, input: input, output: out.Name()}
}

func (h *harness) kill(name string) {
	h.must(h.processes[name].Process.Kill())
	h.processes[name].Wait()
	delete(h.processes, name)
}

func (h *harness) read(path string) string {
	text, err := os.ReadFile(path)
	h.must(err)
	return string(text)
}

func (h *harness) must(err error) {
	h.Helper()
	if err != nil {
		h.Fatal(err)
	}
}

func (h *harness) await(what string, done func() bool) {
	h.Helper()
	h.Log(time.Now().Format(time.TimeOnly), "waiting for", what)
	for !done() {
		if h.ctx.Err() != nil {
			h.Fatal("timed out")
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func (h *harness) awaitOutput(name, text string) {
	h.Helper()
	h.await(fmt.Sprintf("%q from %s", text, name), func() bool {
		return strings.Contains(h.read(h.processes[name].output), text)
	})
}
