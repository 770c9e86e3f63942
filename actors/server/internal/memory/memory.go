// Package memory limits the memory that one user's calls occupy on a member.
//
// Each user has an [Account], and each call charges what it holds to a [Buffer] of that account:
//
//  1. [Buffer.ReadBody] charges the request as it arrives.
//  2. [Buffer.AddBatch] charges the bookkeeping for the requests of a Batch.
//  3. [Buffer.AddResponse] charges each response that waits to be sent. Responses arrive on other
//     goroutines, so they have a second buffer until the handler takes them with [Buffer.MoveTo].
//  4. [Buffer.AddEncoded] charges what encoding has added.
//  5. [Buffer.Release] frees everything once a message is sent, or while a long poll waits.
//
// Nothing here waits for space: what does not fit gets an error. A small call always fits. The
// calls that keep or end a lease (see [request.Reserved]) have a reserve, so that a user's other
// calls cannot make a session expire.
package memory

import (
	"io"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors/server/internal/gauge"
	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

const (
	// MaxRequestBytes limits the body of an RPC.
	MaxRequestBytes = 1 << 20
	// MaxResponseBytes limits one message of a Batch. Beyond it, large responses become errors.
	MaxResponseBytes = 4 << 20
	// MaxReservedBodyBytes is the size of the largest request body that may use the reserve.
	MaxReservedBodyBytes = 64 << 10
	// SmallBytes is the size up to which a buffer always has space.
	SmallBytes = 4 << 10
	// ItemBytes is the overhead charged for each request in a Batch.
	ItemBytes = 256

	// MinLimit is the lowest limit of a user. Above it, the limit is bytesPerRequest times the
	// in-flight quota. The reserve has the same size.
	MinLimit        = 4 << 20
	bytesPerRequest = 2 << 10
)

// An Account counts the bytes in one user's buffers. Its zero value is empty. It is safe for
// concurrent use.
type Account struct {
	// Reserved calls use Reserve once Shared is full. Other calls never use it, so it stays available
	// even if they push Shared over the limit. Only buffers may change either.
	Shared, Reserve gauge.Gauge
}

// NewBuffer returns an empty buffer for a call, whose user has the given quota.
func (a *Account) NewBuffer(quota access.Quota) Buffer {
	return Buffer{account: a, limit: max(MinLimit, quota.InFlight*bytesPerRequest)}
}

// A Buffer counts the memory that a call occupies. It is not safe for concurrent use. Unless noted
// otherwise, its errors have the reason REASON_LIMIT_EXCEEDED.
type Buffer struct {
	account  *Account
	limit    int // of each of the account's two gauges
	size     int
	reserved int // the part of size that is in the reserve
}

// Size returns the bytes in b.
func (b *Buffer) Size() int { return b.size }

// ReadBody reads a request's body, whose length is negative if it is unknown. If mayReserve is set,
// a body of at most MaxReservedBodyBytes may use the reserve. If reading fails, the error has the
// reason REASON_NOT_LOGGED.
func (b *Buffer) ReadBody(r io.Reader, length int64, mayReserve bool) ([]byte, *pb.Error) {
	var body []byte
	for {
		need := max(length, int64(len(body)))
		if need > MaxRequestBytes {
			return nil, access.LimitError("request_bytes", MaxRequestBytes)
		}
		if len(body) == cap(body) {
			// The extra byte lets Read report the end of a body whose length is known.
			more := max(int(need), ItemBytes) + 1
			reserved := mayReserve && need <= MaxReservedBodyBytes
			if err := b.grow(more, reserved); err != nil {
				return nil, err
			}
			body = slices.Grow(body, more)
		}

		n, err := r.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
		if err == io.EOF && len(body) <= MaxRequestBytes {
			return body, nil
		}
		if err != nil && err != io.EOF {
			return nil, pb.Errorf(pb.Reason_REASON_NOT_LOGGED, "read request body: %v", err)
		}
	}
}

// AddBatch charges for a Batch of n requests.
func (b *Buffer) AddBatch(n int, mayReserve bool) *pb.Error { return b.grow(n*ItemBytes, mayReserve) }

// CheckSpace returns an error if b is not small and its user has only the reserve left.
func (b *Buffer) CheckSpace() *pb.Error { return b.grow(0, false) }

// AddResponse charges for the response to req, if it is large. After an error, the caller must drop
// the response. If resp is an error, req may be nil.
func (b *Buffer) AddResponse(req *pb.Request, resp *pb.Response) *pb.Error {
	if resp.GetAcquire().GetLease() != nil {
		return nil // a grant is small unless the acquire named several locks
	}
	logged := request.Is(req, request.DescribesState)
	mayBeLarge := logged || request.Is(req, request.Query)
	if !mayBeLarge || resp.GetError() != nil {
		return nil // similar in size to its request, which is already counted
	}
	size := proto.Size(resp)
	if size <= ItemBytes {
		return nil
	}

	if b.size >= MaxResponseBytes {
		return access.OverloadError("buffered_bytes", MaxResponseBytes)
	}
	return b.grow(size, logged)
}

// AddEncoded makes b count at least the n bytes of an encoded message. JSON can be several times
// larger than what was charged. The memory is already in use, so there is no limit.
func (b *Buffer) AddEncoded(n int) { b.force(max(0, n-b.size)) }

// MoveTo transfers all bytes to another buffer of the same user.
func (b *Buffer) MoveTo(other *Buffer) {
	other.size += b.size
	other.reserved += b.reserved
	b.size = 0
	b.reserved = 0
}

// Release frees all bytes in b, which can then be used again.
func (b *Buffer) Release() {
	shared := b.size - b.reserved
	b.account.Shared.Add(-shared)
	b.account.Reserve.Add(-b.reserved)
	b.size = 0
	b.reserved = 0
}

// grow adds n bytes to b. It returns an error if b would exceed SmallBytes and the user's buffers
// are full. If mayReserve is set, b may also use the reserve.
func (b *Buffer) grow(n int, mayReserve bool) *pb.Error {
	if b.size+n <= SmallBytes {
		b.force(n)
		return nil
	}
	if b.account.Shared.TryAdd(n, b.limit) {
		b.size += n
		return nil
	}
	if !mayReserve || !b.account.Reserve.TryAdd(n, b.limit) {
		return access.OverloadError("buffered_bytes", b.limit)
	}
	b.size += n
	b.reserved += n
	return nil
}

// force adds n bytes without checking the limit.
func (b *Buffer) force(n int) {
	b.account.Shared.Add(n)
	b.size += n
}
