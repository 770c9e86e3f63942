package durable

import (
	"context"
	"encoding/binary"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/leasekeeper/lkactor/actors/durable/internal/filetest"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
)

// simDataDir is the data directory within a volume.
const simDataDir = "data"

var errPowerCut = errors.New("the power is off")

// simDisks holds the disks of all simulations, by the roots of their volumes.
var simDisks sync.Map

// syncOnSimDisk replaces files.Sync. It passes on the files that are not on a simDisk.
func syncOnSimDisk(file *os.File) error {
	for dir := file.Name(); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if d, ok := simDisks.Load(dir); ok {
			return d.(*simDisk).syncFile(file.Name())
		}
	}
	return filetest.Sync(file)
}

// A writePhase is a moment in a write and its sync.
type writePhase string

const (
	beforeWrite  writePhase = "before a write"
	duringWrite  writePhase = "during a write"
	failedWrite  writePhase = "after a failed write"
	beforeReturn writePhase = "at the end of a write"
	afterReturn  writePhase = "after a write"
)

// A trap stops a disk at a phase of a write, so that its member can be crashed there.
type trap struct {
	place   string // the file or subdirectory of the data directory that the write goes to
	phase   writePhase
	skip    int // writes that pass first
	reached chan struct{}
}

// A simDisk times the writes of one run of a member, and reports them to its volume. It is safe for
// concurrent use.
type simDisk struct {
	rng       *rand.Rand
	volume    *volume
	dir       string          // the data directory
	ctx       context.Context // canceled by interrupt
	interrupt context.CancelFunc
	rehearse  func(*simDisk) // checks the image of a write that is in progress

	mu         sync.Mutex
	opened     bool // Open has returned
	off        bool
	failed     bool // a write has failed, so the member must stop
	slowPlace  string
	slowUntil  time.Time
	slowDelay  time.Duration // the most that a write takes until then
	trap       *trap
	rehearsals int // the number of coming writes that are all rehearsed
}

// newSimDisk returns a disk that receives the syncs of a volume until the caller calls close.
func newSimDisk(rng *rand.Rand, v *volume, rehearse func(*simDisk)) *simDisk {
	d := &simDisk{rng: rng, volume: v, dir: filepath.Join(v.root, simDataDir), rehearse: rehearse}
	d.ctx, d.interrupt = context.WithCancel(context.Background())
	simDisks.Store(v.root, d)
	return d
}

func (d *simDisk) close() { simDisks.Delete(d.volume.root) }

// finishOpening must be called when Open has returned. It rehearses a crash at that moment.
func (d *simDisk) finishOpening() {
	d.mu.Lock()
	d.opened = true
	d.mu.Unlock()
	d.rehearse(d)
}

// slowDown makes the writes that begin within a period take up to delay. Unless place is empty, it
// affects only the writes to that place, so that the others overtake them.
func (d *simDisk) slowDown(place string, period, delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.slowPlace = place
	d.slowUntil = time.Now().Add(period)
	d.slowDelay = delay
}

// setTrap returns a channel that is closed when a write has reached a phase. The caller must then
// crash the member, and also if it stops waiting.
func (d *simDisk) setTrap(place string, phase writePhase, skip int) <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.trap = &trap{place: place, phase: phase, skip: skip, reached: make(chan struct{})}
	return d.trap.reached
}

// rehearseNext rehearses a crash during each of the next writes.
func (d *simDisk) rehearseNext(writes int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rehearsals = max(d.rehearsals, writes)
}

// turnOff makes all writes fail. Those in progress return once interrupt is called.
func (d *simDisk) turnOff() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.off = true
}

func (d *simDisk) isOff() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.off
}

func (d *simDisk) hasFailed() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.failed
}

// writeLog implements Config.disk.
func (d *simDisk) writeLog(write func() error) error {
	rare, err := d.isBetweenTerms()
	if err != nil {
		return err
	}
	p := d.plan(store.LogDir)
	p.rehearses = p.rehearses || rare
	begin := func() error {
		// Reading the file is worthwhile only if a crash can come before the end of the write.
		if !p.rehearses && p.trap.phase == "" {
			return write()
		}
		if err := d.volume.beginLogWrite(filepath.Join(d.dir, store.LogDir)); err != nil {
			return err
		}
		if filetest.SkipsSyncs(d.dir) {
			return write()
		}
		return requireLogSync(write)
	}
	return d.perform(p, begin, func() error {
		d.volume.endLogWrite()
		return nil
	})
}

