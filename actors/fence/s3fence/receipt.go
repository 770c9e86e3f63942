package s3fence

import (
	"context"
	"fmt"
	"math"
	"regexp"
	"strings"
	"sync"

	"github.com/minio/minio-go/v7"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/internal/versions"
)

// A rank orders versions by token, then by number, then by name. It is also the name of the
// version's receipt. Higher ranks sort first, because a store can list only in ascending order.
type rank string

var rankPattern = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^\d{19}_\d{19}_\d+-[0-9a-f]{32}$`)
})

// rankOf returns the rank of a version that was published at a position in the sequence. The
// position stands in for the number of a version that has none.
func rankOf(version string, sequence int64) rank {
	number := versions.Number(version)
	if number == 0 {
		number = sequence
	}
	return rank(fmt.Sprintf("%019d_%019d_%s", math.MaxInt64-versions.Token(version), math.MaxInt64-number, version))
}

func (r rank) above(other rank) bool { return r < other }

// A state is the current version of a destination: that of the manifest or of the highest receipt,
// whichever ranks higher.
type state struct {
	manifest       // its etag is always that of the stored manifest, or empty if there is none
	confirmed bool // the version has a receipt
	overruled bool // the stored manifest is missing or names a lower version
}

// missing reports whether nothing is published. A cleanup that has deleted the manifest may have
// deleted the data too, so a receipt alone keeps only the token in force.
func (s state) missing() bool { return s.Sequence == 0 || s.overruled && s.etag == "" }

// readState lists the receipts before it reads the manifest. On a store with atomic conditional
// writes, the manifest is then never overruled.
func (p *Publisher) readState(ctx context.Context) (state, error) {
	for range maxAttempts {
		highest, err := p.highestReceipt(ctx)
		if err != nil {
			return state{}, err
		}
		stored, err := p.readManifest(ctx, manifestKey)
		if err != nil {
			return state{}, err
		}
		if !highest.above(stored.rank()) {
			return state{manifest: stored, confirmed: highest == stored.rank()}, nil
		}
		receipt, err := p.readManifest(ctx, receiptsDir+string(highest))
		if err != nil {
			return state{}, err
		}
		if receipt.Sequence > 0 { // otherwise a successor has just pruned it
			receipt.etag = stored.etag
			return state{manifest: receipt, confirmed: true, overruled: true}, nil
		}
	}
	return state{}, fence.ErrConflict
}

// highestReceipt returns the rank of the highest receipt, or else that of a missing manifest.
func (p *Publisher) highestReceipt(ctx context.Context) (rank, error) {
	// The first receipt suffices. But tools such as rclone write an empty object for each folder,
	// and MinIO and SeaweedFS end the listing at that object if a page has only one key.
	opts := minio.ListObjectsOptions{Prefix: p.prefix + receiptsDir, MaxKeys: 10}
	for object := range p.client.ListObjectsIter(ctx, p.bucket, opts) {
		if object.Err != nil {
			return "", listReceiptsError{object.Err}
		}
		if name := strings.TrimPrefix(object.Key, opts.Prefix); rankPattern().MatchString(name) {
			return rank(name), nil
		}
	}
	return manifest{}.rank(), ctx.Err() // a canceled listing ends without an error
}

// A listReceiptsError lets Resolve recognize a reader that may not list.
type listReceiptsError struct{ err error }

func (e listReceiptsError) Error() string { return "list " + receiptsDir + ": " + e.err.Error() }
func (e listReceiptsError) Unwrap() error { return e.err }

// confirm ensures that no version below s ever becomes current again. For readers that fetch only
// the manifest, it then tries to undo any stale switch, including the caller's own. It returns the
// highest version that it has seen with a receipt.
func (p *Publisher) confirm(ctx context.Context, s state) (manifest, error) {
	if !s.confirmed {
		err := p.putObject(ctx, receiptsDir+string(s.rank()), sectionOf(s.encode()), minio.PutObjectOptions{})
		if err != nil {
			return manifest{}, fmt.Errorf("write the receipt: %w", err)
		}
	}
	highest := s.manifest
	for range maxRepairs {
		current, err := p.readState(ctx)
		if current.confirmed {
			highest = current.manifest
		}
		if err != nil || !current.overruled {
			break
		}
		_ = p.putIf(ctx, manifestKey, current.etag, current.encode()) // the next read shows the outcome
	}
	return highest, nil
}
