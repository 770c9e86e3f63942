package check

import (
	"compress/gzip"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
)

// trial is a log with the flags that describe it and the findings that are right for it: the fault, and the
// lines that show it without context. A question mark stands for one that is only possible.
type trial struct {
	name string
	maps []string // or preset=NAME, zone=NAME, layout=LAYOUT, fifo
	log  string
	want []string
}

// report makes the check of the log.
func (x *trial) report(t *testing.T) *Report {
	t.Helper()
	var own, preset []string
	var zone *time.Location
	layout, fifo := "", false
	for _, text := range x.maps {
		switch name, value, _ := strings.Cut(text, "="); name {
		case "preset":
			preset = Presets[value]
		case "zone":
			zone, _ = time.LoadLocation(value)
		case "layout":
			layout = value
		case "fifo":
			fifo = true
		default:
			own = append(own, text)
		}
	}
	m, err := NewMapping(own, preset)
	if err != nil {
		t.Fatal(err)
	}
	return &Report{Reader: NewReader(strings.NewReader(x.log), m, layout, zone), Checker: Checker{Skew: time.Second, Fifo: fifo}}
}

func (x *trial) check(t *testing.T) *Report {
	t.Helper()
	l := x.report(t)
	if err := l.Read(t.Context()); err != nil {
		t.Fatal(err)
	}
	return l
}

// brief names a finding as trials do.
func brief(f *Finding) string {
	var lines []string
	for _, e := range f.Lines {
		lines = append(lines, fmt.Sprint(e.Line))
	}
	text := words[f.Fault].title + ": " + strings.Join(lines, " ")
	if f.Possible {
		text += "?"
	}
	return text
}

func (x *trial) run(t *testing.T) {
	t.Run(x.name, func(t *testing.T) {
		l := x.check(t)
		var got []string
		for _, f := range l.Findings() {
			got = append(got, brief(f))
		}
		if !slices.Equal(got, x.want) {
			var all strings.Builder
			l.Write(&all, false)
			t.Errorf("found %q, want %q:\n%s", got, x.want, all.String())
		}
	})
}

// The logs in testdata, each in another format that people have, with the mappings that describe them.
func TestSampleLogs(t *testing.T) {
	for _, x := range []trial{
		{"01-json-two-holders", []string{`lock=data.key`, `owner=data.owner`, `ttl=data.ttl_in_seconds`, `granted=message~acquired-lock$`, `renewed=message~extended-lock$`, `released=message~released-lock$`}, "",
			[]string{twoHolders + "19 20"}},
		{"02-logfmt-token-reused", []string{`lock=lease`, `owner=holder`, `token=fence`, `granted=msg~granted`, `renewed=msg~renewed`, `released=msg~released`}, "",
			[]string{reused + "22 24 26 30"}},
		{"04-springboot-early-handover", []string{`owner=~^\[pod/([^/]+)`, `clock=owner`, `lock=~'([^']+)'`, `expires=~ (\S+Z)$`, `granted=~: Locked`, `released=~Task finished`, `refused=~Not executing`}, "",
			[]string{early + "29?"}},
		{"06-sidekiq-stranger-release", []string{`owner=~(\d+ TID-\w+)`, `lock=~lock (\S+)$`, `ttl==10s`, `granted=~Got lock`, `released=~Released lock`}, "",
			[]string{stranger + "30 31"}},
		{"09-redis-monitor-none", []string{`lock=~"(lock:[^"]+)"`, `owner=~"SET" "[^"]+" "([^"]+)"`, `ttl_ms=~"PX" "(\d+)"`, `tried=~"SET" .* "NX"`, `released=~lua\] "del"`}, "", nil},
		{"12-jul-two-lines-none", []string{`member=~\[([\d.]+)\]`, `thread=~thread (\d+)`, `owner=member+thread`, `clock=member`, `lock=~lock (\w+)`, `granted=~Acquired`, `released=~Released`, `refused=~Could not acquire`}, "", nil},
	} {
		text, err := os.ReadFile("testdata/" + x.name + ".log")
		if err != nil {
			t.Fatal(err)
		}
		x.log = string(text)
		x.run(t)
		if len(x.want) > 0 && x.maps[0] != `lock=data.key` && x.maps[0] != `lock=lease` {
			continue
		}
		x.name, x.maps = x.name+" without flags", nil
		if !strings.Contains(x.name, "redis") { // has no words to go by
			x.run(t)
		}
	}
}

var (
	twoHolders = words[TwoHolders].title + ": "
	reused     = words[TokenReuse].title + ": "
	oldWrite   = words[OldWrite].title + ": "
	early      = words[EarlyGrant].title + ": "
	outlived   = words[Outlived].title + ": "
	stranger   = words[Stranger].title + ": "
	overtaken  = words[Overtaken].title + ": "
	ahead      = words[ClockAhead].title + ": "
)

