package s3fence

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"io"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"
)

const (
	// maxSinglePutBytes is the size above which an object is uploaded in parts.
	maxSinglePutBytes = 16 << 20
	// maxParallelParts is the number of parts of one object that are uploaded at a time.
	maxParallelParts = 4
)

// putObject writes an object below the destination's prefix. Every write goes through it, because a
// bucket can refuse any that lacks a checksum or the encryption header.
//
// The checksum is Content-MD5, which every store understands. The client's own option for it would
// buffer each part in memory and send one part at a time.
func (p *Publisher) putObject(
	ctx context.Context, key string, data *io.SectionReader, opts minio.PutObjectOptions,
) error {
	opts.ServerSideEncryption = p.encryption
	if data.Size() > maxSinglePutBytes {
		return p.putParts(ctx, p.prefix+key, data, opts)
	}
	checksum, err := contentMD5(data, 0, data.Size())
	if err != nil {
		return err
	}
	core := minio.Core{Client: p.client}
	_, err = core.PutObject(ctx, p.bucket, p.prefix+key, data, data.Size(), checksum, "", opts)
	return err
}

// putParts performs a multipart upload. After an error, the caller must discard the version.
func (p *Publisher) putParts(
	ctx context.Context, object string, data *io.SectionReader, opts minio.PutObjectOptions,
) error {
	count, partSize, _, err := minio.OptimalPartInfo(data.Size(), 0)
	if err != nil {
		return err
	}
	core := minio.Core{Client: p.client}
	id, err := core.NewMultipartUpload(ctx, p.bucket, object, opts)
	if err != nil {
		return err
	}

	parts := make([]minio.CompletePart, count)
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(maxParallelParts)
	for i := range parts {
		group.Go(func() error {
			if err := groupCtx.Err(); err != nil {
				return err
			}
			offset := int64(i) * partSize
			size := min(partSize, data.Size()-offset)
			checksum, err := contentMD5(data, offset, size)
			if err != nil {
				return err
			}
			part, err := core.PutObjectPart(groupCtx, p.bucket, object, id, i+1,
				io.NewSectionReader(data, offset, size), size, minio.PutObjectPartOptions{Md5Base64: checksum})
			parts[i] = minio.CompletePart{PartNumber: i + 1, ETag: part.ETag}
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	// Only the request that starts an upload may carry the encryption header.
	_, err = core.CompleteMultipartUpload(ctx, p.bucket, object, id, parts, minio.PutObjectOptions{})
	return err
}

// contentMD5 returns the Content-MD5 header for size bytes of data, starting at offset.
func contentMD5(data *io.SectionReader, offset, size int64) (string, error) {
	r, base, _ := data.Outer()
	// The file of a fence.Source counts what is read as progress, but nothing is sent yet.
	if file, ok := r.(interface{ Uncounted() io.ReaderAt }); ok {
		r = file.Uncounted()
	}
	hash := md5.New()
	if _, err := io.Copy(hash, io.NewSectionReader(r, base+offset, size)); err != nil {
		return "", err
	}
	return base64.StdEncoding.EncodeToString(hash.Sum(nil)), nil
}

func sectionOf(data []byte) *io.SectionReader {
	return io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data)))
}
