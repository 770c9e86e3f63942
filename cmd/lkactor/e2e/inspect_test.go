//go:build linux && integration

package e2e

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// openSession opens a session on the given host that holds the given locks.
func openSession(t *testing.T, c *client.Client, name, host string, locks ...string) *client.Session {
	metadata := client.Metadata(map[string]string{"host": host, "pid": ""})
	s, err := c.NewSession(t.Context(), name, client.SessionTTL(time.Hour), metadata)
	check(t, err)
	for _, lock := range slices.Sorted(slices.Values(locks)) {
		_, err = s.Acquire(t.Context(), lock)
		check(t, err)
	}
	return s
}

// enqueue returns once s is queued for lock.
func enqueue(t *testing.T, s *client.Session, lock string, opts ...client.Option) {
	queued, signal := context.WithCancel(t.Context())
	onWait := client.OnWait(func(string, time.Duration, *pb.AcquireResponse) { signal() })
	go func() {
		defer signal()
		_, _ = s.Acquire(t.Context(), lock, append(opts, onWait)...)
	}()
	<-queued.Done()
}

func TestTables(t *testing.T) {
	sh, address := newServer(t)
	sh.run("lkactor locks; lkactor sessions; lkactor why", 0,
		"^No locks found.\nNo sessions found.\nNo session is waiting.\n$")
	sh.run("lkactor locks --json; lkactor sessions --json; lkactor why --json", 0, "^$")

	c := dial(t, client.Config{Endpoints: []string{address}})
	etl := openSession(t, c, "etl", "w1", "exports/daily")
	_, err := etl.Acquire(t.Context(), "gpus", client.Limit(1))
	check(t, err)
	hostile := openSession(t, c, "a\tb\x1b[2J\n", "")
	enqueue(t, hostile, "gpus", client.Limit(1))
	sh.run("lkactor locks", 0, `^`+
		`LOCK           STATE    MODE       SESSION          HOST  TOKEN  FOR +EXPIRES IN\n`+
		`exports/daily  held     exclusive  etl              w1    1      \w+s +(1h0m|59m\d+s)\n`+
		`gpus           held     slot-0     etl              w1    1      \w+s +\w+\n`+
		`gpus           waiting  limit-1    "a\\tb\\x1b\[2J\\n"  -     -      \w+s +-\n$`)
	sh.run("lkactor locks --contended", 0, `^LOCK.*\n(gpus.*\n){2}$`)
	sh.run("lkactor locks exp --json", 0, `^\{"name":"exports/daily","holders":\[\{.*"waiterCount":0.*\}\n$`)
	sh.run("lkactor sessions", 0, `^SESSION +HOST +USER +LEASES +WAITING FOR +EXPIRES IN +ID +METADATA\n`+
		`"a\S+ +- +- +0 +gpus .*\netl +w1 +- +2 +- .*\n$`)
	sh.run("lkactor sessions e --json", 0, `^\{"info":\{.*"name":"etl".*"leaseCount":2,"waitingFor":"",.*\}\n$`)
	sh.run("lkactor locks --contains dai --host w1", 0, `^LOCK.*\nexports/daily.*\n$`)
	sh.run("lkactor locks --host w2; lkactor sessions --state idle", 0, "^No locks found.\nNo sessions found.\n$")
	for _, filter := range []string{"--contains tl", "--host w1", "--state holding"} {
		sh.run("lkactor sessions "+filter, 0, `^SESSION.*\netl .*\n$`)
	}
	sh.run("lkactor sessions --state stuck", 64, "--state must be")
	sh.run("lkactor revoke gpus --json", 0, `^\{"lease":\{.*"revoked":true.*"lock":"gpus".*"token":"1"\}\n$`)
	sh.run("lkactor locks gpus", 0, `\ngpus +revoked `)
	sh.run("lkactor revoke --session etl --json", 0, `^\{"leases":\[\{"lock":"exports/daily".*\}\n$`)
}

