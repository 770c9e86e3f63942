package s3fence

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/minio/minio-go/v7"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/internal/versions"
)

// Prune deletes superseded and abandoned versions, subject to the retention policy keep, and aborts
// their multipart uploads. Of the versions with the caller's own token, it deletes only those that
// were once current, and it never deletes one with a higher token. It measures the grace period by
// the store's clock and leaves all other objects alone. It deletes nothing until the current
// version has a receipt, and then also deletes the receipts of lower rank.
//
// Prune returns [fence.ErrWrongScope] if the destination belongs to another scope. If it fails
// midway, a later call completes the work.
func (p *Publisher) Prune(ctx context.Context, scope string, token fence.Token, keep fence.Retention) error {
	// Read the state first: all its predecessors are then certain to be in the history.
	current, err := p.readState(ctx)
	if err != nil {
		return err
	}
	if current.missing() {
		return nil
	}
	// Passing the manifest's own token checks only the scope, because a stale holder may prune too.
	if err := current.admit(scope, current.Token); err != nil {
		return err
	}
	// Without a receipt, a late switch could make a deleted version current.
	if !current.confirmed || current.overruled {
		if _, err := p.confirm(ctx, current); err != nil {
			return err
		}
	}

	names, err := p.list(ctx, historyDir)
	if err != nil {
		return err
	}
	records := versions.ParseHistory(names)
	history := historyUpTo(current.manifest, records)
	expired := history.Expired(min(token, current.Token), keep, current.fetched)

	names, err = p.list(ctx, versionsDir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if version, isDir := strings.CutSuffix(name, "/"); isDir && expired(version) {
			if err := p.removeVersion(ctx, version); err != nil {
				return err
			}
		}
	}
	for _, r := range records {
		if expired(r.Version) {
			if err := p.remove(ctx, historyDir+r.Name()); err != nil {
				return err
			}
		}
	}

	names, err = p.list(ctx, receiptsDir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if rankPattern().MatchString(name) && current.rank().above(rank(name)) {
			if err := p.remove(ctx, receiptsDir+name); err != nil {
				return err
			}
		}
	}
	return p.abortUploads(ctx, expired)
}

// historyUpTo returns one record for each version below current, in the order of their ranks, and
// then that of current. Racing switches can record versions twice or out of order.
func historyUpTo(current manifest, records versions.History) versions.History {
	rankOfRecord := func(r versions.Record) rank { return rankOf(r.Version, r.Sequence) }
	history := slices.DeleteFunc(slices.Clone(records), func(r versions.Record) bool {
		return !current.rank().above(rankOfRecord(r))
	})
	slices.SortFunc(history, func(a, b versions.Record) int {
		// Of a version's records, the latest gives its predecessor the longest grace period.
		return cmp.Or(cmp.Compare(rankOfRecord(b), rankOfRecord(a)), b.Published.Compare(a.Published))
	})
	history = slices.CompactFunc(history, func(a, b versions.Record) bool { return a.Version == b.Version })
	return append(history, current.record())
}

func (p *Publisher) remove(ctx context.Context, key string) error {
	if err := p.client.RemoveObject(ctx, p.bucket, p.prefix+key, minio.RemoveObjectOptions{}); err != nil {
		return fmt.Errorf("delete %s: %w", key, err)
	}
	return nil
}

// discard removes a version that can never become current. It ignores errors, because Prune
// removes whatever remains.
func (p *Publisher) discard(ctx context.Context, version string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), discardTimeout)
	defer cancel()
	_ = p.abortUploads(ctx, func(v string) bool { return v == version })
	_ = p.removeVersion(ctx, version)
}

// list returns the names directly below dir. Names of subdirectories end in a slash.
func (p *Publisher) list(ctx context.Context, dir string) ([]string, error) {
	var names []string
	for object := range p.client.ListObjectsIter(ctx, p.bucket, minio.ListObjectsOptions{Prefix: p.prefix + dir}) {
		if object.Err != nil {
			return nil, fmt.Errorf("list %s: %w", dir, object.Err)
		}
		names = append(names, strings.TrimPrefix(object.Key, p.prefix+dir))
	}
	return names, ctx.Err() // a canceled listing ends without an error
}

func (p *Publisher) removeVersion(ctx context.Context, version string) error {
	var listErr error
	objects := func(yield func(minio.ObjectInfo) bool) {
		opts := minio.ListObjectsOptions{Prefix: p.prefix + versionsDir + version + "/", Recursive: true}
		for object := range p.client.ListObjectsIter(ctx, p.bucket, opts) {
			if object.Err != nil {
				listErr = object.Err
				return
			}
			if !yield(object) {
				return
			}
		}
	}

	results, err := p.client.RemoveObjectsWithIter(ctx, p.bucket, objects, minio.RemoveObjectsOptions{})
	if err != nil {
		return err
	}
	for result := range results {
		if err == nil {
			err = result.Err
		}
	}
	if err := cmp.Or(err, listErr, ctx.Err()); err != nil {
		return fmt.Errorf("delete version %s: %w", version, err)
	}
	return nil
}

// abortUploads aborts the multipart uploads of the matching versions. It lists the uploads of the
// whole bucket, because MinIO treats a non-empty prefix as an exact key.
func (p *Publisher) abortUploads(ctx context.Context, match func(version string) bool) error {
	var first error
	for upload := range p.client.ListIncompleteUploads(ctx, p.bucket, "", true) { // must be drained
		err := upload.Err
		if key, ok := strings.CutPrefix(upload.Key, p.prefix); ok && match(versionOf(key)) {
			err = minio.Core{Client: p.client}.AbortMultipartUpload(ctx, p.bucket, upload.Key, upload.UploadID)
		}
		if first == nil && err != nil && minio.ToErrorResponse(err).Code != minio.NoSuchUpload {
			first = fmt.Errorf("abort multipart uploads: %w", err)
		}
	}
	return first
}
