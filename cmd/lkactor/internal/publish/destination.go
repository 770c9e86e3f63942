package publish

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/filefence"
	"github.com/leasekeeper/lkactor/actors/fence/s3fence"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// A destination is the DEST argument of publish and resolve.
type destination interface {
	Publish(ctx context.Context, scope string, token lease.Token, src *fence.Source) (fence.Publication, error)
	Prune(ctx context.Context, scope string, token lease.Token, keep fence.Retention) error
	Resolve(ctx context.Context) (fence.Publication, error)
}

// openDestination opens dest. If sse is not nil, dest must be in S3.
func openDestination(ctx context.Context, dest string, sse encrypt.ServerSide) (destination, error) {
	if strings.HasPrefix(dest, "s3://") {
		client, err := s3fence.NewClient(ctx)
		if err != nil {
			return nil, &cli.CodeError{Code: cli.ExitConfig, Err: err}
		}
		return s3fence.New(client, dest, s3fence.Encryption(sse))
	}
	if sse != nil {
		return nil, cli.Exitf(cli.ExitUsage, "--sse applies only to s3://BUCKET/PREFIX")
	}
	if dest == "" || strings.Contains(dest, "://") {
		return nil, cli.Exitf(cli.ExitUsage, "DEST must be a local path or s3://BUCKET/PREFIX")
	}
	// Don't clean the path: "link/.." need not be the directory that contains the link.
	root, name := filepath.Split(strings.TrimRight(dest, string(filepath.Separator)))
	root = cmp.Or(root, ".")
	if _, err := os.Stat(root); errors.Is(err, fs.ErrNotExist) {
		return nil, cli.Exitf(cli.ExitConfig, "the directory %s does not exist; create or mount it", root)
	}
	return localDestination{filefence.New(root), name}, nil
}

// A localDestination binds a filefence.Publisher to one name.
type localDestination struct {
	root *filefence.Publisher
	name string
}

func (d localDestination) Publish(
	ctx context.Context, scope string, token lease.Token, src *fence.Source,
) (fence.Publication, error) {
	return d.root.Publish(ctx, scope, token, d.name, src)
}

func (d localDestination) Prune(ctx context.Context, scope string, token lease.Token, keep fence.Retention) error {
	return d.root.Prune(ctx, scope, token, d.name, keep)
}

func (d localDestination) Resolve(context.Context) (fence.Publication, error) {
	return d.root.Resolve(d.name)
}

// destinationError adds the destination, an exit code and advice to a non-nil error.
func destinationError(ctx context.Context, dest string, err error) error {
	err = fmt.Errorf("%s: %w", dest, err)
	response, _ := errors.AsType[minio.ErrorResponse](err)
	switch {
	case errors.Is(err, fence.ErrStaleToken):
		return &cli.CodeError{Code: cli.ExitLost, Err: err}
	// This takes precedence over an unknown outcome, because a retry cannot help.
	case response.StatusCode == http.StatusForbidden:
		return cli.Exitf(cli.ExitForbidden, "%w\nCheck the AWS credentials and the bucket's policy. "+
			"If it requires encryption, publish with --sse.", err)
	case wrongRegion(response):
		return cli.Exitf(cli.ExitConfig, "%w\nThe bucket is in another region. Set AWS_REGION=%s.", err, response.Region)
	case response.StatusCode == http.StatusNotImplemented:
		return &cli.CodeError{Code: cli.ExitConfig, Err: err}
	case errors.Is(err, fence.ErrOutcomeUnknown):
		return cli.Exitf(cli.ExitUnavailable, "%w\nReaders see either the old or the new version. Publish again.", err)
	case ctx.Err() != nil:
		return cli.Exitf(cli.ExitInterrupted, "%s: interrupted; the current version is unchanged", dest)
	case errors.As(err, new(*cli.CodeError)):
		return err
	case errors.Is(err, fence.ErrInvalid):
		return &cli.CodeError{Code: cli.ExitUsage, Err: err}
	case errors.Is(err, fence.ErrWrongScope):
		return cli.Exitf(cli.ExitConfig, "%w\nPublish under that lock, or choose another destination.", err)
	case errors.Is(err, fence.ErrUnsafeStore), errors.Is(err, fs.ErrExist), response.Code == minio.NoSuchBucket:
		return &cli.CodeError{Code: cli.ExitConfig, Err: err}
	case errors.Is(err, fs.ErrPermission):
		return &cli.CodeError{Code: cli.ExitForbidden, Err: err}
	case errors.As(err, new(*url.Error)), errors.As(err, new(*net.OpError)), errors.Is(err, context.DeadlineExceeded):
		return cli.Exitf(cli.ExitUnavailable, "%w\nCheck AWS_ENDPOINT_URL, and that the store is running.", err)
	case errors.Is(err, io.ErrUnexpectedEOF), response.Code == minio.NoSuchUpload:
		// If the response that completes an upload is lost, the retry no longer finds the upload.
		return cli.Exitf(cli.ExitUnavailable, "%w\nA response from the store was lost. Try again.", err)
	case response.StatusCode >= http.StatusInternalServerError, errors.Is(err, fence.ErrConflict):
		return &cli.CodeError{Code: cli.ExitUnavailable, Err: err}
	}
	return err
}

// wrongRegion reports whether response rejects a request for its region, and names the right one.
// Amazon S3 also names the region in responses that have other causes.
func wrongRegion(response minio.ErrorResponse) bool {
	switch response.Code {
	case "PermanentRedirect", "TemporaryRedirect", "IllegalLocationConstraintException",
		minio.AuthorizationHeaderMalformed, minio.InvalidRegion:
		return response.Region != ""
	}
	return false
}
