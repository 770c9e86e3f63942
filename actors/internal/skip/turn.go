package skip

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// The keys in the metadata of a session.
const (
	// ReservedPrefix begins the keys that users cannot set.
	ReservedPrefix = "lkactor."

	lockMetadata = ReservedPrefix + "latest" // the lock for which the job competes
	rankMetadata = ReservedPrefix + "rank"   // the age of the job's first session
)

const (
	// recordTimeout limits the attempts to write one record.
	recordTimeout = 30 * time.Second
	// A job that stands by doubles the pause between its checks within this range.
	minStandByPause = 250 * time.Millisecond
	maxStandByPause = 4 * time.Second
	// keyOverhead is at least what the quota charges for a key, besides its lock's name and its
	// value.
	keyOverhead = 256 + len(latestKey)
)

var (
	// ErrGiveWay means that a newer job is waiting. The job must abandon its leases, call
	// [Turn.StandBy], and queue again.
	ErrGiveWay = errors.New("a newer job is waiting")
	// ErrDone means that a job has already succeeded for the value.
	ErrDone = errors.New("already done")
	// ErrNotRecorded means that the work has succeeded, but a record could not be written.
	ErrNotRecorded = errors.New("could not be recorded")
	// ErrInterrupted is one of the causes of ErrNotRecorded.
	ErrInterrupted = errors.New("it had been told to stop, and may be incomplete")
)

// A ReplacedError means that a newer job has started its work.
type ReplacedError struct {
	Lock string
	By   *pb.SessionInfo
}

func (e *ReplacedError) Error() string {
	return fmt.Sprintf("replaced on %q by the newer job %q", e.Lock, e.By.GetName())
}

// A Config describes a job. With the zero value, a [Turn] sends no request and lets the job run.
type Config struct {
	Lock   string   // the exclusive lock
	Locks  []string // all of the job's locks
	Latest bool
	Once   string // the value, or empty
}

// A Turn is the state of one job, across all its sessions and attempts. Call Join for each session,
// and Decide whenever the job holds its locks. If that returns nil, call Started once the work has
// begun, and Finish before the locks are released. A Turn is not safe for concurrent use.
type Turn struct {
	config  Config
	store   Store
	gaveWay int        // how often
	rank    int64      // the job's place in the order of arrival, or 0 until it has joined
	record  string     // the value for latestKey
	values  []string   // recorded by earlier jobs
	start   chan error // receives the result of the write that Started began, if any
}

// NewTurn returns the Turn of a job that has not opened a session yet.
func NewTurn(service Service, config Config) *Turn {
	return &Turn{config: config, store: Store{Service: service, Lock: config.Lock}}
}

// Metadata returns what the job's next session must tell other jobs.
func (t *Turn) Metadata() map[string]string {
	if !t.config.Latest {
		return nil
	}
	metadata := map[string]string{lockMetadata: t.config.Lock}
	if t.rank != 0 {
		// Otherwise an old job that has lost its session would replace newer ones.
		metadata[rankMetadata] = strconv.FormatInt(t.rank, 10)
	}
	return metadata
}

// Join learns the job's rank from a session that was opened with [Turn.Metadata].
func (t *Turn) Join(ctx context.Context, sessionID string) error {
	if !t.config.Latest {
		return nil
	}
	session, err := t.store.Service.GetSession(ctx, sessionID)
	if err != nil {
		return err
	}
	record, err := protojson.Marshal(session.GetInfo())
	if err != nil {
		return err
	}
	t.record = string(record)
	t.rank = rank(session.GetInfo())
	return nil
}

// rank returns the place of a session's job in the order of arrival.
func rank(session *pb.SessionInfo) int64 {
	inherited, err := strconv.ParseInt(session.GetMetadata()[rankMetadata], 10, 64)
	if err != nil || inherited <= 0 {
		return session.GetAge()
	}
	return min(inherited, session.GetAge())
}

// Decide returns nil if the work should run under the exclusive lease with the given token.
// Otherwise it returns [ErrDone], a [*ReplacedError], [ErrGiveWay] or the error of a request.
func (t *Turn) Decide(ctx context.Context, token lease.Token) error {
	if !t.config.Latest && t.config.Once == "" {
		return nil
	}
	t.store.Token = token
	if t.config.Once != "" {
		if err := t.checkNotDone(ctx); err != nil {
			return err
		}
	}
	if t.config.Latest {
		if err := t.checkNewest(ctx); err != nil {
			return err
		}
	}
	return t.checkWritable(ctx)
}

