package s3fence

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/internal/versions"
)

// errOvertaken means that a higher version with the same token became current during the upload.
var errOvertaken = errors.New("overtaken by a publication with the same token")

// prepare returns the state that next may replace, and records it in the history. It also returns
// the current state with errOvertaken.
func (p *Publisher) prepare(ctx context.Context, next manifest) (state, error) {
	current, err := p.precheck(ctx, next.Scope, next.Token)
	if err != nil {
		return state{}, err
	}
	if !next.rank().above(current.rank()) {
		return current, errOvertaken
	}
	return current, p.archive(ctx, current.manifest)
}

// commit makes next current, starting from the state that prepare returned. Unless the error
// matches fence.ErrOutcomeUnknown, next cannot be current after a failed commit.
func (p *Publisher) commit(ctx context.Context, current state, next manifest) error {
	current, err := p.replace(ctx, current, next)
	if err != nil {
		return fmt.Errorf("%w: %w", fence.ErrOutcomeUnknown, err)
	}
	winner, err := p.confirm(ctx, current)
	if err != nil {
		return fmt.Errorf("%w: %w", fence.ErrOutcomeUnknown, err)
	}

	// If the winner is another version with the same token, it counts as the later publication.
	rejection := winner.admit(next.Scope, next.Token)
	if rejection == nil {
		return nil
	}
	records, err := p.list(ctx, historyDir)
	if err != nil {
		return fmt.Errorf("%w: %w", fence.ErrOutcomeUnknown, err)
	}
	isNext := func(r versions.Record) bool { return r.Version == versionOf(next.Path) }
	if slices.ContainsFunc(versions.ParseHistory(records), isNext) {
		return nil // next was current before the winner
	}
	return rejection
}

// replace writes next to the manifest until the current version is next or one that next may not
// replace, and returns that state. After an error the outcome is unknown.
//
// An error from the PUT never proves that it was not applied. The client retries after a lost
// response, and the retry then fails its condition because of the first attempt. A request may also
// still be in flight.
func (p *Publisher) replace(ctx context.Context, old state, next manifest) (state, error) {
	for attempt := 1; ; attempt++ {
		next.Sequence = max(old.Sequence+1, versions.Number(versionOf(next.Path)))
		putErr := p.putIf(ctx, manifestKey, old.etag, next.encode())
		if putErr == nil {
			return state{manifest: next}, nil
		}
		time.Sleep(rand.N(maxBackoff))
		current, err := p.readState(ctx)
		if err != nil {
			return state{}, fmt.Errorf("switch versions: %w", err)
		}
		if current.admit(next.Scope, next.Token) != nil || !next.rank().above(current.rank()) {
			return current, nil
		}

		// Amazon S3 responds with 409 while another conditional write is in progress.
		racing := conditionFailed(putErr) || minio.ToErrorResponse(putErr).StatusCode == http.StatusConflict
		if !racing && current.etag == old.etag || attempt == maxAttempts {
			return state{}, fmt.Errorf("switch versions: %w", putErr)
		}
		if current.Path != old.Path {
			if err := p.archive(ctx, current.manifest); err != nil {
				return state{}, err
			}
		}
		old = current
	}
}

// archive adds m to the history. It is idempotent.
func (p *Publisher) archive(ctx context.Context, m manifest) error {
	if m.Sequence == 0 {
		return nil
	}
	err := p.putObject(ctx, historyDir+m.record().Name(), sectionOf(nil), minio.PutObjectOptions{})
	if err != nil {
		return fmt.Errorf("record the previous version: %w", err)
	}
	return nil
}
