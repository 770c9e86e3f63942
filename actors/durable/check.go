package durable

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/leasekeeper/lkactor/actors/durable/internal/disk"
)

// Check verifies every log entry and snapshot in a data directory that is not in use, without
// changing them. It reports the first corruption with an error that matches [ErrCorrupt].
func Check(dir string) (err error) {
	defer wrap(&err, "check %s", dir)
	if self, err := readIdentity(dir); self == nil {
		return cmp.Or(err, errors.New("not a data directory"))
	}
	if err := disk.Check(filepath.Join(dir, logFile)); err != nil {
		return err
	}
	store, err := raft.NewFileSnapshotStoreWithLogger(dir, retainedSnapshots, hclog.NewNullLogger())
	if err != nil {
		return err
	}
	snapshots, err := store.List()
	if err != nil {
		return err
	}
	for _, meta := range snapshots {
		_, in, err := store.Open(meta.ID)
		if err == nil {
			_, _, err = readSnapshot(in, 0)
			err = errors.Join(err, in.Close())
		}
		if err != nil {
			return fmt.Errorf("%w: snapshot %s: %w", ErrCorrupt, meta.ID, err)
		}
	}
	return nil
}
