package s3fence

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/internal/versions"
)

const (
	// maxAttempts and maxBackoff limit the retries of a step that loses races to other publishers.
	maxAttempts = 100
	maxBackoff  = 100 * time.Millisecond
	// maxRepairs limits how often a publisher rewrites a manifest that a receipt overrules.
	maxRepairs = 5
	// connectTimeout limits the first request. The client would retry a silent store for minutes.
	connectTimeout = 30 * time.Second
	// discardTimeout limits the removal of a failed upload.
	discardTimeout = 10 * time.Second
)

// A Publisher publishes to one destination. It is safe for concurrent use, and any number of
// processes may publish to the same destination.
type Publisher struct {
	options
	client *minio.Client
	bucket string
	prefix string // empty, or ends in a slash
}

type options struct {
	encryption encrypt.ServerSide // nil for the bucket's default
}

// An Option configures [New].
type Option func(*options)

// Encryption requests server-side encryption for every object, as some bucket policies require.
// Pass the result of [encrypt.NewSSE] or [encrypt.NewSSEKMS], or nil for the bucket's default.
// [New] rejects customer-provided keys, because every reader would need them.
func Encryption(sse encrypt.ServerSide) Option {
	return func(o *options) { o.encryption = sse }
}

// New returns a Publisher for dest, which has the form s3://BUCKET/PREFIX and is not
// percent-encoded. The error matches [fence.ErrInvalid] if dest is malformed or lies within the
// versions or metadata of another destination.
func New(client *minio.Client, dest string, opts ...Option) (*Publisher, error) {
	rest, hasScheme := strings.CutPrefix(dest, "s3://")
	rest = strings.TrimSuffix(rest, "/")
	bucket, prefix, _ := strings.Cut(rest+"/", "/") // a non-empty prefix keeps the added slash
	validBucket := s3utils.CheckValidBucketName(bucket) == nil
	if !hasScheme || !validPath(rest) || !validBucket {
		return nil, fmt.Errorf("%w: the destination must have the form s3://BUCKET/PREFIX", fence.ErrInvalid)
	}
	for part := range strings.SplitSeq(prefix, "/") {
		if part == manifestKey || part == hiddenDir || versions.Token(part) > 0 {
			return nil, fmt.Errorf("%w: the name %q is reserved; choose another destination", fence.ErrInvalid, part)
		}
	}

	p := &Publisher{client: client, bucket: bucket, prefix: prefix}
	for _, opt := range opts {
		opt(&p.options)
	}
	if p.encryption != nil && p.encryption.Type() == encrypt.SSEC {
		return nil, fmt.Errorf("%w: customer-provided keys are not supported; use a KMS key", fence.ErrInvalid)
	}
	return p, nil
}

// Resolve returns the current version, or [fence.ErrNotPublished]. It needs only read access.
//
// A reader that may not list the destination gets the version in the manifest, which is reliable
// only if the store's conditional writes are atomic.
func (p *Publisher) Resolve(ctx context.Context) (fence.Publication, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	current, err := p.readState(ctx)
	listErr, _ := errors.AsType[listReceiptsError](err)
	if minio.ToErrorResponse(listErr.err).StatusCode == http.StatusForbidden {
		current.manifest, err = p.readManifest(ctx, manifestKey)
	}
	if err != nil {
		return fence.Publication{}, err
	}
	if current.missing() {
		return fence.Publication{}, fence.ErrNotPublished
	}
	return p.publication(current.manifest), nil
}

func (p *Publisher) publication(m manifest) fence.Publication {
	return fence.Publication{Location: "s3://" + p.bucket + "/" + p.prefix + m.Path, Scope: m.Scope, Token: m.Token}
}

// Publish uploads src as a new version and atomically makes it current. Among publications with
// equal tokens, the last one wins. If they overlap, either may count as the last.
//
// It returns a *[fence.StaleTokenError] if the current version has a higher token,
// [fence.ErrWrongScope] if the destination belongs to another scope, and [fence.ErrUnsafeStore] if
// the store ignores conditional writes. After [fence.ErrOutcomeUnknown] the version may be current
// or may yet become so; publishing again is safe. After any other error the version is not current.
// If Publish fails before it tries to switch versions, it removes what it uploaded, for up to 10
// seconds even if ctx is done.
func (p *Publisher) Publish(
	ctx context.Context, scope string, token fence.Token, src *fence.Source,
) (fence.Publication, error) {
	if err := fence.ValidateWrite(scope, token); err != nil {
		return fence.Publication{}, err
	}
	current, err := p.precheck(ctx, scope, token)
	if err != nil {
		return fence.Publication{}, err
	}
	if err := p.probe(ctx); err != nil {
		return fence.Publication{}, err
	}

	// A version never changes its rank, so one that is overtaken must be uploaded again.
	for range maxAttempts {
		version, err := p.newVersion(ctx, token, current.Sequence)
		if err != nil {
			return fence.Publication{}, err
		}
		next := manifest{
			Format: manifestFormat,
			Scope:  scope,
			Token:  token,
			Path:   path.Join(versionsDir, version, src.Files().FileName()),
		}
		err = p.upload(ctx, version, src)
		if err == nil {
			current, err = p.prepare(ctx, next)
		} else if _, cause := p.precheck(ctx, scope, token); errors.Is(cause, fence.ErrStaleToken) {
			err = cause // a successor's Prune may have aborted the upload
		}
		if err != nil {
			p.discard(ctx, version)
			if errors.Is(err, errOvertaken) {
				continue
			}
			return fence.Publication{}, err
		}

		// From here on, a switch may take effect at any later time, so only Prune deletes the version.
		if err := p.commit(ctx, current, next); err != nil {
			return fence.Publication{}, err
		}
		return p.publication(next), nil
	}
	return fence.Publication{}, fence.ErrConflict
}

// precheck returns the current state, or an error if the holder of token may not replace it.
func (p *Publisher) precheck(ctx context.Context, scope string, token fence.Token) (state, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	current, err := p.readState(ctx)
	if err != nil {
		return state{}, err
	}
	return current, current.admit(scope, token)
}

// newVersion returns a name whose number is above the current sequence and above those of all
// uploads with the same token. An earlier attempt whose switch is still in flight has completed its
// upload, so it ranks lower.
func (p *Publisher) newVersion(ctx context.Context, token fence.Token, sequence int64) (string, error) {
	dir := p.prefix + versionsDir
	opts := minio.ListObjectsOptions{
		Prefix:     fmt.Sprintf("%s%d-", dir, token),
		StartAfter: dir + versions.NewNumbered(token, sequence),
	}
	highest := sequence
	for object := range p.client.ListObjectsIter(ctx, p.bucket, opts) {
		if object.Err != nil {
			return "", fmt.Errorf("list %s: %w", versionsDir, object.Err)
		}
		highest = max(highest, versions.Number(versionOf(strings.TrimPrefix(object.Key, p.prefix))))
	}
	return versions.NewNumbered(token, highest+1), ctx.Err()
}

func (p *Publisher) upload(ctx context.Context, version string, src *fence.Source) error {
	files := src.Files()
	return files.Copy(ctx, func(ctx context.Context, name string, _ fs.FileMode, data *io.SectionReader) error {
		opts := minio.PutObjectOptions{ContentType: mime.TypeByExtension(path.Ext(name))}
		if err := p.putObject(ctx, versionsDir+version+"/"+name, data, opts); err != nil {
			return fmt.Errorf("upload %q: %w", name, err)
		}
		return nil
	})
}