var trials = []trial{
	{"CSV with a header", nil, `time,event,lock,owner,token,ttl
2026-11-03T02:00:00Z,acquired,ledger,a,7,30
2026-11-03T02:00:05Z,refused,ledger,b,,
2026-11-03T02:00:20Z,renewed,ledger,a,7,30
2026-11-03T02:00:40Z,released,ledger,a,7,
2026-11-03T02:00:41Z,acquired,ledger,b,8,30
`, nil},
	{"CSV with semicolons, tokens begin again after a quiet night", nil, `Timestamp;Action;Resource;Client;Fencing Token;TTL ms
2026-11-03 18:00:00.000;granted;ledger;a;1;30000
2026-11-03 18:00:10.000;released;ledger;a;1;
2026-11-03 18:00:11.000;granted;ledger;b;2;30000
2026-11-03 18:00:12.000;released;ledger;b;2;
2026-11-04 06:00:00.000;granted;ledger;c;1;30000
`, []string{reused + "6"}},
	{"CSV without a header", []string{"lock=3", "owner=4", "granted=2~^lock$", "released=2~^unlock$", "ttl==10s"}, `2026-11-03T02:00:00Z,lock,ledger,a
2026-11-03T02:00:05Z,lock,ledger,b
2026-11-03T02:00:06Z,unlock,ledger,a
2026-11-03T02:00:07Z,unlock,ledger,b
`, []string{twoHolders + "2 3"}},
	{"leader election in Kubernetes", []string{"preset=kubernetes"}, `[pod/ctl-a/manager] I1103 02:00:00.123456       1 leaderelection.go:250] attempting to acquire leader lease prod/ctl...
[pod/ctl-a/manager] I1103 02:00:00.223456       1 leaderelection.go:260] successfully acquired lease prod/ctl
[pod/ctl-b/manager] I1103 02:00:03.123456       1 leaderelection.go:250] attempting to acquire leader lease prod/ctl...
[pod/ctl-a/manager] E1103 02:31:00.000000       1 leaderelection.go:332] error retrieving resource lock prod/ctl: context deadline exceeded
[pod/ctl-a/manager] I1103 02:31:10.000000       1 leaderelection.go:285] failed to renew lease prod/ctl: timed out waiting for the condition
[pod/ctl-b/manager] I1103 02:31:16.000000       1 leaderelection.go:260] successfully acquired lease prod/ctl
`, nil},
	{"two leaders in Kubernetes", []string{"preset=kubernetes"}, `ctl-a manager I1103 02:00:00.223456       1 leaderelection.go:260] successfully acquired lease prod/ctl
ctl-a manager I1103 02:00:02.223456       1 leaderelection.go:281] successfully renewed lease prod/ctl
ctl-a manager I1103 02:00:04.223456       1 leaderelection.go:281] successfully renewed lease prod/ctl
ctl-b manager I1103 02:00:05.000000       1 leaderelection.go:260] successfully acquired lease prod/ctl
ctl-a manager I1103 02:00:06.223456       1 leaderelection.go:281] successfully renewed lease prod/ctl
ctl-b manager I1103 02:00:07.000000       1 leaderelection.go:281] successfully renewed lease prod/ctl
ctl-a manager I1103 02:00:08.223456       1 leaderelection.go:281] successfully renewed lease prod/ctl
`, []string{twoHolders + "4 5"}},
	{"Consul's agent", []string{"preset=consul"}, `2026-11-03T02:00:00.000+0100 [DEBUG] agent.http: Request finished: method=PUT url=/v1/kv/service/leader?acquire=aaaa-1 from=10.0.0.1:4000 latency=1.3ms
2026-11-03T02:00:01.000+0100 [DEBUG] agent.http: Request finished: method=PUT url=/v1/kv/service/leader?acquire=bbbb-2 from=10.0.0.2:4000 latency=1.3ms
2026-11-03T02:00:05.000+0100 [DEBUG] agent.http: Request finished: method=PUT url=/v1/session/renew/aaaa-1 from=10.0.0.1:4000 latency=1.3ms
2026-11-03T02:00:09.000+0100 [DEBUG] agent.http: Request finished: method=PUT url=/v1/kv/service/leader?release=aaaa-1 from=10.0.0.1:4000 latency=1.3ms
2026-11-03T02:00:10.000+0100 [DEBUG] agent.http: Request finished: method=PUT url=/v1/kv/service/leader?acquire=bbbb-2 from=10.0.0.2:4000 latency=1.3ms
2026-11-03T02:05:10.000+0100 [DEBUG] agent.http: Request finished: method=PUT url=/v1/kv/service/leader?acquire=aaaa-3 from=10.0.0.1:4000 latency=1.3ms
2026-11-03T02:05:20.000+0100 [DEBUG] agent.http: Request finished: method=PUT url=/v1/kv/service/leader?release=aaaa-3 from=10.0.0.1:4000 latency=1.3ms
`, nil},
	{"Redisson, seen by redis-cli MONITOR", []string{"preset=redisson"}, `1793671200.000000 [0 10.0.0.1:6000] "EVAL" "if ((redis.call('exists', KEYS[1]) == 0) ..." "1" "lock:a" "30000" "u1:41"
1793671200.000010 [0 lua] "exists" "lock:a"
1793671200.000020 [0 lua] "hincrby" "lock:a" "u1:41" "1"
1793671200.000030 [0 lua] "pexpire" "lock:a" "30000"
1793671205.000000 [0 10.0.0.2:6000] "EVAL" "if ((redis.call('exists', KEYS[1]) == 0) ..." "1" "lock:a" "30000" "u2:7"
1793671205.000010 [0 lua] "exists" "lock:a"
1793671205.000020 [0 lua] "hexists" "lock:a" "u2:7"
1793671205.000030 [0 lua] "pttl" "lock:a"
1793671210.000000 [0 lua] "pexpire" "lock:a" "30000"
1793671212.000020 [0 lua] "hincrby" "lock:a" "u1:41" "-1"
1793671212.000030 [0 lua] "del" "lock:a"
1793671212.100020 [0 lua] "hincrby" "lock:a" "u2:7" "1"
1793671212.100030 [0 lua] "pexpire" "lock:a" "30000"
`, nil},
	{"an old holder writes, JSON with seconds since 1970", []string{"token=revision", "write=msg~^put ok"}, `{"level":"info","ts":1793671200.123,"msg":"lock acquired","name":"/jobs/report","session":"694d","revision":1201}
{"level":"info","ts":1793671201.123,"msg":"put ok","name":"/jobs/report","session":"694d","revision":1201}
{"level":"info","ts":1793671230.5,"msg":"lock acquired","name":"/jobs/report","session":"694e","revision":1240}
{"level":"info","ts":1793671231.5,"msg":"put ok","name":"/jobs/report","session":"694e","revision":1240}
{"level":"info","ts":1793671232.5,"msg":"put ok","name":"/jobs/report","session":"694d","revision":1201}
{"level":"info","ts":1793671233.5,"msg":"put ok","name":"/jobs/report","session":"694d","revision":1201}
`, []string{oldWrite + "5 6"}},
	{"PostgreSQL's advisory locks", []string{`lock=~advisory lock (\[[\d,]+\])`, `owner=~process (\d+)`, `granted=~ acquired `, `queued=~still waiting`}, `2026-11-03 02:00:01.001 UTC [4711] LOG:  process 4711 still waiting for ExclusiveLock on advisory lock [16384,0,42,1] after 1000.123 ms
2026-11-03 02:00:01.001 UTC [4711] DETAIL:  Process holding the lock: 4710. Wait queue: 4711.
2026-11-03 02:00:01.001 UTC [4711] STATEMENT:  SELECT pg_advisory_lock(42);
2026-11-03 02:00:07.300 UTC [4711] LOG:  process 4711 acquired ExclusiveLock on advisory lock [16384,0,42,1] after 7300.000 ms
2026-11-03 02:01:01.001 UTC [4712] LOG:  process 4712 still waiting for ExclusiveLock on advisory lock [16384,0,42,1] after 1000.123 ms
2026-11-03 02:02:01.001 UTC [4712] LOG:  process 4712 acquired ExclusiveLock on advisory lock [16384,0,42,1] after 61000.123 ms
`, nil},
	{"Java with a comma before the milliseconds, a lease cut short by a second", []string{`owner=~- (\S+) `}, `2026-11-03 02:00:00,018 INFO  [exec-1] c.e.LockService - w1 acquired lock 'ledger' ttl=30
2026-11-03 02:00:07,018 INFO  [exec-1] c.e.LockService - w1 released lock 'ledger'
2026-11-03 02:00:10,018 INFO  [exec-1] c.e.LockService - w1 acquired lock 'ledger' ttl=30
2026-11-03 02:00:39,018 INFO  [exec-4] c.e.LockService - w2 acquired lock 'ledger' ttl=30
2026-11-03 02:00:45,018 INFO  [exec-4] c.e.LockService - w2 released lock 'ledger'
`, []string{early + "4?"}},
	{"syslog at the turn of the year", nil, `Dec 31 23:59:30 db1 lockd[812]: granted lock=ledger owner=a ttl=20s
Dec 31 23:59:45 db1 lockd[812]: renewed lock=ledger owner=a ttl=20s
Jan  1 00:00:00 db1 lockd[812]: renewed lock=ledger owner=a ttl=20s
Jan  1 00:00:10 db1 lockd[812]: released lock=ledger owner=a
Jan  1 00:00:10 db1 lockd[812]: granted lock=ledger owner=b ttl=20s
`, nil},
	{"times without a date, over midnight", nil, `23:59:50.100 granted lock=ledger owner=a ttl=20s
00:00:05.100 renewed lock=ledger owner=a ttl=20s
00:00:12.000 granted lock=ledger owner=b ttl=20s
00:00:15.100 renewed lock=ledger owner=a ttl=20s
`, []string{twoHolders + "3 4"}},
	{"two lines for each entry, the second with another time", []string{`lock=~'(\w+)'`, `owner=~thread (\w+)`, `expires=~until (.*)$`, `granted=~Locked`, `released=~Unlocked`}, `2026-11-03 02:00:00 INFO Locks thread t1
  Locked 'ledger' until 2026-11-03 02:05:00
2026-11-03 02:01:00 INFO Locks thread t1
  Unlocked 'ledger'
2026-11-03 02:02:00 INFO Locks thread t1
  Locked 'ledger' until 2026-11-03 02:07:00
2026-11-03 02:03:00 INFO Locks thread t2
  Locked 'ledger' until 2026-11-03 02:08:00
2026-11-03 02:04:00 INFO Locks thread t2
  Unlocked 'ledger'
`, []string{early + "7?"}},
	{"clocks go back, zone given", []string{"zone=Europe/Berlin"}, autumn, nil},
	{"clocks go back, zone not given", nil, autumn, nil},
	{"clocks go forward, zone given", []string{"zone=Europe/Berlin"}, spring, nil},
	{"clocks go forward, zone not given", nil, spring, nil},
	{"the beginning is missing", nil, `2026-11-03T02:00:05Z renewed lock=ledger owner=a ttl=30s token=5
2026-11-03T02:00:06Z released lock=mail owner=c token=9
2026-11-03T02:00:07Z refused lock=ledger owner=b
2026-11-03T02:00:08Z granted lock=mail owner=b token=10 ttl=30s
2026-11-03T02:00:09Z released lock=ledger owner=a token=5
2026-11-03T02:00:09Z granted lock=ledger owner=c token=6 ttl=30s
`, nil},
	{"two hosts whose clocks differ by almost a second", nil, `{"time":"2026-11-03T02:00:00.000Z","host":"h1","msg":"lock acquired","lock":"l","owner":"a","ttl":10}
{"time":"2026-11-03T02:00:05.000Z","host":"h2","msg":"lock acquired","lock":"l","owner":"b","ttl":10}
{"time":"2026-11-03T02:00:05.800Z","host":"h1","msg":"lock released","lock":"l","owner":"a"}
{"time":"2026-11-03T02:00:14.200Z","host":"h1","msg":"lock acquired","lock":"l","owner":"a","ttl":10}
{"time":"2026-11-03T02:00:15.000Z","host":"h2","msg":"lock lost","lock":"l","owner":"b"}
`, nil},
	{"a clock is 90 seconds ahead", []string{"clock=owner"}, `2026-11-03T02:00:00Z granted lock=l owner=a ttl=60s
2026-11-03T02:00:20Z renewed lock=l owner=a ttl=60s
2026-11-03T02:02:00Z granted lock=l owner=b ttl=60s
2026-11-03T02:00:40Z renewed lock=l owner=a ttl=60s
2026-11-03T02:02:20Z released lock=l owner=b
2026-11-03T02:01:00Z released lock=l owner=a
`, []string{ahead + "3 5"}},
	{"a waiter is overtaken", []string{"fifo"}, `2026-11-03T02:00:00Z granted lock=l owner=a
2026-11-03T02:00:02Z queued lock=l owner=b
2026-11-03T02:00:04Z queued lock=l owner=c
2026-11-03T02:00:10Z released lock=l owner=a
2026-11-03T02:00:10Z granted lock=l owner=c
2026-11-03T02:00:20Z released lock=l owner=c
2026-11-03T02:00:20Z granted lock=l owner=b
`, []string{overtaken + "5?"}},
	{"nobody is overtaken who left the queue", []string{"fifo"}, `2026-11-03T02:00:00Z granted lock=l owner=a
2026-11-03T02:00:02Z queued lock=l owner=b
2026-11-03T02:00:04Z queued lock=l owner=c
2026-11-03T02:00:08Z refused lock=l owner=b
2026-11-03T02:00:10Z released lock=l owner=a
2026-11-03T02:00:10Z granted lock=l owner=c
2026-11-03T02:00:11Z queued lock=l owner=b
2026-11-03T02:00:20Z released lock=l owner=c
2026-11-03T02:00:20Z granted lock=l owner=b
`, nil},
	{"a lease is renewed long after its end", nil, `time=2026-11-03T02:00:00Z level=INFO msg="lease granted" lock=l client=a ttl=10s
time=2026-11-03T02:00:08Z level=INFO msg="lease renewed" lock=l client=a ttl=10s
time=2026-11-03T02:00:40Z level=INFO msg="lease renewed" lock=l client=a ttl=10s
time=2026-11-03T02:00:45Z level=INFO msg="lease released" lock=l client=a
`, []string{outlived + "3?"}},
	{"a lock is stuck", nil, `time=2026-11-03T02:00:00Z level=INFO msg="lease granted" lock=l client=a ttl=10s
time=2026-11-03T02:00:08Z level=INFO msg="lease renewed" lock=l client=a ttl=10s
time=2026-11-03T02:00:15Z level=INFO msg="acquire refused" lock=l client=b
time=2026-11-03T02:00:40Z level=INFO msg="acquire refused" lock=l client=b
time=2026-11-03T02:01:40Z level=INFO msg="acquire refused" lock=l client=c
time=2026-11-03T02:02:00Z level=INFO msg="lease granted" lock=l client=c ttl=10s
`, []string{outlived + "5?"}},
	{"Node with milliseconds since 1970, a job releases another's lock", nil, `{"level":30,"time":1793671200000,"pid":1,"hostname":"web-1","jobId":"j1","lock":"mail","ttlMs":5000,"msg":"acquired lock"}
{"level":30,"time":1793671206000,"pid":1,"hostname":"web-1","jobId":"j2","lock":"mail","ttlMs":5000,"msg":"acquired lock"}
{"level":30,"time":1793671208000,"pid":1,"hostname":"web-1","jobId":"j1","lock":"mail","msg":"released lock"}
{"level":30,"time":1793671208100,"pid":1,"hostname":"web-1","jobId":"j3","lock":"mail","ttlMs":5000,"msg":"acquired lock"}
{"level":30,"time":1793671209000,"pid":1,"hostname":"web-1","jobId":"j2","lock":"mail","msg":"released lock"}
{"level":30,"time":1793671210000,"pid":1,"hostname":"web-1","jobId":"j3","lock":"mail","msg":"released lock"}
`, []string{stranger + "3 4"}},
	{"offsets of zones, and a prefix of docker compose", nil, `web-1  | {"timestamp":"2026-11-03T04:00:00+02:00","event":"lock.granted","lock":"l","owner":"a","expires_at":"2026-11-03T02:00:30Z"}
web-2  | {"timestamp":"2026-11-03T02:00:31Z","event":"lock.granted","lock":"l","owner":"b","expires_at":"2026-11-03T02:01:01Z"}
web-2  | {"timestamp":"2026-11-03T02:00:40Z","event":"lock.released","lock":"l","owner":"b"}
`, nil},
	{"objects over several lines", nil, `{
  "ts": "2026-11-03T02:00:00Z",
  "event": "granted",
  "data": {
    "lock": "l",
    "owner": "a"
  }
}
{
  "ts": "2026-11-03T02:00:10Z",
  "event": "granted",
  "data": {
    "lock": "l",
    "owner": "b"
  }
}
{
  "ts": "2026-11-03T02:00:20Z",
  "event": "renewed",
  "data": {
    "lock": "l",
    "owner": "a"
  }
}
`, []string{twoHolders + "9 17?"}},
	{"an own layout of times", []string{"layout=02.01.06-15h04m05"}, `03.11.26-02h00m00 granted lock=l owner=a ttl=60s
03.11.26-02h00m20 granted lock=l owner=b ttl=60s
03.11.26-02h00m30 released lock=l owner=a
03.11.26-02h00m30 released lock=l owner=b
`, []string{twoHolders + "2 3"}},
	{"an own layout as others write it", []string{"layout=%d.%m.%y-%Hh%Mm%S"}, `03.11.26-02h00m00 granted lock=l owner=a ttl=60s
03.11.26-02h00m59 released lock=l owner=a
03.11.26-02h01m00 granted lock=l owner=b ttl=60s
`, nil},
	{"syslog with a full expiry", nil, `Dec 31 23:59:30 db1 lockd[812]: granted lock=ledger owner=a expires=2026-12-31T23:59:50Z
Dec 31 23:59:40 db1 lockd[812]: granted lock=ledger owner=b expires=2027-01-01T00:00:00Z
Jan  1 00:00:05 db1 lockd[812]: granted lock=ledger owner=c expires=2027-01-01T00:00:15Z
Jan  1 00:00:06 db1 lockd[812]: released lock=ledger owner=c
`, []string{early + "2?"}},
	{"no times at all", nil, `granted lock=l owner=a ttl=60s
granted lock=l owner=b ttl=60s
renewed lock=l owner=a ttl=60s
`, []string{twoHolders + "2 3?"}},
	{"readers share a lock", nil, `2026-11-03T02:00:00Z granted lock=l owner=a ttl=60s mode=shared
2026-11-03T02:00:01Z granted lock=l owner=b ttl=60s mode=shared
2026-11-03T02:00:20Z renewed lock=l owner=a ttl=60s mode=shared
2026-11-03T02:00:21Z released lock=l owner=a
2026-11-03T02:00:22Z released lock=l owner=b
2026-11-03T02:00:22Z granted lock=l owner=c ttl=60s mode=exclusive
`, nil},
	{"a restart from an old copy, seen at two locks", nil, `2026-11-03T02:00:00Z granted lock=l owner=a token=8 ttl=5s
2026-11-03T02:00:01Z granted lock=m owner=a token=3 ttl=5s
2026-11-03T02:10:00Z granted lock=l owner=b token=7 ttl=5s
2026-11-03T02:10:01Z granted lock=m owner=b token=3 ttl=5s
2026-11-03T02:20:01Z granted lock=m owner=c token=4 ttl=5s
`, []string{reused + "3 4"}},
}

