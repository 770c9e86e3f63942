package durable

import (
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/durable/internal/filetest"
	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/node"
)

// simNames are the names of the machines. The founders run on the first ones, under the same names.
// A removed name cannot return, so an added member appends a number, which address ignores.
var simNames = []string{"a", "b", "c", "d", "e", "f"}

// runsOn reports whether one of the named members runs on a machine.
func runsOn(names []string, machine string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return address(name) == address(machine) })
}

// A simMember is one run of a member, from its start to its stop or crash.
type simMember struct {
	*testMember
	disk    *simDisk
	scope   *scope
	claimed atomic.Bool
}

// claim reports whether the caller may stop or crash m. It returns true only once.
func (m *simMember) claim() bool { return m.claimed.CompareAndSwap(false, true) }

// acceptsMessages reports whether m has a port, and has started Raft.
func (m *simMember) acceptsMessages() bool { return m.parts.server != nil && m.ClusterID() != "" }

// A scope runs its cleanups before the test ends. Otherwise every run of every member would stay in
// memory.
type scope struct {
	testing.TB
	cleanups []func()
}

func (s *scope) Cleanup(f func()) { s.cleanups = append(s.cleanups, f) }

func (s *scope) close() {
	for _, cleanup := range slices.Backward(s.cleanups) {
		cleanup()
	}
	s.cleanups = nil
}

// A fleet starts, stops and crashes the members of a simulation. It is safe for concurrent use.
type fleet struct {
	t             *testing.T
	rng           *rand.Rand
	trace         *trace
	audit         *audit
	checker       *logChecker
	network       *simNetwork
	dir           string
	snapshotBytes int

	freezing chan struct{} // a semaphore, because synctest.Wait must not be called concurrently

	mu      sync.Mutex
	members map[string]*simMember // the running ones
	volumes map[string]*volume
	listed  []string // see list
}

func newFleet(t *testing.T, rng *rand.Rand, trace *trace, snapshotBytes int) *fleet {
	// The integration tests check on every machine that the log is synced.
	newDir := sized(filetest.TempDir, filetest.SyncedTempDir)
	f := &fleet{
		t:             t,
		rng:           rng,
		trace:         trace,
		audit:         newAudit(trace),
		checker:       newLogChecker(trace),
		dir:           newDir(t),
		snapshotBytes: snapshotBytes,
		freezing:      make(chan struct{}, 1),
		members:       map[string]*simMember{},
		volumes:       map[string]*volume{},
	}
	f.network = newSimNetwork(rng, f.audit, f.find)
	return f
}

// list makes the named members start with each other's addresses from now on, and all others with
// Cluster.Join. A member that is listed alone starts as a single server.
func (f *fleet) list(names ...string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.listed = slices.Clone(names)
}

// cluster returns the settings with which a member starts, or nil for a single server.
func (f *fleet) cluster(name string) *Cluster {
	f.mu.Lock()
	defer f.mu.Unlock()
	c := &Cluster{
		Members: map[string]string{name: address(name)},
		Timeout: simTimeout,
		network: host{f.network.fakeNetwork, address(name)},
	}
	if !slices.Contains(f.listed, name) {
		c.Join = true
		return c
	}
	if len(f.listed) == 1 {
		return nil
	}
	for _, other := range f.listed {
		c.Members[other] = address(other)
	}
	return c
}

// start starts a member that is not running, on its directory if it has one. It does nothing after
// a failure.
func (f *fleet) start(name string) {
	if f.trace.err() != nil {
		return
	}
	disk := newSimDisk(f.rng, f.volume(name), func(d *simDisk) { f.rehearseCrash(name, d) })
	scope := &scope{TB: f.t}
	scope.Cleanup(disk.close)
	var self member.Member
	cluster := f.cluster(name)
	if cluster != nil {
		cluster.intercept = func(links node.Network) node.Network { return &simLinks{links, f.network, disk, self} }
	}
	o := Config{Member: name, Cluster: cluster, disk: disk.writeLog, snapshotBytes: every(f.snapshotBytes)}
	o.HistoryFileBytes = 16 << 10
	o.intercept = func(m node.StateMachine) node.StateMachine { return checkedMachine{m, f.checker, f.audit, self} }
	j, err := Open(disk.dir, o)
	if err != nil {
		scope.close()
		f.trace.failf("a member cannot start: %v", err)
		return
	}

	self = member.Member{ID: j.contents.Identity.ID, Name: name, Address: address(name)}
	f.trace.eventf("%v starts, and its log ends at %+v", self, j.contents.End())
	f.audit.checkStart(name, j.store, j.contents)
	f.audit.recordIdentity(name, self.ID)
	disk.finishOpening()
	started, err := startEngine(scope, j, actors.Config{Logger: slog.New(traceHandler{f.trace, name})})
	if err != nil {
		scope.close()
		f.trace.failf("a member cannot start: %v", err)
		return
	}

	m := &simMember{testMember: started, disk: disk, scope: scope}
	go f.watch(m)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.members[name] = m
}

