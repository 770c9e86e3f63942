package skip

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// The keys in the built-in store.
const (
	onceKey   = "lkactor.once"   // the recorded values, one per line and oldest first
	latestKey = "lkactor.latest" // the session of the last job that has started, as JSON
	probeKey  = "lkactor.probe"  // exists only while a job checks that it may write
)

// Together, these limits keep the list of values below the 64 KiB that a key can hold.
const (
	maxValueBytes = 64
	maxValues     = 1000
)

// retryPause is the pause before a write with an unknown outcome is repeated.
const retryPause = 100 * time.Millisecond

// A Service is the part of a client that this package needs.
type Service interface {
	GetLock(ctx context.Context, lock string) (*pb.Lock, error)
	GetSession(ctx context.Context, id string) (*pb.Session, error)
	Read(ctx context.Context, lock, key string) (value string, ok bool, err error)
	Write(ctx context.Context, lock, key, value string, token lease.Token) error
	Delete(ctx context.Context, lock, key string, token lease.Token) error
}

// CheckValue returns an error unless value can be recorded. The error completes a sentence whose
// subject is the value.
func CheckValue(value string) error {
	isText := utf8.ValidString(value) && !strings.ContainsFunc(value, unicode.IsControl)
	if !isText || value == "" || len(value) > maxValueBytes {
		return fmt.Errorf("must be 1 to %d bytes of UTF-8 without control characters, not %q", maxValueBytes, value)
	}
	return nil
}

// Values returns the values for which jobs have succeeded under lock, oldest first.
func Values(ctx context.Context, service Service, lock string) ([]string, error) {
	text, ok, err := service.Read(ctx, lock, onceKey)
	if !ok {
		return nil, err
	}
	return strings.Split(text, "\n"), nil
}

// A Store reads and writes the records of a lock for its exclusive holder.
type Store struct {
	Service Service
	Lock    string
	Token   lease.Token
}

// Forget removes the given values. If one of them is not recorded, it removes none.
func (s Store) Forget(ctx context.Context, values []string) error {
	recorded, err := s.values(ctx)
	if err != nil {
		return err
	}
	for _, value := range values {
		if !slices.Contains(recorded, value) {
			return fmt.Errorf("%q is not recorded for %q, so nothing was removed", value, s.Lock)
		}
	}
	recorded = slices.DeleteFunc(recorded, func(value string) bool { return slices.Contains(values, value) })
	return s.set(ctx, onceKey, strings.Join(recorded, "\n"))
}

// Clear removes all records, and returns the values among them. It refuses a lock with waiters,
// which could then run after the job that has replaced them.
func (s Store) Clear(ctx context.Context) ([]string, error) {
	lock, err := s.Service.GetLock(ctx, s.Lock)
	if err != nil {
		return nil, err
	}
	if lock.GetWaiterCount() > 0 {
		return nil, fmt.Errorf("jobs are waiting for %q and need its records; try again when it is idle", s.Lock)
	}
	recorded, err := s.values(ctx) // also removes the probe
	if err != nil {
		return nil, err
	}
	if err := s.set(ctx, latestKey, ""); err != nil {
		return nil, err
	}
	return recorded, s.set(ctx, onceKey, "")
}

// values is like Values, but first raises the store's token, so that a stalled predecessor cannot
// record its value after the read.
func (s Store) values(ctx context.Context) ([]string, error) {
	if err := s.set(ctx, probeKey, ""); err != nil {
		return nil, err
	}
	return Values(ctx, s.Service, s.Lock)
}

// set writes a key, or deletes it if value is empty. It retries after an unknown outcome. A late
// duplicate does no harm, because it repeats the holder's last write to the key, or affects only
// the probe.
func (s Store) set(ctx context.Context, key, value string) error {
	for {
		err := s.setOnce(ctx, key, value)
		if !errors.Is(err, lease.ErrOutcomeUnknown) {
			return err
		}
		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
			return fmt.Errorf("%w (last attempt: %w)", context.Cause(ctx), err)
		}
	}
}

func (s Store) setOnce(ctx context.Context, key, value string) error {
	if value == "" {
		return s.Service.Delete(ctx, s.Lock, key, s.Token)
	}
	return s.Service.Write(ctx, s.Lock, key, value, s.Token)
}
