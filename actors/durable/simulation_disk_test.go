package durable

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/actors/durable/internal/files"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
)

const (
	sectorBytes = 512
	// maxMarkAge is how long the store may leave its mark unsynced.
	maxMarkAge = time.Second
)

var errPowerCut = errors.New("the power is off")

// A writePhase is a moment in a synced write of the log.
type writePhase string

const (
	beforeWrite  writePhase = "before a write"
	duringWrite  writePhase = "during a write"
	beforeReturn writePhase = "at the end of a write"
	afterReturn  writePhase = "after a write"
)

// A trap stops a disk at a phase of a write, so that its member can be crashed there.
type trap struct {
	phase   writePhase
	skip    int // writes that pass first
	reached chan struct{}
}

// A simDisk times the writes of one run of a member, and knows what a power cut can leave of its
// directory. It is safe for concurrent use.
type simDisk struct {
	rng       *rand.Rand
	dir       string
	ctx       context.Context // canceled by interrupt
	interrupt context.CancelFunc
	rehearse  func(*simDisk) // checks the image of a write that is in progress

	mu        sync.Mutex
	off       bool
	slowUntil time.Time
	slowDelay time.Duration // the most that a write takes until then
	trap      *trap
	marks     []seenMark // a power cut can bring back any of the recent ones
	// tail is the last log file, and oldTail its content before the write that is in progress. They
	// are set only if that write may be torn.
	tail    string
	oldTail []byte
}

// A diskMark is the start of the mark file.
type diskMark struct {
	Term, Vote uint64
	Last       store.Position
}

// A seenMark is what the mark file held at some time.
type seenMark struct {
	at   time.Time
	data []byte
	last store.Position
}

func newSimDisk(rng *rand.Rand, dir string, rehearse func(*simDisk)) *simDisk {
	d := &simDisk{rng: rng, dir: dir, rehearse: rehearse}
	d.ctx, d.interrupt = context.WithCancel(context.Background())
	return d
}

// slowDown makes the writes that begin within a period take up to delay.
func (d *simDisk) slowDown(period, delay time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.slowUntil = time.Now().Add(period)
	d.slowDelay = delay
}

// setTrap returns a channel that is closed when a write has reached a phase. The caller must then
// crash the member, and also if it stops waiting.
func (d *simDisk) setTrap(phase writePhase, skip int) <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.trap = &trap{phase: phase, skip: skip, reached: make(chan struct{})}
	return d.trap.reached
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

// sync implements Config.disk.
func (d *simDisk) sync(write func() error) error {
	mark, err := d.recordMark()
	if err != nil {
		return err
	}
	// A member without an entry of its term may be about to overwrite some or install a snapshot.
	rehearses := mark.Last.Term < mark.Term || d.rng.IntN(200) == 0
	delay, trap := d.plan()
	// The data reaches the disk either at the start or at the end of the delay.
	early := delay * time.Duration(d.rng.IntN(2))
	sleep(d.ctx, early)
	if trap.phase == beforeWrite {
		return d.hang(trap)
	}
	if trap.phase == duringWrite || rehearses {
		if err := d.recordTail(); err != nil {
			return err
		}
	}
	if err := write(); err != nil {
		return err
	}
	if trap.phase == duringWrite || trap.phase == beforeReturn {
		return d.hang(trap)
	}
	if rehearses {
		d.rehearse(d)
		d.forgetTail()
	}

	sleep(d.ctx, delay-early)
	if d.isOff() {
		return errPowerCut
	}
	if trap.phase == afterReturn {
		close(trap.reached)
	}
	return nil
}

// plan returns how long the next write takes, and its trap or the zero value.
func (d *simDisk) plan() (time.Duration, trap) {
	d.mu.Lock()
	defer d.mu.Unlock()
	limit := 4 * time.Millisecond
	if time.Now().Before(d.slowUntil) {
		limit = d.slowDelay
	}
	var due trap
	if d.trap != nil {
		if d.trap.skip == 0 {
			due = *d.trap
		}
		d.trap.skip--
	}
	return randomDuration(d.rng, limit), due
}

