package client_test

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func read(t *testing.T, c *client.Client, lock string) {
	t.Helper()
	_, _, err := c.Read(context.Background(), lock, "counter") // not the context of any work
	check(t, err)
}

func TestReadFencesOutEarlierHolders(t *testing.T) {
	for name, opts := range map[string][]client.Option{"exclusive": nil, "shared": {client.Shared()}} {
		t.Run(name, func(t *testing.T) {
			withSpy(t, func(t *testing.T, s *spy, c *client.Client) {
				frozen := acquire(t, open(t, c, "frozen"), "a")
				read(t, c, "a")
				revoke(t, c, frozen, true)
				next := acquire(t, open(t, s.client, "next"), "a", opts...)
				s.next("delete", loseRequest)
				read(t, s.client, "a")
				wantError(t, c.Write(t.Context(), "a", "counter", "1", frozen.Token()), client.ErrStaleToken)
				read(t, s.client, "a")
				check(t, next.Release(t.Context()))
				read(t, s.client, "a")
				s.wantSent(t, "delete", "[0s 10s]")
			})
		})
	}
}

func TestReadByALaterLeaseOfTheSameClientFencesAgain(t *testing.T) {
	withSpy(t, func(t *testing.T, _ *spy, c *client.Client) {
		frozen := acquire(t, open(t, c, "frozen"), "a")
		read(t, c, "a")
		revoke(t, c, frozen, true)
		acquire(t, open(t, c, "next"), "a")
		read(t, c, "a")
		wantError(t, c.Write(t.Context(), "a", "counter", "1", frozen.Token()), client.ErrStaleToken)
	})
}

func TestReadFencesWithAnInheritedLease(t *testing.T) {
	t.Setenv("LKACTOR_SCOPE", "a")
	t.Setenv("LKACTOR_TOKEN", "2")
	withSpy(t, func(t *testing.T, s *spy, c *client.Client) {
		check(t, acquire(t, open(t, c, "first"), "a").Release(t.Context()))
		read(t, c, "a") // a token that was never issued does no harm
		acquire(t, open(t, c, "parent"), "a")
		read(t, s.client, "a")
		wantError(t, c.Write(t.Context(), "a", "counter", "1", 1), client.ErrStaleToken)
	})
}

func TestHoldersOfASemaphoreDoNotFenceEachOther(t *testing.T) {
	withSpy(t, func(t *testing.T, _ *spy, c *client.Client) {
		first := acquire(t, open(t, c, "first"), "a", client.Limit(2))
		acquire(t, open(t, c, "second"), "a", client.Limit(2))
		read(t, c, "a")
		check(t, c.Write(t.Context(), "a", "counter", "1", first.Token()))
	})
}

func TestReadFencesAfterAnotherLeaseOfTheClientHasEnded(t *testing.T) {
	withSpy(t, func(t *testing.T, _ *spy, c *client.Client) {
		first := acquire(t, open(t, c, "first"), "a", client.Shared())
		acquire(t, open(t, c, "second"), "a", client.Shared())
		check(t, first.Release(t.Context()))
		read(t, c, "a")
		wantError(t, c.Write(t.Context(), "a", "counter", "1", first.Token()), client.ErrStaleToken)
	})
}

func TestReadFailsIfItCannotFence(t *testing.T) {
	withSpy(t, func(t *testing.T, s *spy, _ *client.Client) {
		acquire(t, open(t, s.client, "holder"), "a")
		s.next("delete", failWith(pb.Errorf(pb.Reason_REASON_LIMIT_EXCEEDED, "injected")))
		if _, _, err := s.client.Read(t.Context(), "a", "counter"); err == nil {
			t.Error("Read succeeded, although an earlier holder can still write")
		}
		read(t, s.client, "a")
		s.wantSent(t, "delete", "[0s 0s]")
	})
}

func TestReadFencesWithEachOfSeveralInheritedLeases(t *testing.T) {
	const list = `[{"lock":"pool","token":"1","slot":0},{"lock":"a","token":"2"},{"lock":"a","token":"1"}]`
	file := filepath.Join(t.TempDir(), "leases")
	check(t, os.WriteFile(file, []byte(list), 0o600))
	for _, variable := range []string{list, fmt.Sprintf(`[{"file":%q}]`, file)} {
		t.Setenv("LKACTOR_LEASES", variable)
		withSpy(t, func(t *testing.T, s *spy, c *client.Client) {
			for range 2 {
				check(t, acquire(t, open(t, c, "parent"), "a").Release(t.Context()))
			}
			read(t, s.client, "pool")
			read(t, s.client, "a")
			s.wantSent(t, "delete", "[0s]")
			wantError(t, c.Write(t.Context(), "a", "counter", "1", 1), client.ErrStaleToken)
		})
	}
}

func TestFirstReadOfAHolderFailsOnceTheEngineHasStopped(t *testing.T) {
	withSpy(t, func(t *testing.T, s *spy, _ *client.Client) {
		acquire(t, open(t, s.client, "holder"), "a")
		check(t, s.engine.Stop(t.Context()))
		// The fake clock would never end a busy loop.
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		s.next("delete", func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
			s.next("delete", func(context.Context, *pb.Request) (*pb.Response, error) {
				cancel()
				return nil, ctx.Err()
			})
			return transportOf(s.engine).RoundTrip(ctx, req)
		})
		_, _, err := s.client.Read(ctx, "a", "counter")
		wantError(t, err, client.ErrStopped)
		s.wantSent(t, "delete", "[0s]")
	})
}