// StandBy returns nil when a job that has given way may queue again. Otherwise it returns a
// [*ReplacedError], the cause of ctx or the error of a request.
//
// The first time, it returns at once, so that older jobs see this one if the newest dies. After
// that, it waits until no newer job is in sight. If all jobs kept queuing, each pass through the
// queue could last until the next job arrives, and none would ever start.
func (t *Turn) StandBy(ctx context.Context) error {
	t.gaveWay++
	if t.gaveWay == 1 {
		return nil
	}
	for pause := minStandByPause; ; pause = min(2*pause, maxStandByPause) {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if err := t.checkNewest(ctx); !errors.Is(err, ErrGiveWay) {
			return err
		}
	}
}

func (t *Turn) checkNewest(ctx context.Context) error {
	if err := t.checkNotReplaced(ctx); err != nil {
		return err
	}
	return t.checkNoNewerJob(ctx)
}

func (t *Turn) checkNotDone(ctx context.Context) error {
	values, err := t.store.values(ctx)
	if err != nil {
		return err
	}
	if slices.Contains(values, t.config.Once) {
		return ErrDone
	}
	t.values = values
	return nil
}

func (t *Turn) checkNotReplaced(ctx context.Context) error {
	record, _, err := t.store.Service.Read(ctx, t.config.Lock, latestKey)
	if err != nil {
		return err
	}
	// A record that is missing, or is not from a job, replaces nothing.
	started := new(pb.SessionInfo)
	isJob := protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal([]byte(record), started) == nil
	if isJob && rank(started) > t.rank {
		return &ReplacedError{Lock: t.config.Lock, By: started}
	}
	return nil
}

func (t *Turn) checkNoNewerJob(ctx context.Context) error {
	for _, name := range t.config.Locks {
		// A newer job takes its locks in name order, so it may have reached only an earlier one.
		if name > t.config.Lock {
			continue
		}
		lock, err := t.store.Service.GetLock(ctx, name)
		if err != nil {
			return err
		}
		isNewerHolder := func(h *pb.Holder) bool { return t.isNewer(h.GetSession()) }
		isNewerWaiter := func(w *pb.Waiter) bool { return t.isNewer(w.GetSession()) }
		if slices.ContainsFunc(lock.GetHolders(), isNewerHolder) || slices.ContainsFunc(lock.GetWaiters(), isNewerWaiter) {
			return ErrGiveWay
		}
	}
	return nil
}

func (t *Turn) isNewer(session *pb.SessionInfo) bool {
	competes := session.GetMetadata()[lockMetadata] == t.config.Lock
	return competes && rank(session) > t.rank
}

// checkWritable fails before the work if the user has no right or no room to record it.
func (t *Turn) checkWritable(ctx context.Context) error {
	probe := t.config.Once + t.record
	if t.config.Latest && t.config.Once != "" {
		probe += strings.Repeat(" ", keyOverhead+len(t.config.Lock)) // the job writes two keys
	}
	if err := t.store.set(ctx, probeKey, probe); err != nil {
		return err
	}
	return t.store.set(ctx, probeKey, "")
}

// Started records in the background that the work has begun. From then on, older jobs are replaced.
func (t *Turn) Started() {
	if !t.config.Latest {
		return
	}
	start := make(chan error, 1)
	t.start = start
	go func() { start <- t.write(latestKey, t.record) }()
}

// Finish records the success of the work, and waits for the record of its start. An error matches
// [ErrNotRecorded] and says what may follow.
//
// interrupted reports whether the work was told to stop. Its success is then not recorded, because
// work that shuts down gracefully often reports success without being complete.
func (t *Turn) Finish(succeeded, interrupted bool) error {
	var onceErr, startErr error
	if succeeded && t.config.Once != "" {
		onceErr = t.recordSuccess(interrupted)
	}
	if t.start != nil {
		startErr = <-t.start
		t.start = nil
	}

	if onceErr != nil {
		return fmt.Errorf("the work succeeded, but %q %w, so it may be repeated: %w",
			t.config.Once, ErrNotRecorded, onceErr)
	}
	if startErr != nil {
		return fmt.Errorf("the work has run, but its start %w, so an older job may still run: %w",
			ErrNotRecorded, startErr)
	}
	return nil
}

func (t *Turn) recordSuccess(interrupted bool) error {
	if interrupted {
		return ErrInterrupted
	}
	values := append(slices.Clip(t.values), t.config.Once)
	values = values[max(0, len(values)-maxValues):]
	return t.write(onceKey, strings.Join(values, "\n"))
}

// write writes a record. It takes no context, because stopping a job does not undo its work.
func (t *Turn) write(key, value string) error {
	ctx, cancel := context.WithTimeout(context.Background(), recordTimeout)
	defer cancel()
	return t.store.set(ctx, key, value)
}
