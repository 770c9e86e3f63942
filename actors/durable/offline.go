package durable

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"time"

	"github.com/google/uuid"

	"github.com/leasekeeper/lkactor/actors/durable/internal/apply"
	"github.com/leasekeeper/lkactor/actors/durable/internal/files"
	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A Position is the end of a member's log. Of two members, the one with the higher Term is more up
// to date; Index breaks a tie.
type Position struct{ Term, Index uint64 }

// Verify checks a stopped member's data directory without changing it. It reads every snapshot and
// log entry, and applies the log, except for the entries in skip. The error matches [ErrCorrupt] or
// [ErrInUse], names the entry that cannot be applied, or reports a rollback: the member has noticed
// that a data directory of its cluster was replaced by an old copy.
func Verify(dir string, skip []Skip) (end Position, err error) {
	defer wrap(&err, "verify %s", dir)
	err = store.Inspect(dir, func(c *store.Contents) error {
		if len(c.Ignored) > 0 {
			return errors.Join(c.Ignored...)
		}
		end = Position(c.End())
		if _, err := apply.Replay(c, entryIDs(skip)); err != nil {
			return err
		}
		if c.Rollback != nil {
			return fmt.Errorf("the files are intact, but the member has stopped for good: %w", c.Rollback)
		}
		return nil
	})
	return end, withRecoveryHint(err)
}

// BackupDir is like [Journal.Backup] for a stopped member's data directory, which it does not
// change. It needs no quorum. The backup reflects every entry that this member has stored, except
// those in skip: it may lack acknowledged requests, and include unacknowledged ones.
func BackupDir(ctx context.Context, dir string, skip []Skip, out io.Writer) (err error) {
	defer wrap(&err, "back up %s", dir)
	err = store.Inspect(dir, func(c *store.Contents) error {
		if c.End().Index == 0 {
			return errors.New("this member has never joined a cluster; back up another one")
		}
		state, err := apply.Replay(c, entryIDs(skip))
		if err != nil {
			return err
		}
		return apply.WriteBackup(ctx, out, state.Snapshot())
	})
	if errors.Is(err, ErrCorrupt) {
		return withRecoveryHint(err)
	}
	return err
}

// A Token is a fencing token. It is the same type as actors.Token and client.Token.
type Token = lease.Token

// Restored describes the result of [Restore].
type Restored struct {
	// TokenFloor is below all new tokens.
	TokenFloor Token
	// BackupTime is when the backup was taken. If it seems implausibly long ago, this machine's
	// clock is wrong, and so is a floor from that clock.
	BackupTime time.Time
	// PoolSizes has the stored sizes in the backup, by lock. They are in force again, so a pool with
	// the size 0 is paused even if it was resumed after the backup.
	PoolSizes map[string]int
}

// Restore creates the data directory of a new one-member cluster from a backup. The directory must
// be empty or not exist, and is not touched if Restore refuses its arguments. Afterwards, open it
// with the same Config.Member and add the other members.
//
// A backup has no record of later grants, so stop all jobs first. The restored leases are revoked,
// and the restored requests are canceled.
//
// All new tokens will be above the floor. With actors.AutoTokenFloor, it comes from the clock,
// which must not be behind the time of the backup. Otherwise it is the given number, which must be
// above every token that the old service has issued. Restore refuses a floor below a token in the
// backup.
func Restore(dir string, backup io.Reader, tokenFloor Token, config Config) (_ *Restored, err error) {
	defer wrap(&err, "restore")
	config, err = config.withDefaults()
	if err != nil {
		return nil, err
	}
	restored, err := apply.ReadBackup(backup, tokenFloor)
	if err != nil {
		return nil, err
	}
	s, err := store.Create(dir)
	if err != nil {
		return nil, err
	}

	id := member.NewIdentity(config.Member)
	id.Cluster = uuid.New() // members of the old cluster may still be running
	founders := []member.Member{{ID: id.ID, Name: id.Name, Voter: true}}
	err = s.Bootstrap(founders, func(w io.Writer) error { return apply.WriteInitial(w, restored.State) })
	if err == nil {
		err = s.SetIdentity(id) // last, so that Open refuses an incomplete directory
	}
	if err := errors.Join(err, s.Close()); err != nil {
		return nil, err
	}
	// Closing the log has deleted its spare file, which a power cut would bring back.
	if err := files.SyncDir(filepath.Join(s.Dir(), store.LogDir)); err != nil {
		return nil, err
	}
	return &Restored{TokenFloor: restored.Floor, BackupTime: restored.Taken, PoolSizes: restored.PoolSizes()}, nil
}