var moreTrials = []trial{
	{"a restart from an old copy, by which a lock has two holders", nil, `2026-11-03T02:00:00Z granted lock=l owner=a token=8 ttl=60s
2026-11-03T02:00:01Z released lock=l owner=a token=8
2026-11-03T02:00:02Z granted lock=l owner=b token=9 ttl=60s
2026-11-03T02:00:20Z granted lock=l owner=c token=9 ttl=60s
2026-11-03T02:00:30Z renewed lock=l owner=b token=9 ttl=60s
2026-11-03T02:00:40Z renewed lock=l owner=c token=9 ttl=60s
`, []string{reused + "4"}},
	{"an access log, where the store checks tokens", []string{`write=~" 20\d `, `token=~fence=(\d+)`, `lock=~PUT /([^? ]+)`}, `10.0.0.3 - - [03/Nov/2026:02:00:00 +0000] "PUT /exports/daily?fence=33 HTTP/1.1" 200 12
10.0.0.3 - - [03/Nov/2026:02:00:05 +0000] "PUT /exports/daily?fence=33 HTTP/1.1" 200 12
10.0.0.4 - - [03/Nov/2026:02:00:40 +0000] "PUT /exports/daily?fence=34 HTTP/1.1" 200 12
10.0.0.3 - - [03/Nov/2026:02:00:41 +0000] "PUT /exports/daily?fence=33 HTTP/1.1" 412 12
10.0.0.3 - - [03/Nov/2026:02:00:42 +0000] "GET /exports/daily HTTP/1.1" 200 12
10.0.0.3 - - [03/Nov/2026:02:00:43 +0000] "PUT /exports/daily?fence=33 HTTP/1.1" 200 12
`, []string{oldWrite + "6"}},
	{"bars between columns", []string{`lock=5`, `owner=6`, `ttl=7`, `granted=4~ACQUIRED`, `released=4~RELEASED`, `renewed=4~EXTENDED`}, `2026-11-03 02:00:00.123|INFO|LockMgr|ACQUIRED|orders|node1|30
2026-11-03 02:00:10.123|INFO|LockMgr|EXTENDED|orders|node1|30
2026-11-03 02:00:20.123|INFO|LockMgr|ACQUIRED|orders|node2|30
2026-11-03 02:00:25.123|INFO|LockMgr|EXTENDED|orders|node1|30
2026-11-03 02:00:29.123|INFO|LockMgr|RELEASED|orders|node2|
`, []string{twoHolders + "3 4"}},
	{"an export of a lock table", []string{`owner=locked_by`, `expires=lock_until`, `lock=name`, `granted=op~^INSERT|UPDATE$`, `released=op~DELETE`}, `at,op,name,locked_by,lock_until
2026-11-03 02:00:00,INSERT,nightly,app-1,2026-11-03 02:10:00
2026-11-03 02:03:00,DELETE,nightly,app-1,
2026-11-03 02:04:00,INSERT,nightly,app-2,2026-11-03 02:14:00
2026-11-03 02:05:00,UPDATE,nightly,app-1,2026-11-03 02:15:00
2026-11-03 02:06:00,DELETE,nightly,app-1,
`, []string{early + "5?"}},
	{"a pod whose clock is ahead takes over too early", []string{`clock=~^(\S+)`, `owner=clock`, `lock=~lease (\S+)`, `ttl==15s`, `granted=~acquired lease`, `renewed=~renewed lease`}, `ctl-a I1103 02:00:00.100000 1 leaderelection.go:258] successfully acquired lease prod/ctl
ctl-a I1103 02:00:10.100000 1 leaderelection.go:281] successfully renewed lease prod/ctl
ctl-b I1103 02:00:41.100000 1 leaderelection.go:258] successfully acquired lease prod/ctl
ctl-a I1103 02:00:20.100000 1 leaderelection.go:281] successfully renewed lease prod/ctl
ctl-b I1103 02:00:51.100000 1 leaderelection.go:281] successfully renewed lease prod/ctl
ctl-a I1103 02:00:30.100000 1 leaderelection.go:281] successfully renewed lease prod/ctl
`, []string{ahead + "3 5"}},
	{"times of docker before those of the service", nil, `2026-11-03T02:00:00.123456789Z 2026-11-03 03:00:00,123 INFO lock 'l' granted to w1 ttl=10
2026-11-03T02:00:05.123456789Z 2026-11-03 03:00:05,123 INFO lock 'l' granted to w2 ttl=10
2026-11-03T02:00:06.123456789Z 2026-11-03 03:00:06,123 INFO lock 'l' released by w2
2026-11-03T02:00:08.123456789Z 2026-11-03 03:00:08,123 INFO lock 'l' released by w1
`, []string{twoHolders + "2 4"}},
	{"many locks of many jobs, one of them twice", nil, many(300) + `2026-11-03T03:00:00Z granted lock=x owner=a ttl=60s
2026-11-03T03:00:02Z granted lock=x owner=b ttl=60s
2026-11-03T03:00:04Z renewed lock=x owner=a ttl=60s
`, []string{twoHolders + "602 603"}},
	{"MySQL's general log", []string{`lock=~LOCK\('([^']+)'`, `owner=~\s(\d+) Query`, `tried=~ GET_LOCK`, `released=~ RELEASE_LOCK`}, `2026-11-03T02:00:00.000000Z	   41 Query	SELECT GET_LOCK('export', 10)
2026-11-03T02:00:01.000000Z	   42 Query	SELECT GET_LOCK('export', 10)
2026-11-03T02:00:05.000000Z	   41 Query	SELECT RELEASE_LOCK('export')
2026-11-03T02:00:20.000000Z	   42 Query	SELECT RELEASE_LOCK('export')
2026-11-03T02:00:21.000000Z	   43 Query	SELECT GET_LOCK('export', 10)
2026-11-03T02:00:22.000000Z	   41 Query	SELECT GET_LOCK('export', 10)
2026-11-03T02:00:40.000000Z	   41 Query	SELECT RELEASE_LOCK('export')
`, nil},
	{"a sequence number of ZooKeeper as token", []string{`lock=~(/locks/[a-z]+)-`, `token=~-(\d{10})`, `owner=~\[(\S+)\]`}, `2026-11-03 02:00:00,001 [worker-1] INFO  o.a.c.f.r.l.LockInternals - acquired /locks/report-0000000012
2026-11-03 02:00:05,001 [worker-1] INFO  o.a.c.f.r.l.LockInternals - released /locks/report-0000000012
2026-11-03 02:00:05,101 [worker-2] INFO  o.a.c.f.r.l.LockInternals - acquired /locks/report-0000000015
2026-11-03 02:00:09,001 [worker-2] INFO  o.a.c.f.r.l.LockInternals - released /locks/report-0000000015
2026-11-03 02:00:10,101 [worker-1] INFO  o.a.c.f.r.l.LockInternals - acquired /locks/report-0000000001
`, []string{reused + "5"}},
	{"Celery, the holder works past its ttl and another gets in", []string{`owner=~/(ForkPoolWorker-\d+)`}, `[2026-11-03 02:00:00,123: INFO/ForkPoolWorker-3] Task report[8f1c] acquired lock report:daily ttl: 60s
[2026-11-03 02:01:00,500: INFO/ForkPoolWorker-1] Task report[9a2b] acquired lock report:daily ttl: 60s
[2026-11-03 02:01:10,123: INFO/ForkPoolWorker-3] Task report[8f1c] released lock report:daily
[2026-11-03 02:01:10,300: INFO/ForkPoolWorker-4] Task report[77aa] acquired lock report:daily ttl: 60s
[2026-11-03 02:01:20,300: INFO/ForkPoolWorker-1] Task report[9a2b] released lock report:daily
[2026-11-03 02:01:30,300: INFO/ForkPoolWorker-4] Task report[77aa] released lock report:daily
`, []string{stranger + "3 4"}},
	{".NET, with a span of time", nil, `11/3/2026 1:59:50 AM [INF] Lock 'orders' acquired by node-1 ttl=00:00:30
11/3/2026 2:00:10 AM [INF] Lock 'orders' renewed by node-1 ttl=00:00:30
11/3/2026 2:00:20 AM [INF] Lock 'orders' acquired by node-2 ttl=00:00:30
11/3/2026 2:00:25 AM [INF] Lock 'orders' released by node-2
`, []string{early + "3?"}},
	{"refusals go on naming a holder who has gone", nil, `2026-11-03T02:00:00Z granted lock=l owner=a ttl=10s
2026-11-03T02:00:05Z renewed lock=l owner=a ttl=10s
2026-11-03T02:00:08Z released lock=l owner=a
2026-11-03T02:00:20Z refused lock=l owner=b holder=a
2026-11-03T02:00:30Z refused lock=l owner=b holder=a
2026-11-03T02:00:40Z refused lock=l owner=c holder=a
`, []string{outlived + "5?"}},
	{"refusals name the holder though another was granted the lock", nil, `2026-11-03T02:00:00Z granted lock=l owner=a ttl=60s
2026-11-03T02:00:05Z released lock=m owner=a
2026-11-03T02:00:10Z granted lock=l owner=b ttl=60s
2026-11-03T02:00:20Z refused lock=l owner=c holder=a
2026-11-03T02:00:30Z refused lock=l owner=c holder=a
`, []string{twoHolders + "3 5"}},
	{"leases of etcd", []string{`lock=name`, `owner=lease`, `ttl=ttl`, `lost=msg~expired|revoked`}, `{"level":"info","ts":"2026-11-03T02:00:00.1Z","logger":"locksvc","msg":"lock acquired","name":"/jobs/a","lease":"694d81","ttl":10}
{"level":"info","ts":"2026-11-03T02:00:30.1Z","logger":"locksvc","msg":"lease expired","name":"/jobs/a","lease":"694d81"}
{"level":"info","ts":"2026-11-03T02:00:30.2Z","logger":"locksvc","msg":"lock acquired","name":"/jobs/a","lease":"694d99","ttl":10}
{"level":"info","ts":"2026-11-03T02:01:30.2Z","logger":"locksvc","msg":"lock released","name":"/jobs/a","lease":"694d99"}
`, nil},
	{"nothing but grants", nil, `2026-11-03T02:00:00Z granted lock=l owner=a ttl=60s
2026-11-03T02:00:10Z granted lock=l owner=b ttl=60s
2026-11-03T02:00:20Z granted lock=l owner=a ttl=60s
`, nil},
	{"a service that renews without a word", nil, `2026-11-03T02:00:00Z granted lock=l owner=a ttl=30s
2026-11-03T02:03:00Z refused lock=l owner=b holder=a
2026-11-03T02:04:00Z refused lock=l owner=b holder=a
2026-11-03T02:05:00Z released lock=l owner=a
2026-11-03T02:05:01Z granted lock=l owner=b ttl=30s
`, nil},
	{"grants that mention a timeout", nil, `2026-11-03 02:00:00 INFO [worker-1] acquired lock 'orders' (timeout 30s)
2026-11-03 02:00:05 INFO [worker-2] acquired lock 'orders' after a conflict, timeout=30s
2026-11-03 02:00:09 INFO [worker-1] released lock 'orders'
2026-11-03 02:00:12 INFO [worker-2] released lock 'orders'
`, []string{twoHolders + "2 3?"}},
	{"threads of a pool", nil, `2026-11-03 02:00:00.450 INFO  [pool-1-thread-1] LockManager - Acquired lock orders
2026-11-03 02:00:03.450 INFO  [pool-1-thread-3] LockManager - Could not acquire lock orders, held by w1
2026-11-03 02:00:05.450 INFO  [pool-1-thread-2] LockManager - Acquired lock orders
2026-11-03 02:00:09.450 INFO  [pool-1-thread-1] LockManager - Released lock orders
2026-11-03 02:00:12.450 INFO  [pool-1-thread-2] LockManager - Released lock orders
`, []string{twoHolders + "3 4?"}},
	{"ttl and token in a sentence", nil, `2026-11-03 02:00:00,000 INFO [worker-1] acquired lock 'orders' for 30s, fencing token 41
2026-11-03 02:00:05,000 INFO [worker-1] released lock 'orders'
2026-11-03 02:00:06,000 INFO [worker-2] acquired lock 'orders' (expires in 30 seconds, token 42)
2026-11-03 02:00:12,000 INFO [worker-3] acquired lock 'orders' (ttl 30000 ms, token 43)
2026-11-03 02:00:20,000 INFO [worker-3] released lock 'orders'
2026-11-03 02:01:00,000 INFO [worker-1] acquired lock 'orders' for 30s, fencing token 41
`, []string{reused + "6", early + "4?"}},
	{"ttl and token in the message of a JSON object", nil, `{"time":"2026-11-03T02:00:00Z","msg":"w1 acquired lock orders token=41 ttl=30s"}
{"time":"2026-11-03T02:00:18Z","msg":"w1 released lock orders"}
{"time":"2026-11-03T02:00:20Z","msg":"w1 acquired lock orders token=42 ttl=30s"}
{"time":"2026-11-03T02:00:30Z","msg":"w2 acquired lock orders token=43 ttl=30s"}
`, []string{early + "4?"}},
	{"JSON objects in those of docker", nil, `{"log":"{\"msg\":\"acquired\",\"lock\":\"orders\",\"owner\":\"w1\",\"ttl\":30}\n","stream":"stdout","time":"2026-11-03T02:00:00.1Z"}
{"log":"{\"msg\":\"acquired\",\"lock\":\"orders\",\"owner\":\"w2\",\"ttl\":30}\n","stream":"stdout","time":"2026-11-03T02:00:10.1Z"}
{"log":"{\"msg\":\"released\",\"lock\":\"orders\",\"owner\":\"w1\"}\n","stream":"stdout","time":"2026-11-03T02:00:15.1Z"}
`, []string{twoHolders + "2 3"}},
	{"times without signs between", nil, `20261103T020000Z lock acquired lock=orders owner=w1 ttl=10s
20261103T020006Z lock acquired lock=orders owner=w2 ttl=10s
20261103T020009Z lock released lock=orders owner=w1
`, []string{twoHolders + "2 3"}},
	{"journalctl -o json", nil, `{"__REALTIME_TIMESTAMP":"1793671200450000","MESSAGE":"w1 acquired lock orders ttl=10s"}
{"__REALTIME_TIMESTAMP":"1793671205450000","MESSAGE":"w2 acquired lock orders ttl=10s"}
{"__REALTIME_TIMESTAMP":"1793671208450000","MESSAGE":"w1 released lock orders"}
`, []string{twoHolders + "2 3"}},
	{"a module whose name ends with lease", nil, `2026-11-03T02:00:00Z INFO lockd::lease: acquired name=orders owner=w1 ttl=30s
2026-11-03T02:00:05Z INFO lockd::lease: acquired name=stock owner=w2 ttl=30s
2026-11-03T02:00:06Z INFO lockd::lease: busy name=stock owner=w1
2026-11-03T02:00:09Z INFO lease: released name=orders owner=w1
2026-11-03T02:00:12Z INFO lease: released name=stock owner=w2
`, nil},
	{"locks of readers, in words", nil, `2026-11-03T02:00:00Z INFO read lock acquired lock=orders owner=w1 ttl=30s
2026-11-03T02:00:02Z INFO read lock acquired lock=orders owner=w2 ttl=30s
2026-11-03T02:00:05Z INFO read lock released lock=orders owner=w1
2026-11-03T02:00:07Z INFO read lock released lock=orders owner=w2
`, nil},
	{"what is done and how it went in two fields", nil, `{"ts":"2026-11-03T02:00:00Z","event":"lock.acquire","status":"ok","lock":"a","client":"w1","ttl":30}
{"ts":"2026-11-03T02:00:02Z","event":"lock.acquire","status":"fail","lock":"a","client":"w2","ttl":30}
{"ts":"2026-11-03T02:00:04Z","event":"lock.release","status":"fail","lock":"a","client":"w1"}
{"ts":"2026-11-03T02:00:05Z","event":"lock.acquire","status":"ok","lock":"a","client":"w2","ttl":30}
{"ts":"2026-11-03T02:00:09Z","event":"lock.release","status":"ok","lock":"a","client":"w2"}
`, []string{early + "4?"}},
	{"locks of threads are no locks of readers", nil, `2026-11-03T02:00:00Z INFO thread lock acquired lock=orders owner=w1 ttl=30s
2026-11-03T02:00:02Z INFO thread lock acquired lock=orders owner=w2 ttl=30s
2026-11-03T02:00:05Z INFO thread lock released lock=orders owner=w1
`, []string{twoHolders + "2 3"}},
	{"locks of readers, by type", nil, `{"time":"2026-11-03T02:00:00Z","msg":"lock acquired","lock":"orders","owner":"w1","type":"shared","ttl":"30s"}
{"time":"2026-11-03T02:00:01Z","msg":"lock acquired","lock":"orders","owner":"w2","type":"shared","ttl":"30s"}
{"time":"2026-11-03T02:00:05Z","msg":"lock released","lock":"orders","owner":"w1"}
{"time":"2026-11-03T02:00:06Z","msg":"lock released","lock":"orders","owner":"w2"}
`, nil},
	{"threads of the same name on two hosts", nil, `{"time":"2026-11-03T02:00:00Z","host":"a","thread":"worker-1","msg":"lock acquired","lock":"orders","ttl":"30s"}
{"time":"2026-11-03T02:00:02Z","host":"b","thread":"worker-1","msg":"lock acquired","lock":"orders","ttl":"30s"}
{"time":"2026-11-03T02:00:05Z","host":"a","thread":"worker-1","msg":"lock released","lock":"orders"}
{"time":"2026-11-03T02:00:06Z","host":"b","thread":"worker-1","msg":"lock released","lock":"orders"}
`, []string{twoHolders + "2 3"}},
	{"events of Kubernetes", nil, `{"kind":"Event","metadata":{"name":"orders.17a1"},"involvedObject":{"kind":"Lease","name":"orders"},"message":"w1 became leader","lastTimestamp":"2026-11-03T02:00:00Z"}
{"kind":"Event","metadata":{"name":"orders.17a2"},"involvedObject":{"kind":"Lease","name":"orders"},"message":"w2 became leader","lastTimestamp":"2026-11-03T02:00:05Z"}
{"kind":"Event","metadata":{"name":"orders.17a3"},"involvedObject":{"kind":"Lease","name":"orders"},"message":"w1 stopped leading","lastTimestamp":"2026-11-03T02:00:09Z"}
`, []string{twoHolders + "2 3?"}},
	{"a stranger's release after another lease has expired", nil, `2026-11-03T02:00:00Z lock acquired lock=orders owner=w3 ttl=30s
2026-11-03T02:00:40Z lock acquired lock=orders owner=w1 ttl=30s
2026-11-03T02:00:45Z lock released lock=orders owner=w1
2026-11-03T02:01:10Z lock acquired lock=orders owner=w2 ttl=30s
2026-11-03T02:01:15Z lock released lock=orders owner=w1
2026-11-03T02:01:20Z lock released lock=orders owner=w2
`, []string{stranger + "5"}},
	{"releases that failed, or are still to come", nil, `2026-11-03T02:00:00Z INFO lock acquired lock=orders owner=w1 ttl=30s
2026-11-03T02:00:01Z INFO lock will be released after the commit lock=orders owner=w1
2026-11-03T02:00:03Z WARN lock has not been released yet lock=orders owner=w1
2026-11-03T02:00:04Z ERROR failed to release lock lock=orders owner=w1 err="connection refused"
2026-11-03T02:00:06Z INFO lock acquired lock=orders owner=w2 ttl=30s
2026-11-03T02:00:20Z INFO lock released lock=orders owner=w2
`, []string{early + "5?"}},
	{"a line cut off at the beginning, and one in the middle", nil, `r":"a","ttl":10}
{"time":"2026-11-03T02:00:00Z","msg":"granted","lock":"l","owner":"a","ttl":10}
{"time":"2026-11-03T02:00:05Z","msg":"released","lo
{"time":"2026-11-03T02:00:12Z","msg":"granted","lock":"l","owner":"b","ttl":10}
{"time":"2026-11-03T02:00:15Z","msg":"released","lock":"l","owner":"b"}
`, nil},
}

