//go:build integration

package sqlstores

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
	"github.com/leasekeeper/lkactor/actors/testutil/sqltest"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

func (h *harness) election(ttl time.Duration) sqlfence.Election {
	return sqlfence.Election{Driver: h.driver, DSN: h.dsn(h.location), Dialect: h.dialect, Name: h.table, TTL: ttl}
}

func (h *harness) await(what string, done func() bool) {
	h.Helper()
	for !done() {
		if h.ctx.Err() != nil {
			h.Fatalf("timed out waiting for %s", what)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// deleteHugeTokens removes what tests of the largest token have left in a shared database, because
// an election refuses to start above that.
func (h *harness) deleteHugeTokens() {
	h.exec(fmt.Sprint("DELETE FROM lkactor_fence WHERE token > ", int64(1)<<60))
}

// A contender calls Lead in the test's process. Its function waits for its context, and then for
// drained.
type contender struct {
	terms   atomic.Int32
	leading atomic.Bool
	token   atomic.Int64 // of the latest term
	stop    context.CancelFunc
	drained chan struct{}
	result  chan error

	mu  sync.Mutex
	log strings.Builder
}

func (c *contender) Write(line []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.log.Write(line)
}

func (c *contender) logged(text string) func() bool {
	return func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return strings.Contains(c.log.String(), text)
	}
}

func (h *harness) contend(e sqlfence.Election, drainsAtOnce bool) *contender {
	h.deleteHugeTokens()
	ctx, stop := context.WithCancel(h.ctx)
	c := &contender{stop: stop, drained: make(chan struct{}), result: make(chan error, 1)}
	if drainsAtOnce {
		close(c.drained)
	}
	config := actors.Config{Logger: slog.New(slog.NewTextHandler(c, nil))}
	system := systemtest.New(h)
	go func() {
		c.result <- actors.Lead(ctx, system, config, e, func(ctx context.Context, locks *client.Client) error {
			_ = locks.WithLock(ctx, "L", func(_ context.Context, l *client.Lease) error { c.token.Store(int64(l.Token())); return nil })
			c.terms.Add(1)
			c.leading.Store(true)
			defer c.leading.Store(false)
			<-ctx.Done()
			<-c.drained
			return nil
		})
	}()
	return c
}

// The leader's TTL is an hour, so its term can end during the test only if it resigns.
func TestLeaderResignsAfterTheDrain(t *testing.T) {
	forEach(t, allBackends, func(h *harness) {
		first := h.contend(h.election(time.Hour), false)
		h.await("a leader", first.leading.Load)
		second, third := h.contend(h.election(time.Second), true), h.contend(h.election(time.Hour), true)
		h.await("the leader's name", third.logged("leader="))
		h.await("the leader's name", second.logged("leader="))
		third.stop()
		h.wantError(<-third.result, context.Canceled)

		first.stop()
		if time.Sleep(1300 * time.Millisecond); second.terms.Load() > 0 {
			h.Error("a standby with a shorter TTL has taken over during the drain")
		}
		close(first.drained)
		h.check(<-first.result)
		h.await("the next leader", second.leading.Load)
		if second.token.Load() <= first.token.Load() {
			h.Errorf("token %d follows %d", second.token.Load(), first.token.Load())
		}
		if gap := second.token.Load() - first.token.Load(); gap > time.Hour.Microseconds()/2 {
			h.Errorf("the tokens have run %d ahead, so a restore could repeat them", gap)
		}
		second.stop()
		<-second.result
	})
}

func TestLeaderOutlastsARestartAndALongDrain(t *testing.T) {
	t.Parallel()
	h, server := withOwnServer(t, postgres, sqltest.Postgres)
	leader := h.contend(h.election(0), false)
	h.await("a leader", leader.leading.Load)
	standby := h.contend(h.election(0), true)
	leader.stop()
	server.Halt(syscall.SIGINT)
	h.await("a failed renewal", leader.logged("cannot renew"))
	h.check(server.Resume())
	time.Sleep(16 * time.Second)
	if standby.terms.Load() > 0 || leader.logged("leadership lost")() {
		t.Error("the leader was deposed")
	}
	close(leader.drained)
	h.check(<-leader.result)
}

func TestLongTransactionInSQLiteDeposesNoLeader(t *testing.T) {
	t.Parallel()
	h := newHarness(t, sqlite)
	leader := h.contend(h.election(5*time.Second), true)
	h.await("a leader", leader.leading.Load)
	h.check(h.guard(1, func(*sql.Tx) error { time.Sleep(6 * time.Second); return nil }))
	leader.stop()
	if err := <-leader.result; err != nil || leader.terms.Load() != 1 {
		t.Errorf("got %v after %d terms", err, leader.terms.Load())
	}
}

func TestFullPgBouncerPoolIsExplained(t *testing.T) {
	t.Parallel()
	h := newHarness(t, postgres)
	bouncer, err := sqltest.PgBouncer(h.location)
	h.check(err)
	defer bouncer.Stop()
	h.backend = bounced
	h = h.connect(bouncer.Addr)
	leader := h.contend(h.election(time.Second), true)
	h.await("a leader", leader.leading.Load)
	var tasks []*sql.Tx
	for range 2 {
		tx, err := h.db.BeginTx(h.ctx, nil)
		h.check(err)
		tasks = append(tasks, tx)
	}
	h.await("the advice", leader.logged("a pool of its own, and set server_login_retry = 1"))
	for _, tx := range tasks {
		h.check(tx.Rollback())
	}
	h.await("another term", func() bool { return leader.terms.Load() > 1 })
}

// A row whose floor has gone back may hide a leader that has not noticed the restore yet.
func TestStandbyWaitsAfterARestore(t *testing.T) {
	forEach(t, []backend{postgres, mariadb}, func(h *harness) {
		h = h.newDatabase()
		leader := h.contend(h.election(time.Hour), true)
		h.await("a leader", leader.leading.Load)
		standby := h.contend(h.election(time.Second), true)
		h.await("the leader's name", standby.logged("leader="))
		h.exec("UPDATE lkactor_leader SET floor = 1, ceiling = 2, ttl = 0")
		time.Sleep(600 * time.Millisecond)
		h.exec("DROP TABLE lkactor_leader")
		if time.Sleep(900 * time.Millisecond); standby.terms.Load() > 0 {
			h.Error("two replicas lead")
		}
	})
}

func TestElectionNamesTheRemedy(t *testing.T) {
	lead := func(h *harness, e sqlfence.Election) error {
		config := actors.Config{Logger: slog.New(slog.DiscardHandler)}
		return actors.Lead(h.ctx, systemtest.New(h), config, e, func(context.Context, *client.Client) error { return nil })
	}
	forEach(t, serverBackends, func(h *harness) {
		h = h.newDatabase()
		const fenceGrant = "SELECT ON lkactor_fence"
		h.wantAdvice(lead(h, h.newRole(h.table+"_a", fenceGrant).election(0)), "call Election.CreateSchema")
		h.check(h.election(0).CreateSchema(h.ctx))
		leader := h.contend(h.election(time.Hour), true)
		h.await("a leader", leader.leading.Load)
		for i, grants := range [][]string{{fenceGrant, "SELECT, INSERT ON lkactor_leader"}, {"ALL ON lkactor_leader"}} {
			h.wantAdvice(lead(h, h.newRole(fmt.Sprint(h.table, "_", i), grants...).election(0)), "and grant this role")
		}
		leader.stop()
		h.check(<-leader.result)
		h.check(lead(h, h.newRole(h.table+"_b", fenceGrant, "SELECT, INSERT, UPDATE ON lkactor_leader").election(0)))

		wrong := h.election(0)
		wrong.DSN = strings.Replace(wrong.DSN, "/"+h.table, "/typo", 1)
		if err := lead(h, wrong); err == nil || errors.Is(err, context.DeadlineExceeded) {
			h.Errorf("a wrong database gives %v", err)
		}
		h.check(h.guard(1<<62, noop))
		h.wantAdvice(lead(h, h.election(0)), "above the highest floor")
		h.exec("DELETE FROM lkactor_fence")
		h.check(lead(h, h.election(0)))
	})
	h := newHarness(t, sqlite)
	h.wantAdvice(lead(h, sqlfence.Election{Driver: h.driver, DSN: ":memory:", Dialect: h.dialect, Name: "a"}), "put a file")
	h.wantError(lead(h, h.election(time.Millisecond)), fence.ErrInvalid)
}

// holdOnce calls run in the first term that e wins, and returns the term's floor.
func holdOnce(t testing.TB, e sqlfence.Election, run func(term context.Context, check func() error)) (floor fence.Token) {
	t.Helper()
	ctx, stop := context.WithTimeout(t.Context(), testTimeout)
	defer stop()
	err := e.Hold(ctx, 0, slog.New(slog.DiscardHandler), func(term context.Context, f fence.Token, check func() error) error {
		defer stop()
		floor = f
		run(term, check)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return floor
}

// Tokens that went only to files or S3 are missing from lkactor_fence, so the row must cover them.
func TestFloorExceedsWhatTheRowHasReserved(t *testing.T) {
	const reserved = 1 << 60
	for _, column := range []string{"ceiling", "ahead"} {
		t.Run(column, func(t *testing.T) {
			h := newHarness(t, postgres).newDatabase()
			idle := func(context.Context, func() error) {}
			holdOnce(t, h.election(time.Hour), idle)
			h.exec(fmt.Sprintf("UPDATE lkactor_leader SET %s = %d", column, reserved))
			if floor := holdOnce(t, h.election(time.Hour), idle); floor <= reserved {
				t.Errorf("got floor %d, want more than %d", floor, reserved)
			}
		})
	}
}

func TestTakeoverYieldsToAConcurrentRenewal(t *testing.T) {
	h := newHarness(t, postgres).newDatabase()
	holdOnce(t, h.election(time.Hour), func(context.Context, func() error) {})
	renewal, err := h.db.BeginTx(h.ctx, nil)
	h.check(err)
	defer renewal.Rollback()
	_, err = renewal.ExecContext(h.ctx, "UPDATE lkactor_leader SET ceiling = ceiling + 1, ttl = $1", time.Hour.Microseconds())
	h.check(err)

	standby := h.contend(h.election(time.Hour), true)
	h.await("a blocked takeover", func() bool {
		return h.query("SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock'") != "0"
	})
	h.check(renewal.Commit())
	h.await("the takeover's outcome", func() bool { return standby.logged("leader=")() || standby.leading.Load() })
	if standby.leading.Load() {
		t.Error("the standby has taken over a row that changed after it was read")
	}
	standby.stop()
	<-standby.result
}

// The test resigns on the leader's behalf. To the database, the leader's next renewal then looks
// like a delayed request that arrives after the resignation.
func TestRenewalDoesNotUndoAResignation(t *testing.T) {
	h := newHarness(t, postgres).newDatabase()
	holdOnce(t, h.election(3*time.Second), func(term context.Context, _ func() error) {
		h.exec("UPDATE lkactor_leader SET ttl = 0")
		undone := func() bool { return h.query("SELECT ttl FROM lkactor_leader") != "0" }
		h.await("a renewal", func() bool { return term.Err() != nil || undone() })
		if undone() {
			t.Error("a renewal has undone the resignation")
		}
	})
}

// The timer is due at the same instant as the check, and either may run first, so the test repeats.
func TestTermEndsWithoutWaitingForItsTimer(t *testing.T) {
	const ttl = 5 * time.Second
	h := newHarness(t, sqlite)
	for range 10 {
		synctest.Test(t, func(t *testing.T) {
			leaderDB, err := sql.Open(h.driver, h.location+"-leader")
			if err != nil {
				t.Fatal(err)
			}
			defer leaderDB.Close()
			holdOnce(t, h.election(ttl), func(_ context.Context, check func() error) {
				if _, err := leaderDB.Exec("DROP TABLE lkactor_leader"); err != nil { // so that renewals fail
					t.Fatal(err)
				}
				time.Sleep(ttl * 4 / 5)
				if check() == nil {
					t.Error("the term has outlasted four fifths of its TTL")
				}
			})
		})
	}
}

// If a connection stops responding, lib/pq does not return even when its context is done.
func TestUnresponsiveConnectionIsReplaced(t *testing.T) {
	t.Parallel()
	h := newHarness(t, postgresPQ)
	l := h.newLink()
	e := h.election(5 * time.Second)
	e.DSN = h.dsn(l.listener.Addr().String())
	leader := h.contend(e, true)
	h.await("a leader", leader.leading.Load)
	standby := h.contend(e, true)
	h.await("the leader's name", standby.logged("leader="))
	l.silent.Store(true)
	h.await("a failed renewal", leader.logged("cannot renew"))
	standby.stop()
	h.wantError(<-standby.result, context.Canceled)
}

func TestElectionReachesTheSecondHost(t *testing.T) {
	t.Parallel()
	h := newHarness(t, postgres)
	dead := h.newLink()
	dead.silent.Store(true)
	e := h.election(2 * time.Second)
	e.DSN = h.dsn(dead.listener.Addr().String()+","+h.location) + "&connect_timeout=1"
	h.await("a leader", h.contend(e, true).leading.Load)
}

// After a restore, the row of a lost term can hide a successor that still leads.
func TestDeposedLeaderDoesNotResign(t *testing.T) {
	t.Parallel()
	h := newHarness(t, postgres).newDatabase()
	leader := h.contend(h.election(5*time.Second), false)
	h.await("a leader", leader.leading.Load)
	h.exec("UPDATE lkactor_leader SET floor = floor + 1")
	h.await("the loss", leader.logged("leadership lost"))
	h.exec("UPDATE lkactor_leader SET floor = floor - 1, ttl = 3600000000")
	close(leader.drained)
	h.await("a standby", leader.logged("standing by"))
	if leader.terms.Load() != 1 || h.query("SELECT ttl FROM lkactor_leader") == "0" {
		t.Error("the replica has resigned from a term that it had lost")
	}
}