func TestWhyFindsTheRootBlockerAmongManyLocks(t *testing.T) {
	sh, address := newServer(t)
	c := dial(t, client.Config{Endpoints: []string{address}})
	var busy sync.WaitGroup
	for i := range 200 {
		var locks []string
		for j := range 10 {
			locks = append(locks, fmt.Sprintf("busy/%d/%d", i, j))
		}
		busy.Go(func() { openSession(t, c, "busy", "elsewhere", locks...) })
	}
	busy.Wait()
	openSession(t, c, "culprit", "host-17", "step/0")
	for i := 1; i <= 8; i++ {
		link := openSession(t, c, fmt.Sprint("link-", i), "elsewhere", fmt.Sprint("step/", i))
		enqueue(t, link, fmt.Sprint("step/", i-1))
	}
	for range 9 { // more waiters than the chain, but none has waited as long
		enqueue(t, openSession(t, c, "short", "elsewhere"), "busy/0/0")
	}
	for range 3 {
		train := openSession(t, c, "train", "elsewhere")
		_, err := train.Acquire(t.Context(), "gpus", client.Limit(3))
		check(t, err)
	}
	enqueue(t, openSession(t, c, "train", "elsewhere"), "gpus", client.Limit(3))

	sh.run("lkactor why", 0,
		`^BLOCKED +SESSION +HOST +LOCK .*\n8 +culprit +host-17 +step/0 .*\n9 +busy .*\n1 +train \+2 .*\n$`)
	sh.run("lkactor why --json", 0, `^\{"blocked":8,"holderCount":1,"lock":"step/0",`+
		`"longestWait":"[\d.]+s".*"host":"host-17".*\n.*\n.*\n$`)
	sh.run("lkactor why link-8", 0, `^blocked by culprit@host-17, which holds step/0 `)
	sh.run("lkactor why step/0", 0, `^blocked by culprit@host-17, which holds step/0 `)
	const behind = `:\n(  link-\d@elsewhere has waited .*\n){%d}` +
		`  link-8@elsewhere .* for step/7, held by link-7@elsewhere\n$`
	sh.run("lkactor why culprit", 0, fmt.Sprintf(`\n  link-1@.*\n\nalso waiting behind culprit`+behind, 6))
	sh.run("lkactor why step/0", 0, fmt.Sprintf(`\nalso waiting behind step/0`+behind, 6))
	sh.run("lkactor why link-5", 0, fmt.Sprintf(`\nalso waiting behind link-5`+behind, 2))
	sh.run("lkactor why culprit --json", 0, `"locks":\{"step/0":.*"step/7":`)
	sh.run("lkactor why link-8 --json", 0, `^\{"blocker":\{"lock":"step/0".*"locks":\{"step/0":.*"step/7":.*\n$`)
}

func TestCycleThroughASemaphore(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	_, address := sh.serve("")
	c := dial(t, client.Config{Endpoints: []string{address}})
	writer := openSession(t, c, "writer", "h", "table")
	loader := openSession(t, c, "loader", "h")
	running := openSession(t, c, "running", "h")
	for _, s := range []*client.Session{loader, running} {
		_, err := s.Acquire(t.Context(), "pool", client.Limit(2))
		check(t, err)
	}
	enqueue(t, writer, "pool", client.Limit(2))
	enqueue(t, loader, "table")

	const circular = "is itself waiting behind this queue, so the queue depends on the other holders\n"
	for _, name := range []string{"writer", "loader", "pool", "table"} {
		sh.run("lkactor why "+name, 0, `(?s)^blocked by running@h, which holds pool .*loader@h `+circular)
	}
	sh.run("lkactor why", 0, `^BLOCKED .*\n2 +running.* pool .*\n$`)
	sh.await("lkactor explain --at 0s", `pool:\n  held by "loader".*\n    it `+circular+`  held by "running".*\n  1\. `)

	// Once the running holder joins the cycle, it is a deadlock.
	_, err := running.Acquire(t.Context(), "table")
	const stuck = ` \(2 of its holders are deadlocked\)`
	if !regexp.MustCompile(`"writer" waits for "running" on "pool"` + stuck).MatchString(fmt.Sprint(err)) {
		t.Errorf("got error %v, want a deadlock that mentions the other holder", err)
	}
	sh.await("lkactor explain", `"writer" waits for "pool", held by "running"`+stuck)
	sh.start("lkactor watch --after 1").await(`writer@h waits for running@h on pool` + stuck)
}