// many gives the log of as many jobs, each with a lock of its own.
func many(jobs int) (log string) {
	for i := range jobs {
		at := time.Date(2026, 11, 3, 2, 0, i, 0, time.UTC)
		log += fmt.Sprintf("%s granted lock=order-%d owner=job-%d ttl=5s\n", at.Format(time.RFC3339), i, i)
		log += fmt.Sprintf("%s released lock=order-%d owner=job-%d\n", at.Format(time.RFC3339), i, i)
	}
	return log
}

const autumn = `2026-10-25 02:59:30 granted lock=l owner=a ttl=60s
2026-10-25 02:59:59 renewed lock=l owner=a ttl=60s
2026-10-25 02:00:20 renewed lock=l owner=a ttl=60s
2026-10-25 02:00:50 released lock=l owner=a
2026-10-25 02:30:00 granted lock=l owner=b ttl=60s
2026-10-25 03:10:00 granted lock=l owner=c ttl=60s
2026-10-25 03:10:30 released lock=l owner=c
`

const spring = `2026-03-29 01:59:30 granted lock=l owner=a ttl=60s
2026-03-29 01:59:59 renewed lock=l owner=a ttl=60s
2026-03-29 03:00:20 renewed lock=l owner=a ttl=60s
2026-03-29 03:00:50 released lock=l owner=a
`

