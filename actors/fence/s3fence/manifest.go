package s3fence

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"strings"
	"time"
	"unicode"

	"github.com/minio/minio-go/v7"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/internal/versions"
)

// Keys relative to the destination's prefix.
const (
	manifestKey = "manifest.json"
	versionsDir = "versions/"
	hiddenDir   = ".fence"
	historyDir  = hiddenDir + "/history/"
	receiptsDir = hiddenDir + "/receipts/"
	probeKey    = hiddenDir + "/probe"
)

const (
	manifestFormat   = 1
	maxManifestBytes = 64 << 10
)

// A manifest points to a version. It is the content of the object at manifestKey, and of each
// receipt. The zero value stands for a missing object.
type manifest struct {
	Format   int         `json:"format"`
	Scope    string      `json:"scope"`
	Token    fence.Token `json:"token,string"`
	Sequence int64       `json:"sequence"` // rises with each publication; at least the version's number
	Path     string      `json:"path"`     // versions/VERSION or versions/VERSION/FILE

	etag     string
	modified time.Time // by the store's clock, truncated to seconds
	fetched  time.Time // by the store's clock, truncated to seconds
}

func (m manifest) valid() bool {
	if m.Format != manifestFormat || m.Sequence <= 0 {
		return false
	}
	if err := fence.ValidateWrite(m.Scope, m.Token); err != nil {
		return false
	}
	return validPath(m.Path) && versions.Token(versionOf(m.Path)) == m.Token
}

func (m manifest) rank() rank { return rankOf(versionOf(m.Path), m.Sequence) }

func (m manifest) encode() []byte {
	data, _ := json.Marshal(m) // cannot fail for this type
	return append(data, '\n')
}

// admit returns an error unless the holder of token in scope may replace m (F1, P3).
func (m manifest) admit(scope string, token fence.Token) error {
	if m.Sequence > 0 && m.Scope != scope {
		return fmt.Errorf("%w: its scope is %q, not %q", fence.ErrWrongScope, m.Scope, scope)
	}
	if token < m.Token {
		return &fence.StaleTokenError{Scope: scope, Token: token, Accepted: m.Token}
	}
	return nil
}

// record returns the history record of m. The store truncates times to seconds, so record rounds up
// to avoid shortening a grace period.
func (m manifest) record() versions.Record {
	return versions.Record{Sequence: m.Sequence, Published: m.modified.Add(time.Second), Version: versionOf(m.Path)}
}

// versionOf returns the path element that follows versionsDir in key, or "" if there is none.
func versionOf(key string) string {
	rest, ok := strings.CutPrefix(key, versionsDir)
	if !ok {
		return ""
	}
	version, _, _ := strings.Cut(rest, "/")
	return version
}

// validPath reports whether path is clean, relative and safe to print on one line.
func validPath(path string) bool {
	return fs.ValidPath(path) && path != "." && !strings.ContainsFunc(path, unicode.IsControl)
}

// readManifest returns the manifest or receipt at key. An invalid one is an error: treating it as
// missing would admit every token.
func (p *Publisher) readManifest(ctx context.Context, key string) (manifest, error) {
	core := minio.Core{Client: p.client}
	body, info, header, err := core.GetObject(ctx, p.bucket, p.prefix+key, minio.GetObjectOptions{})
	if minio.ToErrorResponse(err).Code == minio.NoSuchKey {
		return manifest{}, nil
	}
	if err != nil {
		return manifest{}, fmt.Errorf("read the manifest: %w", err)
	}
	defer body.Close()
	data, err := io.ReadAll(io.LimitReader(body, maxManifestBytes+1))
	if err != nil {
		return manifest{}, fmt.Errorf("read the manifest: %w", err)
	}

	m := manifest{etag: info.ETag, modified: info.LastModified}
	err = json.Unmarshal(data, &m)
	if err != nil || len(data) > maxManifestBytes || !m.valid() {
		return manifest{}, errors.New(key + " is corrupt or was not written by this version of lkactor; " +
			"restore it or choose another destination")
	}
	m.fetched, err = http.ParseTime(header.Get("Date"))
	if err != nil {
		m.fetched = m.modified
	}
	return m, nil
}

// putIf writes an object if its ETag is etag or, for an empty etag, if it does not exist.
func (p *Publisher) putIf(ctx context.Context, key, etag string, data []byte) error {
	opts := minio.PutObjectOptions{ContentType: "application/json", CacheControl: "no-cache"}
	if etag == "" {
		opts.SetMatchETagExcept("*")
	} else {
		opts.SetMatchETag(etag)
	}
	return p.putObject(ctx, key, sectionOf(data), opts)
}

// conditionFailed reports whether putIf was rejected because of another write.
func conditionFailed(err error) bool {
	response := minio.ToErrorResponse(err)
	return response.StatusCode == http.StatusPreconditionFailed || response.Code == "ConditionalRequestConflict"
}

// probe verifies that the store enforces both conditions of putIf. Some stores and proxies accept
// the headers and ignore them.
func (p *Publisher) probe(ctx context.Context) error {
	const wrongETag = "00000000000000000000000000000000"
	data := []byte("{}\n")
	err := p.putIf(ctx, probeKey, "", data)
	if err == nil { // the object exists now, so a second attempt must fail
		err = p.putIf(ctx, probeKey, "", data)
	}
	if conditionFailed(err) {
		err = p.putIf(ctx, probeKey, wrongETag, data)
	}
	unsupported := minio.ToErrorResponse(err).StatusCode == http.StatusNotImplemented
	switch {
	case conditionFailed(err):
		return nil
	case unsupported && p.encryption != nil:
		return fmt.Errorf("the store lacks either this encryption or conditional writes: %w", err)
	case err == nil, unsupported:
		return fmt.Errorf("%w: it ignores conditional writes; use a store that supports If-Match and "+
			"If-None-Match on PUT", fence.ErrUnsafeStore)
	}
	return fmt.Errorf("test conditional writes: %w", err)
}
