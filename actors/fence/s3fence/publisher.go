package s3fence

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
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
	// maxCommitAttempts and maxBackoff limit the retries of publishers that race for the manifest.
	maxCommitAttempts = 100
	maxBackoff        = 100 * time.Millisecond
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
func (p *Publisher) Resolve(ctx context.Context) (fence.Publication, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	m, err := p.readManifest(ctx)
	if err != nil {
		return fence.Publication{}, err
	}
	if m.Sequence == 0 {
		return fence.Publication{}, fence.ErrNotPublished
	}
	return p.publication(m), nil
}

func (p *Publisher) publication(m manifest) fence.Publication {
	return fence.Publication{Location: "s3://" + p.bucket + "/" + p.prefix + m.Path, Scope: m.Scope, Token: m.Token}
}

// Publish uploads src as a new version and atomically makes it current. Among publications with
// equal tokens, the last one wins.
//
// It returns a *[fence.StaleTokenError] if the current version has a higher token,
// [fence.ErrWrongScope] if the destination belongs to another scope, and [fence.ErrUnsafeStore] if
// the store ignores conditional writes. After [fence.ErrOutcomeUnknown] the version may be current
// or may yet become so; publishing again is safe. After any other error readers are unaffected, and
// Publish tries to remove what it uploaded, for up to 10 seconds even if ctx is done.
func (p *Publisher) Publish(
	ctx context.Context, scope string, token fence.Token, src *fence.Source,
) (fence.Publication, error) {
	if err := fence.ValidateWrite(scope, token); err != nil {
		return fence.Publication{}, err
	}
	if err := p.precheck(ctx, scope, token); err != nil {
		return fence.Publication{}, err
	}
	if err := p.probe(ctx); err != nil {
		return fence.Publication{}, err
	}

	version := versions.New(token)
	next := manifest{
		Format: manifestFormat,
		Scope:  scope,
		Token:  token,
		Path:   path.Join(versionsDir, version, src.Files().FileName()),
	}
	err := p.upload(ctx, version, src)
	if err == nil {
		err = p.commit(ctx, next)
	} else {
		cause := p.precheck(ctx, scope, token)
		if errors.Is(cause, fence.ErrStaleToken) {
			err = cause // a successor's Prune may have aborted the upload
		}
	}
	if err != nil {
		if !errors.Is(err, fence.ErrOutcomeUnknown) {
			p.discard(ctx, version)
		}
		return fence.Publication{}, err
	}
	return p.publication(next), nil
}

// precheck detects a publication that cannot succeed. Safety depends only on the check in commit.
func (p *Publisher) precheck(ctx context.Context, scope string, token fence.Token) error {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	m, err := p.readManifest(ctx)
	if err != nil {
		return err
	}
	return m.admit(scope, token)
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

// commit makes next the manifest. Unless the error matches fence.ErrOutcomeUnknown, a failed commit
// can never take effect.
//
// An error from the PUT never proves that it was not applied. The client retries after a lost
// response, and the retry then fails its condition because of the first attempt. A request may also
// still be in flight. The outcome is certain only once the manifest has changed.
func (p *Publisher) commit(ctx context.Context, next manifest) error {
	current, err := p.readManifest(ctx)
	if err != nil {
		return err
	}
	for range maxCommitAttempts {
		if err := current.admit(next.Scope, next.Token); err != nil {
			return err
		}
		if err := p.archive(ctx, current); err != nil {
			return err
		}
		next.Sequence = current.Sequence + 1
		current, err = p.replace(ctx, current, next)
		if err != nil {
			return fmt.Errorf("%w: %w", fence.ErrOutcomeUnknown, err)
		}
		if current.Path == next.Path {
			return nil
		}
		if current.Sequence > next.Sequence {
			applied, err := p.wasApplied(ctx, next, current)
			if applied || err != nil {
				return err
			}
		}
	}
	return fence.ErrConflict
}

// wasApplied reports whether next was the manifest before later publications led to current.
func (p *Publisher) wasApplied(ctx context.Context, next, current manifest) (bool, error) {
	if current.Token < next.Token {
		return false, nil // tokens never fall
	}
	records, err := p.list(ctx, historyDir)
	if err != nil {
		return false, fmt.Errorf("%w: %w", fence.ErrOutcomeUnknown, err)
	}
	if version, ok := versions.ParseHistory(records).At(next.Sequence); ok {
		return version == versionOf(next.Path), nil
	}
	// The record has been pruned. If it was that of next, so has the data, and another attempt
	// would point readers at nothing.
	if err := current.admit(next.Scope, next.Token); err != nil {
		return false, err
	}
	return false, fmt.Errorf("%w: other publications with the same token "+
		"may have superseded and pruned this version", fence.ErrOutcomeUnknown)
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

// replace tries to replace old with next. It returns the manifest that is now current, which is
// either next or a newer manifest from another publisher. After an error the outcome is unknown.
func (p *Publisher) replace(ctx context.Context, old, next manifest) (manifest, error) {
	data, _ := json.Marshal(next) // cannot fail for this type
	for attempt := 1; ; attempt++ {
		putErr := p.putIf(ctx, manifestKey, old.etag, append(data, '\n'))
		if putErr == nil {
			return next, nil
		}
		time.Sleep(rand.N(maxBackoff))
		current, err := p.readManifest(ctx)
		if err != nil {
			return manifest{}, fmt.Errorf("switch versions: %w", err)
		}
		if current.Sequence > old.Sequence {
			return current, nil
		}
		// Amazon S3 responds with 409 while another conditional write is in progress.
		racing := minio.ToErrorResponse(putErr).StatusCode == http.StatusConflict
		if !racing || attempt == maxCommitAttempts {
			return manifest{}, fmt.Errorf("switch versions: %w", putErr)
		}
	}
}