// Events that lack a mapped fact are reported: always if it is the lock, else if others of their kind have it, or none at all.
func TestMissingFacts(t *testing.T) {
	const log = `2026-11-03T02:00:00Z granted lock=l owner=a ttl=soon token=7
2026-11-03T02:00:01Z granted a lease owner=b ttl=later token=8
2026-11-03T02:00:02Z renewed lock=l owner=a token=x7
2026-11-03T02:00:03Z renewed lock=l owner=a token=7
2026-11-03T02:00:04Z released lock=l owner=a
something else
`
	x := trial{maps: []string{"token=token", "ttl=ttl"}, log: log}
	var out strings.Builder
	x.check(t).Write(&out, false)
	const want = `2 grants, 1 release, 2 renewals of 1 lock by 2 owners, 0 lines not understood
1 of 2 grants without lock: see --map lock=...
1 of 2 renewals without token: see --map token=...
No event with ttl: see --map ttl=...
Nothing was found, but what is missing may hide a fault.
`
	if out.String() != want {
		t.Errorf("%s, want\n%s", out.String(), want)
	}
}

// What is said of a log, beside its faults. "No fault found" isn't said if something that is needed wasn't understood.
func TestWhatIsSaid(t *testing.T) {
	for _, x := range []struct{ name, log, want string }{
		{"only refusals and releases", `2026-11-03T02:00:00Z refused lock=l owner=a
2026-11-03T02:00:09Z released lock=l owner=a
`, "nothing to check: 0 grants, 1 release, 1 refusal"},
		{"only a refusal names somebody", `2026-11-03 02:00:00.450 INFO  [main] LockManager - Acquired lock orders
2026-11-03 02:00:03.450 INFO  [main] LockManager - Could not acquire lock orders, held by w1
2026-11-03 02:00:05.450 INFO  [main] LockManager - Acquired lock orders
2026-11-03 02:00:09.450 INFO  [main] LockManager - Released lock orders
`, "No event with owner"},
		{"releases name somebody, grants don't", `2026-11-03T02:00:00Z granted lock=l ttl=30s
2026-11-03T02:00:09Z released lock=l owner=a
2026-11-03T02:00:10Z granted lock=l ttl=30s
`, "2 of 2 grants without owner"},
		{"releases in unusual words", `2026-11-03T02:00:00Z w1 acquired lock orders
2026-11-03T02:00:05Z w2 acquired lock orders
2026-11-03T02:00:09Z w1 dropped lock orders
`, "No release was understood"},
		{"no times", `granted lock=l owner=a
granted lock=l owner=b
released lock=l owner=a
`, "only the order of the lines counts: see --time and --map time=...\n\nTWO HOLDERS"},
		{"somebody renews who was never granted the lock", `2026-11-03T02:00:00Z acquired lock=l owner=w1 ttl=30s
2026-11-03T02:00:10Z renewed lock=l owner=w2 ttl=30s
2026-11-03T02:00:20Z released lock=l owner=w1
`, "02:00:10  TWO HOLDERS AT ONCE  l\n  w2 acted as the holder while w1 had the lock."},
		{"a release after the lease has ended", `2026-11-03T02:00:00Z acquired lock=l owner=w1 ttl=10s
2026-11-03T02:00:12Z acquired lock=l owner=w2 ttl=10s
2026-11-03T02:00:14Z released lock=l owner=w1
2026-11-03T02:00:16Z released lock=l owner=w2
`, "w1 released the lock 4s after its own lease had ended, while w2 held it"},
		{"a warning before a fault", `2026-11-03T02:00:00Z INFO lock acquired lock=l owner=w1 token=7 ttl=10s
2026-11-03T02:00:05Z INFO lock released lock=l owner=w1
2026-11-03T02:01:00Z WARN storage failover finished
2026-11-03T02:01:10Z INFO lock acquired lock=l owner=w2 token=6 ttl=10s
`, "Shortly before, perhaps the cause:\n    line 3: 2026-11-03T02:01:00Z WARN storage"},
		{"logs of two machines, one after the other", `2026-11-03T02:01:00Z hostA lock acquired lock=orders owner=w1 ttl=30s
2026-11-03T02:01:12Z hostA lock released lock=orders owner=w1
2026-11-03T02:01:05Z hostB lock acquired lock=orders owner=w2 ttl=30s
2026-11-03T02:01:10Z hostB lock released lock=orders owner=w2
`, "Line 3 is older"},
	} {
		var out strings.Builder
		_, err := (&trial{log: x.log}).check(t).Write(&out, false)
		if text := out.String() + fmt.Sprint(err); !strings.Contains(text, x.want) || strings.Contains(text, "No fault found") {
			t.Errorf("%s: %s, want %q", x.name, text, x.want)
		}
	}
}

