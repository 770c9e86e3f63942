package memory

import (
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func newBuffer(a *Account) *Buffer { return new(a.NewBuffer(access.Quota{})) }

// fullAccount returns an account that has only its reserve left.
func fullAccount() *Account {
	a := new(Account)
	newBuffer(a).AddEncoded(MinLimit)
	return a
}

func wantUsed(t *testing.T, a *Account, wantShared, wantReserved int) {
	t.Helper()
	if shared, reserved := a.Shared.Load(), a.Reserve.Load(); shared != wantShared || reserved != wantReserved {
		t.Errorf("%d and %d bytes are in use, want %d and %d", shared, reserved, wantShared, wantReserved)
	}
}

func TestLimitFollowsTheQuota(t *testing.T) {
	for inFlight, want := range map[int]int{1: 4 << 20, 1 << 13: 16 << 20} {
		if got := new(Account).NewBuffer(access.Quota{InFlight: inFlight}).limit; got != want {
			t.Errorf("with %d requests in flight, the limit is %d, want %d", inFlight, got, want)
		}
	}
}

func TestGrantOfASetIsCharged(t *testing.T) {
	acquire := &pb.Request{Op: &pb.Request_Acquire{Acquire: new(pb.AcquireRequest)}}
	granted := &pb.AcquireResponse{Leases: slices.Repeat([]*pb.Lease{{Lock: "L"}}, 1000)}
	b := newBuffer(new(Account))
	err := b.AddResponse(acquire, &pb.Response{Result: &pb.Response_Acquire{Acquire: granted}})
	if err != nil || b.Size() < len(granted.Leases) {
		t.Errorf("got error %v and a charge of %d bytes", err, b.Size())
	}
}

func TestReadBody(t *testing.T) {
	for name, c := range map[string]struct {
		account    *Account
		size       int
		mayReserve bool
		limit      string // that rejects it
	}{
		"largest":                   {new(Account), MaxRequestBytes, false, ""},
		"too large":                 {new(Account), MaxRequestBytes + 1, false, "request_bytes"},
		"small":                     {fullAccount(), SmallBytes / 4, false, ""},
		"no space":                  {fullAccount(), SmallBytes, false, "buffered_bytes"},
		"reserved":                  {fullAccount(), SmallBytes, true, ""},
		"too large for the reserve": {fullAccount(), 3 * MaxReservedBodyBytes, true, "buffered_bytes"},
	} {
		before := c.account.Shared.Load()
		for _, length := range []int64{int64(c.size), -1} {
			b := newBuffer(c.account)
			body, err := b.ReadBody(strings.NewReader(strings.Repeat("x", c.size)), length, c.mayReserve)
			complete := len(body) == c.size && b.Size() >= c.size
			if err.GetField() != c.limit || (err == nil && !complete) {
				t.Errorf("%s, length %d: read %d bytes and charged %d: %v", name, length, len(body), b.Size(), err)
			}
			b.Release()
			wantUsed(t, c.account, before, 0)
		}
	}
}

func TestBrokenBodyIsNoRejection(t *testing.T) {
	_, err := newBuffer(new(Account)).ReadBody(iotest.ErrReader(io.ErrUnexpectedEOF), 1, false)
	if err.GetReason() != pb.Reason_REASON_NOT_LOGGED {
		t.Errorf("got %v, want REASON_NOT_LOGGED", err)
	}
}

func TestReserveIsLimitedAndMovesWithItsBuffer(t *testing.T) {
	a := fullAccount()
	b := newBuffer(a)
	if err := b.AddBatch(MinLimit/ItemBytes, true); err != nil {
		t.Fatal(err)
	}
	if b.CheckSpace() == nil || b.AddBatch(1, true) == nil {
		t.Error("there is space beyond the reserve")
	}

	other := newBuffer(a)
	b.MoveTo(other)
	b.Release()
	wantUsed(t, a, MinLimit, MinLimit)
	other.Release()
	wantUsed(t, a, MinLimit, 0)
}

func TestOnlyTheResponsesToCommandsUseTheReserve(t *testing.T) {
	read := &pb.Request{Op: &pb.Request_Read{Read: new(pb.ReadRequest)}}
	keepAlive := &pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: new(pb.KeepAliveRequest)}}
	value := strings.Repeat("v", MaxResponseBytes)
	large := &pb.Response{Result: &pb.Response_Read{Read: &pb.ReadResponse{Value: &value}}}

	b := newBuffer(fullAccount())
	if b.AddResponse(read, large) == nil {
		t.Error("a query has used the reserve")
	}
	if err := b.AddResponse(keepAlive, large); err != nil {
		t.Error(err)
	}
	if err := b.AddResponse(read, new(pb.Response)); err != nil {
		t.Errorf("a small response: %v", err)
	}
}
