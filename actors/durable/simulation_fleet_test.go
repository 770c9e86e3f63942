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
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/node"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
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
	witness       *witness
	network       *simNetwork
	dir           string
	founders      map[string]string // their addresses, by name
	snapshotBytes int

	freezing chan struct{} // a semaphore, because synctest.Wait must not be called concurrently

	mu      sync.Mutex
	members map[string]*simMember // the running ones
	volumes map[string]*volume
}

func newFleet(t *testing.T, rng *rand.Rand, trace *trace, founders []string, snapshotBytes int) *fleet {
	f := &fleet{
		t:             t,
		rng:           rng,
		trace:         trace,
		audit:         newAudit(trace),
		witness:       newWitness(trace),
		dir:           tempDir(t),
		founders:      map[string]string{},
		snapshotBytes: snapshotBytes,
		freezing:      make(chan struct{}, 1),
		members:       map[string]*simMember{},
		volumes:       map[string]*volume{},
	}
	f.network = newSimNetwork(rng, f.audit, f.find)
	for _, name := range founders {
		f.founders[name] = address(name)
	}
	return f
}

// start starts a member that is not running, on its directory if it has one. It does nothing after
// a failure.
func (f *fleet) start(name string) {
	if f.trace.err() != nil {
		return
	}
	disk := newSimDisk(f.rng, f.volume(name), f.rehearseCrash)
	scope := &scope{TB: f.t}
	scope.Cleanup(disk.close)
	var self member.Member
	cluster := &Cluster{
		Members:   f.founders,
		Timeout:   simTimeout,
		network:   host{f.network.fakeNetwork, address(name)},
		intercept: func(links node.Network) node.Network { return &simLinks{links, f.network, self} },
	}
	if f.founders[name] == "" {
		cluster.Members = map[string]string{name: address(name)}
		cluster.Join = true
	}
	o := Config{Member: name, Cluster: cluster, History: true, disk: disk.writeLog, snapshotBytes: f.snapshotBytes}
	o.HistoryFileBytes = 16 << 10
	o.intercept = func(m node.StateMachine) node.StateMachine { return witnessMachine{m, f.witness, name} }
	j, err := Open(disk.dir, o)
	if err != nil {
		scope.close()
		f.trace.failf("a member cannot start: %v", err)
		return
	}

	self = member.Member{ID: j.contents.Identity.ID, Name: name, Address: address(name)}
	f.trace.eventf("%v starts, and its log ends at %+v", self, j.contents.End())
	f.audit.checkStart(j.store, j.contents)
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
		if m.parts.self.ID == id && m.ClusterID() != "" {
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

// forceElection makes another member start an election, as a late message from a failed transfer
// would. Otherwise an election takes about as long as the old leader needs to step down. It returns
// the candidate, or nil if there is none.
func (f *fleet) forceElection(old *simMember) *simMember {
	candidates := slices.DeleteFunc(f.running(), func(m *simMember) bool { return m == old || m.ClusterID() == "" })
	if len(candidates) == 0 {
		return nil
	}
	candidate := pick(f.rng, candidates...)
	if view := old.parts.node.View(); view.Leader.ID == old.parts.self.ID {
		_ = candidate.parts.node.Receive(old.parts.self, &raftpb.Message{ // the message is valid
			Type: raftpb.MsgTimeoutNow.Enum(),
			From: new(old.parts.self.ID),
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

// freeze waits until all other goroutines are blocked. They stay so until the caller wakes one or
// sleeps. The caller must call thaw.
func (f *fleet) freeze() (thaw func()) {
	f.freezing <- struct{}{}
	synctest.Wait()
	return func() { <-f.freezing }
}

// rehearseCrash checks that a member could start if it crashed now. That is much cheaper than a
// crash, and so reaches many more of the rare writes.
func (f *fleet) rehearseCrash(d *simDisk) {
	thaw := f.freeze()
	defer thaw()
	if d.isOff() {
		return
	}
	if err := f.checkImage(d); err != nil {
		f.trace.failf("a member cannot start: if %s crashed during a write: %v", d.dir, err)
	}
}

// checkImage opens a copy of a disk. The caller must have called freeze.
func (f *fleet) checkImage(d *simDisk) error {
	image, err := d.volume.image(f.rng, historyDir)
	if err != nil {
		return err
	}
	dir := filepath.Join(f.dir, "copy")
	if err := image.writeTo(dir); err != nil {
		return err
	}
	s, contents, err := store.Open(filepath.Join(dir, simDataDir), store.Options{})
	if err != nil {
		return err
	}
	f.audit.checkStart(s, contents)
	return s.Close()
}

// cutPower cuts the power of members at the same instant. Their directories then hold what a disk
// could hold after that.
func (f *fleet) cutPower(members ...*simMember) {
	images := make([]diskImage, len(members))
	thaw := f.freeze()
	for i, m := range members {
		var err error
		images[i], err = m.disk.volume.image(f.rng, "")
		if err != nil {
			f.trace.failf("reading the disk of %s: %v", m.Member(), err)
		}
		f.trace.eventf("%s loses power", m.Member())
	}
	f.halt(members, thaw)
	for i, m := range members {
		f.replaceVolume(m.Member(), images[i])
	}
}

// kill ends the processes of members at the same instant. What they have not synced stays in the
// page cache, where a later power cut can still lose it.
func (f *fleet) kill(members ...*simMember) {
	thaw := f.freeze()
	for _, m := range members {
		f.trace.eventf("%s is killed", m.Member())
	}
	f.halt(members, thaw)
}

// halt stops frozen members without letting them sync or send anything, and calls thaw.
func (f *fleet) halt(members []*simMember, thaw func()) {
	// No write may succeed after its image, so all disks fail before any goroutine wakes.
	for _, m := range members {
		f.forget(m)
		m.disk.turnOff()
	}
	for _, m := range members {
		m.parts.cancel()
		m.disk.interrupt()
		f.network.crash(address(m.Member()))
	}
	thaw()
	for _, m := range members {
		m.scope.close() // this stops the engine and closes the journal
	}
}

// wipe kills a member and deletes its directory. If a fault has stopped the member, wipe first
// waits for its restart.
func (f *fleet) wipe(name string) {
	for {
		f.mu.Lock()
		m := f.members[name]
		f.mu.Unlock()
		if m != nil && m.claim() {
			f.kill(m)
			f.replaceVolume(name, nil)
			return
		}
		if !sleep(f.trace.ctx, 50*time.Millisecond) {
			return
		}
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