// volume returns the volume of a member, which is empty at first.
func (f *fleet) volume(name string) *volume {
	f.mu.Lock()
	v := f.volumes[name]
	f.mu.Unlock()
	if v == nil {
		return f.replaceVolume(name, nil)
	}
	return v
}

// replaceVolume gives a member that is not running a volume with an image.
func (f *fleet) replaceVolume(name string, image diskImage) *volume {
	v, err := newVolume(filepath.Join(f.dir, name), image)
	if err != nil {
		f.trace.failf("writing the disk of %s: %v", name, err)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.volumes[name] = v
	return v
}

// watch checks a member's views, and that it does not stop by itself.
func (f *fleet) watch(m *simMember) {
	for view := range m.parts.node.Views() {
		if view.Leader.ID != 0 {
			f.audit.recordLeader(view.Term, view.Leader)
		}
	}
	<-m.engine.Done()
	if err := m.engine.Err(); err != nil && !m.disk.isOff() && !m.disk.hasFailed() {
		f.trace.failf("a member has stopped: %s: %v", m.Member(), err)
	}
}

// running returns the running members, sorted by name.
func (f *fleet) running() (members []*simMember) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(f.members)) {
		members = append(members, f.members[name])
	}
	return members
}

// find returns the member with an ID, or nil if it accepts no Raft messages now.
func (f *fleet) find(id uint64) *simMember {
	for _, m := range f.running() {
		if m.parts.self.ID == id && m.acceptsMessages() {
			return m
		}
	}
	return nil
}

// random returns a running member, or nil if there is none.
func (f *fleet) random() *simMember {
	members := f.running()
	if len(members) == 0 {
		return nil
	}
	return pick(f.rng, members...)
}

// leader returns the member that leads the latest term. If no member leads, it is like random.
func (f *fleet) leader() (leader *simMember) {
	for _, m := range f.running() {
		if m.Leader() == m.Member() && (leader == nil || m.term() > leader.term()) {
			leader = m
		}
	}
	if leader == nil {
		return f.random()
	}
	return leader
}

// forceElection makes a follower other than old start an election, as a late message from a failed
// transfer would. Otherwise an election takes about as long as the old leader needs to step down.
// It returns the member that it has chosen, or nil if there is none.
func (f *fleet) forceElection(old *simMember) *simMember {
	candidates := slices.DeleteFunc(f.running(), func(m *simMember) bool { return m == old || !m.acceptsMessages() })
	if len(candidates) == 0 {
		return nil
	}
	candidate := pick(f.rng, candidates...)
	if view := candidate.parts.node.View(); view.Leader.ID != 0 && view.Leader.ID != candidate.parts.self.ID {
		_ = candidate.parts.node.Receive(view.Leader, &raftpb.Message{ // the message is valid
			Type: raftpb.MsgTimeoutNow.Enum(),
			From: new(view.Leader.ID),
			To:   new(candidate.parts.self.ID),
			Term: new(view.Term),
		})
	}
	return candidate
}

func (f *fleet) forget(m *simMember) {
	f.mu.Lock()
	defer f.mu.Unlock()
	delete(f.members, m.Member())
}

// stop stops a member in an orderly way.
func (f *fleet) stop(m *simMember) {
	if err := m.shutDown(); err != nil {
		f.trace.failf("a member has stopped: %s: %v", m.Member(), err)
	}
	f.forget(m)
	m.scope.close()
}

// named returns nil if the member is not running.
func (f *fleet) named(name string) *simMember {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.members[name]
}

// awaitClaim claims a member. If a fault has claimed it, awaitClaim first waits for its restart. It
// returns nil after a failure.
func (f *fleet) awaitClaim(name string) *simMember {
	for {
		if m := f.named(name); m != nil && m.claim() {
			return m
		}
		if !sleep(f.trace.ctx, 50*time.Millisecond) {
			return nil
		}
	}
}

// restart stops a member, and starts it with the current list.
func (f *fleet) restart(name string) {
	if m := f.awaitClaim(name); m != nil {
		f.stop(m)
		f.start(name)
	}
}

// wipe kills a member and deletes its directory.
func (f *fleet) wipe(name string) {
	if m := f.awaitClaim(name); m != nil {
		f.kill(m)
		f.replaceVolume(name, nil)
		f.audit.recordIdentity(name, 0)
	}
}

func (f *fleet) close() {
	f.kill(f.running()...)
	f.network.close()
}

// String describes the running members.
func (f *fleet) String() string {
	var b strings.Builder
	for _, m := range f.running() {
		fmt.Fprintf(&b, "%v: term %d, leader %q, %+v, members %v, readiness %v\n", m.parts.self, m.term(),
			m.Leader(), m.parts.node.Progress(), m.parts.node.Members().Members, m.Ready())
	}
	return b.String()
}