// logMetrics has the histogram in which etcd's library counts the syncs of all logs.
var logMetrics = func() *prometheus.Registry {
	same := prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "etcd_disk_wal_fsync_duration_seconds",
		Help: "The latency distributions of fsync called by WAL.",
	})
	registered, ok := errors.AsType[prometheus.AlreadyRegisteredError](prometheus.Register(same))
	if !ok {
		panic("etcd's library has changed the name or the help text of its metric for syncs")
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(registered.ExistingCollector)
	return registry
}()

func countLogSyncs() uint64 {
	families, _ := logMetrics.Gather() // a histogram cannot fail
	return families[0].GetMetric()[0].GetHistogram().GetSampleCount()
}

// requireLogSync calls write, and returns an error if that has not synced the log. Another log's
// sync can hide a missing one, but not every time.
func requireLogSync(write func() error) error {
	before := countLogSyncs()
	if err := write(); err != nil {
		return err
	}
	if countLogSyncs() == before {
		return errors.New("the write was not synced")
	}
	return nil
}

// isBetweenTerms reports whether the member has no entry of its term yet. It may then be about to
// vote, or to overwrite entries.
func (d *simDisk) isBetweenTerms() (bool, error) {
	data, err := os.ReadFile(filepath.Join(d.dir, store.MarkFile))
	if err != nil {
		return false, err
	}
	var mark struct {
		Term, Vote uint64
		Last       store.Position
	}
	_, err = binary.Decode(data, binary.BigEndian, &mark)
	return mark.Last.Term < mark.Term, err
}

// syncFile syncs any file or directory of the volume.
func (d *simDisk) syncFile(path string) error {
	relative := strings.TrimPrefix(path, d.dir+string(filepath.Separator))
	place, _, _ := strings.Cut(relative, string(filepath.Separator))
	return d.perform(d.plan(place), func() error { return nil }, func() error { return d.volume.sync(path) })
}

// A plan says what happens to one write. The zero value lets it succeed at once.
type plan struct {
	delay     time.Duration
	trap      trap
	rehearses bool
}

func (d *simDisk) plan(place string) (p plan) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.opened {
		return plan{delay: randomDuration(d.rng, time.Millisecond), rehearses: d.rng.IntN(8) == 0}
	}
	// The identity is written under a mutex, and waiting for a mutex stops the bubble's clock.
	if !slices.Contains([]string{store.LogDir, store.SnapshotDir, store.MarkFile, historyDir}, place) {
		return plan{}
	}
	if d.trap != nil && d.trap.place == place {
		if d.trap.skip == 0 {
			p.trap = *d.trap
		}
		d.trap.skip--
	}
	p.delay = randomDuration(d.rng, 4*time.Millisecond)
	// A history that stalls is abandoned, and would go on writing after its member has stopped.
	if place == historyDir {
		return p
	}
	if time.Now().Before(d.slowUntil) && (d.slowPlace == "" || d.slowPlace == place) {
		p.delay = randomDuration(d.rng, d.slowDelay)
	}
	odds := 200
	if place == store.SnapshotDir {
		odds = 30
	}
	p.rehearses = d.rehearsals > 0 || d.rng.IntN(odds) == 0
	d.rehearsals--
	return p
}

// perform carries out a write: begin puts it into the page cache, and finish makes it durable.
func (d *simDisk) perform(p plan, begin, finish func() error) error {
	// The data reaches the disk either at the start or at the end of the delay.
	early := p.delay * time.Duration(d.rng.IntN(2))
	if err := d.wait(early); err != nil {
		return err
	}
	if p.trap.phase == beforeWrite {
		return d.hang(p.trap)
	}
	if err := begin(); err != nil {
		return err
	}
	if p.trap.phase == duringWrite {
		return d.hang(p.trap)
	}
	if p.trap.phase == failedWrite {
		return d.fail(p.trap)
	}
	if p.rehearses {
		d.rehearse(d)
	}
	if err := finish(); err != nil {
		return err
	}
	if p.trap.phase == beforeReturn {
		return d.hang(p.trap)
	}
	if err := d.wait(p.delay - early); err != nil {
		return err
	}
	if p.trap.phase == afterReturn {
		close(p.trap.reached)
	}
	return nil
}

// wait returns an error if the disk is off by the end of the delay.
func (d *simDisk) wait(delay time.Duration) error {
	if delay > 0 {
		sleep(d.ctx, delay)
	}
	if d.isOff() {
		return errPowerCut
	}
	return nil
}

func (d *simDisk) hang(t trap) error {
	close(t.reached)
	<-d.ctx.Done()
	return errPowerCut
}

func (d *simDisk) fail(t trap) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.failed = true
	close(t.reached)
	return &fs.PathError{Op: "sync", Path: filepath.Join(d.dir, t.place), Err: syscall.EIO}
}