func TestWhyFindsJobThatRefusesOthers(t *testing.T) {
	sh, _ := newServer(t)
	job := sh.holder("--lock nightly --name nightly --min-hold 1h")
	for range 2 {
		sh.run("lkactor run --lock nightly --wait 0s -- true", 75, "")
	}
	sh.run("lkactor why", 0, `refused jobs:\nREFUSED.*\n2 +nightly +\S+ +nightly +\S+ ago `)
	sh.run("lkactor why --json", 0, `^\{"lock": ?"nightly".*"refusals": ?"2".*\n$`)
	const once = `^(.* is .*\n)+nightly@\S+ has refused 2 requests for nightly, most recently .*\n$`
	for _, flags := range []string{"", "--lock", "--session"} {
		sh.run("lkactor why nightly "+flags, 0, once)
	}
	sh.run("lkactor why nightly --json", 0, `"refusingLeases":\[\{"lock"`)

	job.finish(0, "")
	sh.run("lkactor run --lock nightly --wait 0s -- true", 75, "minimum hold")
	sh.run("lkactor why", 0, "^No session is waiting.\n$")
}

func TestWhyFollowsLongChainsAndQueues(t *testing.T) {
	sh, address := newServer(t)
	c := dial(t, client.Config{Endpoints: []string{address}})
	openSession(t, c, "culprit", "h", "step/0")
	var early sync.WaitGroup
	for range 1000 { // GetLock lists at most 1,000 waiters, so it omits link-1
		early.Go(func() { enqueue(t, openSession(t, c, "early", "h"), "step/0") })
	}
	early.Wait()
	for i := 1; i <= 120; i++ {
		link := openSession(t, c, fmt.Sprint("link-", i), "h", fmt.Sprint("step/", i))
		enqueue(t, link, fmt.Sprint("step/", i-1))
	}
	sh.run("lkactor why link-120", 0, `^blocked by culprit@h, which holds step/0 `)
	sh.run("lkactor why step/119", 0, `^blocked by culprit@h, which holds step/0 `)
	sh.run("lkactor why", 0, `^BLOCKED.*\n\d+ +culprit .*\n$`)
}

func TestWhyListsMinimumHoldAsRootBlocker(t *testing.T) {
	sh, address := newServer(t)
	c := dial(t, client.Config{Endpoints: []string{address}})
	openSession(t, c, "culprit", "h", "chain/0")
	cron := openSession(t, c, "cron", "h")
	hold, err := cron.Acquire(t.Context(), "hold/0", client.MinHold(time.Hour))
	check(t, err)
	check(t, hold.Release(t.Context()))
	for n, prefix := range []string{"chain/", "hold/"} {
		for i := range 3 - n {
			link := openSession(t, c, "link", "h", fmt.Sprint(prefix, i+1))
			enqueue(t, link, fmt.Sprint(prefix, i))
		}
	}
	enqueue(t, cron, "chain/3") // does not join the two chains

	sh.run("lkactor why --json", 0, `^\{"blocked":4,.*"lock":"chain/0".*"minHold":false.*"name":"culprit".*\n`+
		`\{"blocked":2,.*"lock":"hold/0".*"minHold":true.*"name":"cron".*\n$`)
}

func TestWatch(t *testing.T) {
	sh, address := newServer(t)
	watch := sh.start("lkactor watch db/")
	watch.await("Watching")
	c := dial(t, client.Config{Endpoints: []string{address}})
	older := openSession(t, c, "older", "w1", "db/a", "other")
	younger := openSession(t, c, "younger", "w2", "db/b")
	enqueue(t, older, "db/b")
	enqueue(t, younger, "db/a")
	watch.await(`\n\d\d:\d\d:\d\d\.\d{3}  granted +lock=db/a session=older@w1 token=1\n`)
	watch.await(`deadlock +lock=db/a session=younger@w2\n    younger@w2 waits for older@w1 on db/a\n`)
	watch.signal(syscall.SIGINT)
	watch.exits(130, "")
	if strings.Contains(watch.out.String(), "other") {
		t.Errorf("got an event outside the prefix:\n%s", &watch.out)
	}

	resumed := sh.start("lkactor watch --json --after 0 --session " + younger.ID())
	resumed.await(`^Watching.*\n\{"revision":"4","type":"EVENT_TYPE_SESSION_OPENED"`)
	sh.run("lkactor watch --after 1000", 1, "start again without --after")
}
