//go:build integration

package sqlstores

import (
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

// scope returns a scope that no other test uses.
func (h *harness) scope(name any) string { return fmt.Sprint(h.table, "/", name) }

func (h *harness) wantTokens(want map[string]fence.Token) {
	h.Helper()
	for scope, token := range want {
		if got, err := h.fence.Accepted(h.ctx, scope); got != token || err != nil {
			h.Errorf("Accepted(%q) = %d, %v; want %d", scope, got, err, token)
		}
	}
}

// add adds amount to the number in a row. It reads and writes in separate statements, so it loses
// updates unless the fence excludes other writers.
func (h *harness) add(tx *sql.Tx, id, amount int) error {
	var balance int
	query := fmt.Sprintf("SELECT body FROM %s WHERE id = '%d'", h.table, id)
	if err := tx.QueryRow(query).Scan(&balance); err != nil {
		return err
	}
	return h.put(fmt.Sprint(id), fmt.Sprint(balance+amount))(tx)
}

func TestTransferKeepsItsTotalAfterRetry(t *testing.T) {
	forEach(t, mainBackends, func(h *harness) {
		h.exec("INSERT INTO " + h.table + " VALUES ('1', '100'), ('2', '100')")
		job := h.connect(h.location)
		job.db.SetMaxOpenConns(1)
		tokens := map[string]fence.Token{h.scope(1): 7, h.scope(2): 3}
		transfer := func(halfway callback) error {
			return job.fence.GuardAll(h.ctx, tokens, func(tx *sql.Tx) error {
				h.check(h.add(tx, 2, 10))
				if err := halfway(tx); err != nil {
					return err
				}
				return h.add(tx, 1, -10)
			})
		}

		failure := errors.New("the callback failed")
		h.wantError(transfer(func(*sql.Tx) error { return failure }), failure)
		if h.server != nil {
			err := transfer(func(tx *sql.Tx) error {
				h.killConnection(tx)
				return nil
			})
			h.wantError(err, sqlfence.ErrConnectionLost)
		}
		h.wantTokens(map[string]fence.Token{h.scope(1): 0, h.scope(2): 0})

		h.check(transfer(noop))
		h.wantRow("1", "90")
		h.wantRow("2", "110")
		h.wantTokens(tokens)
	})
}

func TestF1_GuardAllRecordsNothingIfAnyTokenIsStale(t *testing.T) {
	forEach(t, allBackends, func(h *harness) {
		for position := range 3 {
			scope := func(i int) string { return h.scope(fmt.Sprint(position, "/", i%3)) }
			overtaken, existing, unused := scope(position), scope(position+1), scope(position+2)
			h.check(h.fence.GuardAll(h.ctx, map[string]fence.Token{overtaken: 5, existing: 2}, noop))

			tokens := map[string]fence.Token{overtaken: 4, existing: 8, unused: 9}
			err := h.fence.GuardAll(h.ctx, tokens, func(*sql.Tx) error {
				h.Error("the callback ran")
				return nil
			})
			want := &fence.StaleTokenError{Scope: overtaken, Token: 4, Accepted: 5}
			if got, ok := errors.AsType[*fence.StaleTokenError](err); !ok || *got != *want {
				h.Errorf("GuardAll = %v, want %v", err, want)
			}
			h.wantTokens(map[string]fence.Token{overtaken: 5, existing: 2, unused: 0})
		}
	})
}

// The jobs do not retry, so a deadlock fails the test.
func TestOverlappingTransfersFinishOnASmallPool(t *testing.T) {
	const jobs, accounts, connections = 40, 5, 4
	forEach(t, mainBackends, func(h *harness) {
		h.db.SetMaxOpenConns(connections)
		var want [accounts]int
		for id := range accounts {
			h.exec(fmt.Sprintf("INSERT INTO %s VALUES ('%d', '0')", h.table, id))
		}
		h.check(h.fence.GuardAll(h.ctx, map[string]fence.Token{h.scope(1): 1, h.scope(3): 1}, noop))

		var wg sync.WaitGroup
		for i := range jobs {
			// Each pair of accounts has transfers in both directions.
			from := i % accounts
			to := (from + 1 + i%(accounts-1)) % accounts
			amount := i + 1
			want[from] -= amount
			want[to] += amount
			// Two jobs share each third scope, so rows are created throughout the test.
			tokens := map[string]fence.Token{h.scope(from): 2, h.scope(to): 2, h.scope(accounts + i/2): 2}
			wg.Go(func() {
				err := h.fence.GuardAll(h.ctx, tokens, func(tx *sql.Tx) error {
					if err := h.add(tx, from, -amount); err != nil {
						return err
					}
					return h.add(tx, to, amount)
				})
				h.wantError(err, nil)
			})
		}
		wg.Wait()
		for id, balance := range want {
			h.wantRow(fmt.Sprint(id), fmt.Sprint(balance))
		}
	})
}

// A call that waits for a scope has locked the scopes before it, and none after it.
func TestGuardAllLocksInByteOrder(t *testing.T) {
	forEach(t, serverBackends, func(h *harness) {
		scopes := []string{h.scope(10), h.scope(2), h.scope("B"), h.scope("a"), h.scope("z"), h.scope("é")}
		tokens := map[string]fence.Token{}
		for _, scope := range scopes {
			tokens[scope] = 1
		}
		h.check(h.fence.GuardAll(h.ctx, tokens, noop))
		for i, busy := range scopes {
			waiter := make(chan error, 1)
			h.check(h.fence.Guard(h.ctx, busy, 1, func(*sql.Tx) error {
				go func() { waiter <- h.fence.GuardAll(h.ctx, tokens, noop) }()
				h.awaitWaiter()
				for j, scope := range scopes {
					locked := h.query("SELECT 1 FROM lkactor_fence WHERE scope = '"+scope+"' FOR UPDATE SKIP LOCKED") == ""
					if want := j <= i; locked != want {
						h.Errorf("during the wait for %s, %s is locked: %v, want %v", busy, scope, locked, want)
					}
				}
				return nil
			}))
			h.check(<-waiter)
		}
	})
}

// MySQL writes these tokens in several statements, each with equal and higher ones.
func TestGuardAllWithManyScopes(t *testing.T) {
	forEach(t, mainBackends, func(h *harness) {
		tokens := map[string]fence.Token{}
		for i := range 120 {
			tokens[h.scope(i)] = fence.Token(1<<62 - i - 1)
		}
		h.check(h.fence.GuardAll(h.ctx, tokens, noop))
		for i := range 40 {
			tokens[h.scope(3*i)]++
		}
		h.check(h.fence.GuardAll(h.ctx, tokens, noop))
		h.wantTokens(tokens)
	})
}
