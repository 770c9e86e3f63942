// Package clitest lets the tests of subcommands run against a state machine, without a server.
package clitest

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/query"
)

// A service is a client transport that passes requests to a fleet, which is a state machine with
// helpers that act as its jobs. It answers queries from the fleet's state.
type service struct{ *machinetest.Fleet }

func (s service) RoundTrip(_ context.Context, req *pb.Request) (*pb.Response, error) {
	if resp := s.Send(req); resp != nil {
		return resp, nil
	}
	return Answer(s.Machine, req), nil
}

// Answer answers a query about the state of m. The list of problems is always empty, because it is
// not part of that state.
func Answer(m *machine.Machine, req *pb.Request) *pb.Response {
	if req.GetListProblems() != nil {
		return &pb.Response{Result: &pb.Response_ListProblems{ListProblems: new(pb.ListProblemsResponse)}}
	}
	resp, _ := query.Answer(m.Reader(), req, m.Now(), access.Local())
	return resp
}

// NewFleet returns an empty fleet, and a client of its state machine that is closed with the test.
func NewFleet(t *testing.T) (*machinetest.Fleet, *client.Client) {
	f := machinetest.NewFleet(t)
	c := client.New(service{f})
	t.Cleanup(func() { c.Close() })
	return f, c
}

// StartWideJob returns a client of a service in which "job" asks for 1,500 locks. It keeps the
// first, waits for the second, and the last is busy too.
func StartWideJob(t *testing.T) *client.Client {
	f, c := NewFleet(t)
	f.Acquire("writer", "in/0001", "in/1499")
	req := &pb.AcquireRequest{SessionId: "job"}
	for i := range 1500 {
		req.Locks = append(req.Locks, &pb.Claim{Lock: fmt.Sprintf("in/%04d", i), Mode: pb.Mode_MODE_SHARED})
	}
	req.Locks[0].MaxQueue = 1
	f.Request(req)
	return c
}

// Resize stores the size of a pool, whether or not a job has used it.
func Resize(t *testing.T, c *client.Client, lock string, size int) {
	t.Helper()
	if _, err := admin.New(c).SetPoolSize(t.Context(), lock, size, true); err != nil {
		t.Fatal(err)
	}
}

// Printed returns what fn prints.
func Printed(t *testing.T, fn func(*cli.Reporter) error) string {
	t.Helper()
	var text strings.Builder
	cmd := new(cobra.Command)
	cmd.SetOut(&text)
	cmd.SetErr(&text)
	if err := fn(cli.NewReporter(cmd)); err != nil {
		t.Fatal(err)
	}
	return text.String()
}

// WantTexts fails the test unless got contains each of texts.
func WantTexts(t *testing.T, got string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(got, text) {
			t.Errorf("want %q, got\n%.2000s", text, got)
		}
	}
}