func (d *simDisk) hang(t trap) error {
	close(t.reached)
	<-d.ctx.Done()
	return errPowerCut
}

// recordMark returns the current mark, and remembers it. A write follows whenever the store lowers
// the mark, so this sees every mark that was synced for that reason.
func (d *simDisk) recordMark() (mark diskMark, err error) {
	data, err := os.ReadFile(filepath.Join(d.dir, store.MarkFile))
	if err != nil {
		return mark, err
	}
	if _, err := binary.Decode(data, binary.BigEndian, &mark); err != nil {
		return mark, err
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.marks = slices.DeleteFunc(d.marks, func(old seenMark) bool {
		wasLowered := mark.Last.Compare(old.last) < 0
		return wasLowered || time.Since(old.at) >= maxMarkAge
	})
	d.marks = append(d.marks, seenMark{at: time.Now(), data: data, last: mark.Last})
	return mark, nil
}

func (d *simDisk) recordTail() error {
	paths, err := fs.Glob(os.DirFS(d.dir), store.LogDir+"/*.wal")
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tail = slices.Max(paths)
	d.oldTail, err = os.ReadFile(filepath.Join(d.dir, d.tail))
	return err
}

func (d *simDisk) forgetTail() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tail = ""
	d.oldTail = nil
}

// image returns what a power cut could leave of the directory now, without the subdirectories in
// omit. No file may change meanwhile.
func (d *simDisk) image(omit ...string) (diskImage, error) {
	image, err := readImage(d.dir, omit)
	if err != nil {
		return nil, err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.tail != "" {
		image.tearLog(d.rng, d.tail, d.oldTail)
	}
	if old := pick(d.rng, d.marks...); time.Since(old.at) < maxMarkAge && d.rng.IntN(2) == 0 {
		image[store.MarkFile] = old.data
	}
	image.truncateHistory(d.rng)
	return image, nil
}

// A diskImage holds the files of a directory, by their relative paths with forward slashes.
type diskImage map[string][]byte

func readImage(dir string, omit []string) (diskImage, error) {
	image := diskImage{}
	root := os.DirFS(dir)
	err := fs.WalkDir(root, ".", func(path string, e fs.DirEntry, err error) error {
		if slices.Contains(omit, path) {
			return fs.SkipDir
		}
		if err != nil || e.IsDir() || path == "lock" { // Windows cannot read a locked file
			return err
		}
		image[path], err = fs.ReadFile(root, path)
		return err
	})
	return image, err
}

// writeTo replaces a directory with the image.
func (image diskImage) writeTo(dir string) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	for name, data := range image {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), files.DirMode); err != nil {
			return err
		}
		if err := os.WriteFile(path, data, files.FileMode); err != nil {
			return err
		}
	}
	return nil
}

// tearLog undoes the last write to a log file in some of its sectors.
func (image diskImage) tearLog(rng *rand.Rand, tail string, old []byte) {
	// The write may have begun another file, but only after it had synced this one.
	for path := range image {
		if filepath.Ext(path) == ".wal" && path > tail {
			delete(image, path)
		}
	}
	written := image[tail]
	torn := make([]byte, pick(rng, len(old), len(written)))
	copy(torn, old)
	for start := 0; start < min(len(torn), len(written)); start += sectorBytes {
		if rng.IntN(2) == 0 {
			end := min(start+sectorBytes, len(written))
			copy(torn[start:], written[start:end])
		}
	}
	image[tail] = torn
}

// truncateHistory drops some of what was appended to the history since it was last synced.
func (image diskImage) truncateHistory(rng *rand.Rand) {
	var synced struct {
		File   string
		Offset int
	}
	if json.Unmarshal(image[historyDir+"/synced.json"], &synced) != nil {
		return
	}
	path := historyDir + "/" + synced.File
	for other := range image {
		if filepath.Ext(other) == filepath.Ext(path) && other > path {
			return // the file was synced before the next one began
		}
	}
	if data, ok := image[path]; ok {
		image[path] = data[:synced.Offset+rng.IntN(len(data)-synced.Offset+1)]
	}
}
