//go:build unix

package run

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// refusingSession returns a client whose calls of GetSession for one ID are rejected.
func (h *harness) refusingSession(id string, reason pb.Reason) *client.Client {
	return h.connect(func(ctx context.Context, req *pb.Request) (*pb.Response, error) {
		if req.GetGetSession().GetSessionId() == id {
			return pb.Errorf(reason, "injected").Response(), nil
		}
		return h.engine.RoundTrip(ctx, req)
	})
}

// The lock a is busy for a minute, so a conflict that is noticed late takes time.
func TestConflictWithAParentIsNoticedBeforeAnyWait(t *testing.T) {
	const (
		reentrant = "Locks are not reentrant.* unless the parent handed it to a scheduler"
		pool      = "Give the nested command a pool of its own, or start it after the parent has released its slot"
		upgrade   = "cannot be upgraded. Give the parent --lock z"
	)
	for _, test := range []struct{ parent, child, advice string }{
		{"--lock z", "--lock z", reentrant},
		{"--lock y --lock z", "--lock a --lock z", reentrant},
		{"--lock z", "--shared-lock a --shared-lock z", reentrant},
		{"--shared-lock y --lock z", "--lock a --shared-lock y --semaphore z=2", reentrant},
		{"--semaphore z=1", "--semaphore z=1", pool},
		{"--semaphore z=1", "--lock a --semaphore z=1", pool},
		{"--shared-lock z", "--lock z", upgrade},
		{"--shared-lock z", "--lock z --wait 0s", upgrade},
		{"--shared-lock z", "--lock a --lock z", upgrade},
		{"--semaphore z=2", "--shared-lock a --lock z", upgrade},
		{"--shared-lock z", "--shared-lock a --shared-lock z", ""},
		{"--shared-lock z", "--lock a --shared-lock z", ""},
		{"--semaphore z=2", "--semaphore a=2 --semaphore z=2", ""},
		{"--lock z", "--lock a --lock b", ""},
	} {
		t.Run(test.parent+", then "+test.child, func(t *testing.T) {
			inBubble(t, func(t *testing.T, h *harness) {
				h.hold("a", time.Minute)
				t.Setenv(pb.SessionsVariable, "ended foreign "+h.mustAcquire(test.parent).group.Session().ID())
				_, err := h.acquire(h.refusingSession("foreign", pb.Reason_REASON_PERMISSION_DENIED), test.child)
				if test.advice == "" {
					check(t, err)
					return
				}
				wantExit(t, err, cli.ExitUsage, `^"z" is held by a parent.*\n.*`+test.advice)
				wantEqual(t, "time", h.elapsed(), 0)
			})
		})
	}
}

func TestOnlyParentsThatHaveEndedAreForgotten(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		open := h.hold("a", forever).ID()
		t.Setenv(pb.SessionsVariable, "run ended foreign "+open)
		t.Setenv("LKACTOR_LEASES", `[{"lock":"a","token":"1","session":"`+open+`"}, {"lock":"b","token":"1"},
			{"lock":"c","token":"1","session":"ended"}, {"lock":"d","token":"1","session":"foreign"}]`)
		f := h.flags("--lock L")
		p, err := f.findParents(t.Context(), h.refusingSession("foreign", pb.Reason_REASON_PERMISSION_DENIED))
		check(t, err)
		var locks []string
		for _, l := range p.leases {
			locks = append(locks, l.Lock)
		}
		wantEqual(t, "locks", fmt.Sprint(locks), "[a b d]")
		wantEqual(t, "sessions", fmt.Sprint(p.sessions), "[run foreign "+open+"]")

		overloaded := h.refusingSession("foreign", pb.Reason_REASON_LIMIT_EXCEEDED)
		_, err = f.findParents(t.Context(), overloaded)
		wantExit(t, err, cli.ExitUnavailable, "injected")
		_, err = h.acquire(overloaded, "--lock a --lock M")
		wantExit(t, err, cli.ExitUnavailable, "injected")

		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		_, err = f.findParents(ctx, h.dropping(func(*pb.Request) bool { return true }))
		wantExit(t, err, cli.ExitUnavailable, "unavailable")
		wantEqual(t, "time", h.elapsed(), f.conn.Timeout)
	})
}

func TestJobEnvironmentListsItsParents(t *testing.T) {
	inBubble(t, func(t *testing.T, h *harness) {
		setEnv(t, "TOKEN=7 SESSION=outer SESSION_NOTE=kept")
		held := h.mustAcquire("--lock b")
		p := parents{sessions: []string{"outer"}, leases: []Lease{{Lock: "a", Token: 7}, {Lock: "b", Token: 8}}}
		env, err := jobEnvironment(p, held)
		check(t, err)
		env = slices.DeleteFunc(env, func(entry string) bool {
			return !regexp.MustCompile(`^LKACTOR_(TOKEN=|SCOPE=|SLOT=|LEASES=|SESSION)`).MatchString(entry)
		})
		slices.Sort(env)
		wantEqual(t, "environment", strings.Join(env, "\n"),
			`LKACTOR_LEASES=[{"lock":"a","token":"7"},{"lock":"b","token":"1"}]
LKACTOR_SESSIONS=outer `+held.group.Session().ID()+`
LKACTOR_SESSION_NOTE=kept`)
	})
}

func TestUnreadableFilesOfParentsStayInTheList(t *testing.T) {
	entries := []Lease{{File: "/missing/1"}, {File: "/missing/2"}}
	list, err := parents{entries: entries, leases: expand(entries)}.listWith("own", []Lease{{Lock: "a", Token: 7}})
	check(t, err)
	wantEqual(t, "list", list.value, `[{"file":"/missing/1"},{"file":"/missing/2"},{"lock":"a","token":"7"}]`)
}

func TestJobLease(t *testing.T) {
	const one = `LEASES=[{"lock":"a","token":"7","slot":0}] `
	const two = `LEASES=[{"lock":"a","token":"7"},{"lock":"b","token":"8"}] `
	for _, test := range []struct{ env, lock, want, problem string }{
		{env: "SCOPE=a#1 TOKEN=7", want: "a#1 7"},
		{env: one, want: "a#0 7"},
		{env: one + "SCOPE=a#0 TOKEN=7", lock: "a", want: "a#0 7"},
		{env: two, lock: "b", want: "b 8"},
		{env: `LEASES=[{"lock":"a","token":"8"},{"lock":"a","token":"7"}]`, want: "a 8"},
		{env: `LEASES=[{"file":"/missing"},{"lock":"a","token":"7"}]`, problem: "cannot read"},
		{env: two, problem: "several locks"},
		{env: one, lock: "b", problem: "not among"},
		{env: "SCOPE=a TOKEN=7", lock: "b", problem: "not among"},
		{env: one + "SCOPE=a", problem: "contradicts"},
		{env: one + "TOKEN=8", problem: "contradicts"},
		{env: "TOKEN=7", problem: "needs a lease"},
		{env: "SCOPE=a TOKEN=x", problem: "needs a lease"},
		{env: "LEASES=[] SCOPE=a TOKEN=7", problem: "invalid"},
		{env: `LEASES=[{"lock":"a","token":7}]`, problem: "invalid"},
	} {
		t.Run(test.env, func(t *testing.T) {
			setEnv(t, test.env)
			l, err := JobLease(test.lock)
			if test.problem != "" {
				wantExit(t, err, cli.ExitUsage, test.problem)
				return
			}
			check(t, err)
			wantEqual(t, "lease", fmt.Sprint(l.Scope(), " ", l.Token), test.want)
		})
	}
}
