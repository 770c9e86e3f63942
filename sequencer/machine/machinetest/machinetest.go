// Package machinetest supports lkactor's own tests by driving a live machine. It is plumbing, with
// no compatibility promise.
package machinetest

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// Apply applies cmd to m, and also returns the events that it causes. m must have no observer.
func Apply(m *machine.Machine, cmd *pb.Command) (resp *pb.Response, events []*pb.Event) {
	m.Observe(machine.Observer{Event: func(e *lease.Event) {
		events = append(events, wire.Event(e, m.Stats().Revision, m.Epoch()))
	}})
	defer m.Observe(machine.Observer{})
	resp = m.Apply(cmd)
	return resp, events
}

// A Fleet applies the requests of many sessions to a machine. The ID of each session is its name.
type Fleet struct {
	*machine.Machine
	// Metadata is given to new sessions.
	Metadata map[string]string

	t   testing.TB
	seq uint64
}

// NewFleet returns a fleet with an empty live machine at the newest cluster version.
func NewFleet(t testing.TB) *Fleet {
	f := &Fleet{Machine: machine.NewLive(), t: t}
	f.Apply(&pb.Command{Kind: &pb.Command_ClusterVersion{ClusterVersion: machine.ClusterVersion}})
	return f
}

// Send applies a request at the current instant.
func (f *Fleet) Send(req *pb.Request) *pb.Response {
	cmd := &pb.Command{NewSessionId: req.GetOpenSession().GetName(), Kind: &pb.Command_Request{Request: req}}
	return f.Apply(cmd)
}

// Sleep advances the clock.
func (f *Fleet) Sleep(d time.Duration) { f.Advance(f.Now().Add(lease.Duration(d))) }

// Acquire requests locks for a session, which it opens if necessary.
func (f *Fleet) Acquire(session string, locks ...string) {
	for _, lock := range locks {
		f.Request(&pb.AcquireRequest{SessionId: session, Lock: lock})
	}
}

// AcquireSet requests exclusive locks together for a session, which it opens if necessary.
func (f *Fleet) AcquireSet(session string, locks ...string) *pb.AcquireResponse {
	req := &pb.AcquireRequest{SessionId: session}
	for _, lock := range locks {
		req.Locks = append(req.Locks, &pb.Claim{Lock: lock})
	}
	return f.Request(req)
}

// AcquireSlot requests a slot of a semaphore for a session, which it opens if necessary.
func (f *Fleet) AcquireSlot(session, lock string, limit int) {
	f.Request(&pb.AcquireRequest{SessionId: session, Lock: lock, Mode: pb.Mode_MODE_SHARED, Limit: uint32(limit)})
}

// Request sends an acquire with the next seq, and opens its session first if necessary.
func (f *Fleet) Request(req *pb.AcquireRequest) *pb.AcquireResponse {
	if _, ok := f.Session(req.SessionId); !ok {
		open := &pb.OpenSessionRequest{Name: req.SessionId, Metadata: f.Metadata}
		f.Send(&pb.Request{Op: &pb.Request_OpenSession{OpenSession: open}})
	}
	f.seq++
	req.Seq = f.seq
	resp := f.Send(&pb.Request{Op: &pb.Request_Acquire{Acquire: req}})
	if err := resp.GetError(); err != nil {
		f.t.Fatal(err)
	}
	return resp.GetAcquire()
}

// NoSize makes [Fleet.Resize] remove a size.
const NoSize = -1

// Resize stores the size of a pool.
func (f *Fleet) Resize(lock string, size int) *pb.ResizeResponse {
	req := &pb.ResizeRequest{Lock: lock}
	if size != NoSize {
		req.Size = new(uint32(size))
	}
	resp := f.Send(&pb.Request{Op: &pb.Request_Resize{Resize: req}})
	if err := resp.GetError(); err != nil {
		f.t.Fatal(err)
	}
	return resp.GetResize()
}

// Write writes a value with the given token.
func (f *Fleet) Write(lock string, token int64) {
	req := &pb.WriteRequest{Lock: lock, Key: "k", Value: "v", Token: token}
	f.Send(&pb.Request{Op: &pb.Request_Write{Write: req}})
}

// Close closes a session.
func (f *Fleet) Close(session string) {
	req := &pb.CloseSessionRequest{SessionId: session}
	f.Send(&pb.Request{Op: &pb.Request_CloseSession{CloseSession: req}})
}

// Queue creates a lock with one holder and n waiters. The holder has the same name as the lock.
func (f *Fleet) Queue(lock string, n int) {
	f.Acquire(lock, lock)
	for i := range n {
		f.Acquire(fmt.Sprint(lock, "-waiter", i), lock)
	}
}

// ReadSnapshot returns the remaining records of a snapshot, and closes it.
func ReadSnapshot(t *testing.T, s machine.Snapshot) []*pb.SnapshotRecord {
	t.Helper()
	defer s.Close()
	var all []*pb.SnapshotRecord
	for {
		records, err := s.Next()
		if err == io.EOF {
			return all
		}
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, records...)
	}
}

// Restore calls [machine.Restore] with the given records.
func Restore(records []*pb.SnapshotRecord) (*machine.Machine, error) {
	return machine.Restore(func() (*pb.SnapshotRecord, error) {
		if len(records) == 0 {
			return nil, io.EOF
		}
		next := records[0]
		records = records[1:]
		return next, nil
	})
}

// WantLines fails the test unless the descriptions of the items are want.
func WantLines[T any](t *testing.T, items []T, describe func(T) string, want ...string) {
	t.Helper()
	var got []string
	for _, item := range items {
		got = append(got, describe(item))
	}
	if !slices.Equal(got, want) {
		t.Errorf("got:\n%s\nwant:\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