// A compressed log is read as it is. What can't be read is named.
func TestFiles(t *testing.T) {
	const log = "2026-11-03T02:00:00Z granted lock=l owner=a ttl=60s\n"
	var zipped strings.Builder
	z := gzip.NewWriter(&zipped)
	io.WriteString(z, log)
	z.Close()
	for _, x := range []struct{ log, want string }{
		{zipped.String(), ""},
		{"\xff\xfe2\x000\x00\n\x00", "the log is in UTF-16"},
		{log + log + strings.Repeat("x", longestLine+1), "line 3 is longer than 16 MB"},
	} {
		r := (&trial{log: x.log}).report(t)
		if err := r.Read(t.Context()); x.want == "" && (err != nil || r.seen[Granted] != 1) || x.want != "" && !strings.Contains(fmt.Sprint(err), x.want) {
			t.Errorf("%v, want %q", err, x.want)
		}
	}
}

// Logs in other formats, with other faults and with none.
func TestOtherLogs(t *testing.T) {
	for _, x := range slices.Concat(trials, moreTrials) {
		x.run(t)
	}
}

// Whatever a log has in it, it is read to its end and something is said about it.
func TestDamagedLogs(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 20 {
		for _, x := range slices.Concat(trials, moreTrials) {
			log := []byte(x.log[:min(len(x.log), 3000)])
			for range 1 + rng.IntN(20) {
				at := rng.IntN(len(log))
				switch rng.IntN(4) {
				case 0:
					log[at] = byte(rng.IntN(256))
				case 1:
					log[at] = '\n'
				case 2:
					log = slices.Delete(log, at, min(len(log), at+rng.IntN(30)))
				case 3:
					log = slices.Insert(log, at, log[:rng.IntN(len(log))]...)
				}
				log = append(log, '\n')
			}
			x.log = string(log)
			r := x.report(t)
			if err := r.Read(t.Context()); r.first == nil && err != nil {
				continue // nothing of it could be read
			}
			var out strings.Builder
			if r.Write(&out, rng.IntN(2) == 0); strings.ContainsFunc(out.String(), func(c rune) bool { return c != '\n' && escape.Hidden(c) }) {
				t.Fatalf("%q", out.String())
			}
		}
	}
}
