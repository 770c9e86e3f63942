//go:build integration

package sqlstores

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

// startRelay forwards TCP connections to the harness's server, and counts their round trips. A round
// trip is a response that follows a request, so MySQL's unanswered close of a statement is none.
func (h *harness) startRelay() (addr string, trips *atomic.Int64) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	h.check(err)
	h.Cleanup(func() { l.Close() })
	trips = new(atomic.Int64)
	forward := func(client net.Conn) {
		defer client.Close()
		server, err := net.Dial("tcp", h.location)
		if err != nil {
			return
		}
		var requested atomic.Bool
		go func() {
			defer server.Close()
			copyUntil(server, client, func([]byte) bool {
				requested.Store(true)
				return false
			})
		}()
		copyUntil(client, server, func([]byte) bool {
			if requested.Swap(false) {
				trips.Add(1)
			}
			return false
		})
	}
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go forward(client)
		}
	}()
	return l.Addr().String(), trips
}

// tripCounts are the round trips for a scope's first token, and an equal, a higher and a stale one.
type tripCounts [4]int64

// The callbacks are empty, so these are the round trips that sqlfence adds to a job's own.
func TestRoundTrips(t *testing.T) {
	forEach(t, []backend{postgres, postgresPQ, mariadb, mysql}, func(h *harness) {
		h.ledger()
		addr, trips := h.startRelay()
		h = h.connect(addr)
		if h.driver == "pgx" { // which would ping a connection that was last used a second ago
			config, err := pgx.ParseConfig(h.dsn(addr))
			h.check(err)
			never := func(context.Context, stdlib.ShouldPingParams) bool { return false }
			h.db = stdlib.OpenDB(*config, stdlib.OptionShouldPing(never))
			defer h.db.Close()
		}
		h.db.SetMaxOpenConns(1)
		store := sqlfence.NewStore(h.db, h.dialect)
		ledger := sqlfence.NewLedger(h.db, h.dialect)
		values := 0
		commit := func(scope, value string, token fence.Token) error {
			_, err := ledger.Commit(h.ctx, scope, value, map[string]fence.Token{scope: token}, noop)
			return err
		}

		for _, c := range []struct {
			name           string
			call           func(scope string, token fence.Token) error
			pgx, pq, mysql tripCounts
		}{
			{"Guard", func(scope string, token fence.Token) error {
				return store.Guard(h.ctx, scope, token, noop)
			}, tripCounts{4, 4, 4, 3}, tripCounts{4, 4, 4, 3}, tripCounts{12, 8, 8, 3}},
			{"GuardAll", func(scope string, token fence.Token) error {
				tokens := map[string]fence.Token{scope + "a": token, scope + "b": token, scope + "c": token}
				return store.GuardAll(h.ctx, tokens, noop)
			}, tripCounts{4, 4, 4, 3}, tripCounts{4, 4, 4, 3}, tripCounts{16, 10, 10, 3}},
			{"Write", func(scope string, token fence.Token) error {
				return store.Write(h.ctx, scope, "key", "value", token)
			}, tripCounts{4, 4, 4, 3}, tripCounts{5, 5, 5, 3}, tripCounts{10, 6, 6, 3}},
			{"Commit", func(scope string, token fence.Token) error {
				values++
				return commit(scope, fmt.Sprint(values), token)
			}, tripCounts{5, 5, 5, 3}, tripCounts{5, 5, 5, 3}, tripCounts{14, 10, 10, 3}},
			{"repeated Commit", func(scope string, token fence.Token) error {
				return commit(scope, "mon", token)
			}, tripCounts{5, 5, 5, 3}, tripCounts{5, 6, 6, 3}, tripCounts{14, 10, 10, 3}},
		} {
			// The first calls connect, fill pgx's cache of statements and check the ledger's rights.
			for range 2 {
				h.check(c.call(h.scope("warm "+c.name), 1))
			}
			var got tripCounts
			for i, token := range []fence.Token{2, 2, 3, 1} {
				before := trips.Load()
				err := c.call(h.scope(c.name), token)
				got[i] = trips.Load() - before
				if token != 1 || !errors.Is(err, fence.ErrStaleToken) {
					h.check(err)
				}
			}
			want := map[string]tripCounts{"pgx": c.pgx, "postgres": c.pq, "mysql": c.mysql}[h.driver]
			if got != want {
				h.Errorf("%s took %v round trips, want %v", c.name, got, want)
			}
		}
	})
}
