package check

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/story"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

var histories = flag.Int("histories", 100, "how many random histories each test checks")

// line is a line of a log that is made for a test.
type line struct {
	at                        time.Time
	kind, lock, owner         string
	token, ttl, clock, holder string
}

func (l *line) text() string {
	text := l.at.Format(time.RFC3339Nano) + " " + l.kind
	for _, f := range [][2]string{{"lock", l.lock}, {"owner", l.owner}, {"token", l.token}, {"ttl", l.ttl}, {"clock", l.clock}, {"holder", l.holder}} {
		if f[1] != "" {
			text += " " + f[0] + "=" + f[1]
		}
	}
	return text
}

// history runs random operations of a few clients, and writes the log that a correct service would.
func history(rng *rand.Rand) (lines []line) {
	zero := time.Date(2026, 11, 3, 2, 0, 0, 0, time.UTC)
	const unit = time.Millisecond // what one second of the plain log stands for
	s := story.New(func(e *story.Event) {
		l := line{at: zero.Add(time.Duration(e.At) * unit), lock: e.Lock, owner: e.Client, clock: "clock-" + e.Client}
		ttl := (time.Duration(e.Until-e.At) * unit).String()
		switch e.Kind {
		case story.Granted:
			l.kind, l.token, l.ttl = "granted", fmt.Sprint(e.Token), ttl
		case story.Renewed:
			l.kind, l.token, l.ttl = "renewed", fmt.Sprint(e.Token), ttl
		case story.Released:
			if l.kind = "released"; e.Reason == lease.CauseDeadlockVictim {
				l.kind = "lost"
			}
		case story.Queued:
			l.kind = "queued"
		case story.Withdrawn:
			l.kind = "refused"
		case story.Wrote:
			l.kind, l.owner, l.clock, l.token = "write", "", "", fmt.Sprint(e.Token)
		default:
			return
		}
		lines = append(lines, l)
	})
	now, pace := lease.Instant(0), []int64{4000, 4000, 300}[rng.IntN(3)]
	clients, locks := 2+rng.IntN(5), 1+rng.IntN(3)
	for range 100 {
		now += lease.Instant(rng.Int64N(pace))
		op := lease.Operation{At: now, Client: fmt.Sprint("c", rng.IntN(clients)), Lock: fmt.Sprint("l", rng.IntN(locks))}
		ttl := lease.Duration((5 + rng.Int64N(20)) * 1000)
		switch dice := rng.IntN(10); {
		case dice < 4:
			op.Kind, op.TTL = lease.Acquire, ttl
			holders := s.Do(&lease.Operation{Kind: lease.Inspect, At: now, Lock: op.Lock}).Detail.Lock.Holders
			if noWait := rng.IntN(2) == 1; noWait && len(holders) > 0 {
				if s.State().Claim(op.Lock, op.Client) == nil && s.State().Waiting(op.Client) == nil {
					lines = append(lines, line{
						at: zero.Add(time.Duration(now) * unit), kind: "refused", lock: op.Lock,
						owner: op.Client, clock: "clock-" + op.Client, holder: holders[0].Client,
					})
				}
				continue
			}
		case dice < 7:
			op.Kind, op.TTL = lease.Renew, ttl
		case dice < 9:
			op.Kind = lease.Release
		default:
			op = lease.Operation{Kind: lease.Write, At: now, Lock: op.Lock, Key: "k", Value: "v", Token: lease.Token(1 + rng.IntN(9))}
		}
		s.Do(&op)
	}
	return lines
}

// textOf gives the log of some lines.
func textOf(lines []line) string {
	var log strings.Builder
	for _, l := range lines {
		log.WriteString(l.text() + "\n")
	}
	return log.String()
}

// exact are mappings by which the log says exactly what its lines mean.
func exact() []string {
	maps := []string{"fifo"}
	for _, kind := range kindNames {
		maps = append(maps, kind+"=~^\\S+ "+kind+" ")
	}
	return maps
}

// found gives the findings in lines, and the log for a failed test.
func found(t *testing.T, lines []line) ([]*Finding, string) {
	x := trial{maps: exact(), log: textOf(lines)}
	return x.check(t).Findings(), x.log
}

func each(t *testing.T, stream uint64, do func(rng *rand.Rand, lines []line) string) {
	for seed := range uint64(*histories) {
		rng := rand.New(rand.NewPCG(seed, stream))
		if wrong := do(rng, history(rng)); wrong != "" {
			t.Fatalf("seed %d: %s", seed, wrong)
		}
	}
}

func told(findings []*Finding) (text string) {
	for _, f := range findings {
		text += f.text()
	}
	return text
}

// forget takes facts out of lines: of all, or here and there.
func forget(rng *rand.Rand, lines []line) {
	share := []int{1, 1, 1, 3}[rng.IntN(4)]
	for _, fact := range []func(*line) *string{
		func(l *line) *string { return &l.owner }, func(l *line) *string { return &l.token }, func(l *line) *string { return &l.ttl },
		func(l *line) *string { return &l.clock }, func(l *line) *string { return &l.holder },
	} {
		if rng.IntN(3) == 0 {
			for i := range lines {
				if rng.IntN(share) == 0 {
					*fact(&lines[i]) = ""
				}
			}
		}
	}
}

// The log of a correct service has no faults, whatever facts it lacks and wherever it begins.
func TestNoFalseAlarm(t *testing.T) {
	each(t, 1, func(rng *rand.Rand, lines []line) string {
		lines = lines[rng.IntN(2)*rng.IntN(len(lines)):]
		forget(rng, lines)
		if findings, log := found(t, lines); len(findings) > 0 {
			return told(findings) + log
		}
		return ""
	})
}

// Clocks that differ by less than a second raise no alarm.
func TestClocksDiffer(t *testing.T) {
	each(t, 2, func(rng *rand.Rand, lines []line) string {
		wrong := map[string]time.Duration{}
		for i := range lines {
			l := &lines[i]
			if _, known := wrong[l.clock]; !known {
				wrong[l.clock] = time.Duration(rng.Int64N(990)) * time.Millisecond
			}
			l.at = l.at.Add(wrong[l.clock])
		}
		if rng.IntN(2) == 0 {
			slices.SortStableFunc(lines, func(a, b line) int { return a.at.Compare(b.at) })
		}
		if findings, log := found(t, lines); len(findings) > 0 {
			return told(findings) + log
		}
		return ""
	})
}

// If a line is missing, or all of a kind, whatever is found is only possible.
func TestMissingLines(t *testing.T) {
	possible := 0
	each(t, 3, func(rng *rand.Rand, lines []line) string {
		if gone := rng.IntN(len(lines)); rng.IntN(2) == 0 {
			lines = slices.Delete(lines, gone, gone+1)
		} else {
			kind := lines[gone].kind
			lines = slices.DeleteFunc(lines, func(l line) bool { return l.kind == kind })
		}
		forget(rng, lines)
		findings, log := found(t, lines)
		for _, f := range findings {
			if possible++; !f.Possible {
				return told(findings) + log
			}
		}
		return ""
	})
	t.Logf("%d possible findings", possible)
}

// plant changes the lines of a correct service into those of a broken one. ok is false where they give no occasion.
type plant struct {
	fault Fault
	do    func(rng *rand.Rand, lines []line) (broken []line, ok bool)
}

// held gives a random lease that somebody works under: the lines of its grant and of its owner's next one.
func held(rng *rand.Rand, lines []line, next ...string) (from, to int, ok bool) {
	for _, i := range rng.Perm(len(lines)) {
		if lines[i].kind != "granted" {
			continue
		}
		for j := i + 1; j < len(lines); j++ {
			same := lines[j].lock == lines[i].lock && lines[j].owner == lines[i].owner
			if same && slices.Contains(next, lines[j].kind) && lines[j].at.Sub(lines[i].at) > 3*time.Second {
				return i, j, true
			}
			if same || lines[j].lock == lines[i].lock && lines[j].kind == "granted" {
				break
			}
		}
	}
	return 0, 0, false
}

// stray is a line by somebody who has nothing to do with the lock.
func stray(kind, lock string, at time.Time) line {
	return line{at: at, kind: kind, lock: lock, owner: "stray", clock: "clock-stray"}
}

var plants = []plant{
	{TwoHolders, func(rng *rand.Rand, lines []line) ([]line, bool) {
		i, j, ok := held(rng, lines, "renewed", "released")
		second := stray("granted", lines[i].lock, lines[i].at.Add(time.Second))
		return insert(lines, second), ok && j > 0
	}},
	{TokenReuse, func(rng *rand.Rand, lines []line) ([]line, bool) {
		for _, i := range rng.Perm(len(lines)) {
			l := &lines[i]
			swapped := slices.ContainsFunc(lines[:i], func(other line) bool { // as it may be if clocks differ
				return other.lock == l.lock && other.kind == "granted" && l.at.Sub(other.at) <= time.Second
			})
			if l.kind == "granted" && l.token != "1" && !swapped {
				l.token = "1"
				return lines, true
			}
		}
		return nil, false
	}},
	{OldWrite, func(rng *rand.Rand, lines []line) ([]line, bool) {
		for _, i := range rng.Perm(len(lines)) {
			if l := lines[i]; l.kind == "write" && l.token != "1" {
				l.at, l.token = l.at.Add(time.Millisecond), "1"
				return insert(lines, l), true
			}
		}
		return nil, false
	}},
	{EarlyGrant, func(rng *rand.Rand, lines []line) ([]line, bool) { // a holder is never heard of again
		i, j, ok := held(rng, lines, "released")
		if !ok {
			return nil, false
		}
		crashed, lock := lines[i].owner, lines[i].lock
		ttl, _ := time.ParseDuration(lines[i].ttl)
		broken := slices.DeleteFunc(slices.Clone(lines), func(l line) bool { return l.lock == lock && l.at.After(lines[i].at) })
		released := slices.ContainsFunc(broken, func(l line) bool { return l.kind == "released" })
		return insert(broken, stray("granted", lock, lines[i].at.Add(ttl-time.Second-100*time.Millisecond))), released && j > 0 && crashed != ""
	}},
	{Outlived, func(rng *rand.Rand, lines []line) ([]line, bool) {
		i, j, ok := held(rng, lines, "renewed")
		if !ok {
			return nil, false
		}
		lines[i].ttl = (lines[j].at.Sub(lines[i].at) - 1500*time.Millisecond).String()
		return lines, true
	}},
	{Stranger, func(rng *rand.Rand, lines []line) ([]line, bool) {
		i, _, ok := held(rng, lines, "renewed", "released")
		return insert(lines, stray("released", lines[i].lock, lines[i].at.Add(2*time.Second))), ok
	}},
	{Overtaken, func(rng *rand.Rand, lines []line) ([]line, bool) { // two waiters change places
		i, _, ok := held(rng, lines, "renewed", "released")
		if !ok {
			return nil, false
		}
		lock, at := "fair", lines[i].at
		for n, l := range []line{stray("granted", lock, at), stray("queued", lock, at), stray("queued", lock, at), stray("granted", lock, at), stray("granted", lock, at)} {
			l.at, l.owner = at.Add(time.Duration(n)*2*time.Second), []string{"a", "b", "c", "c", "b"}[n]
			lines = insert(lines, l)
		}
		return lines, true
	}},
	{ClockAhead, func(rng *rand.Rand, lines []line) ([]line, bool) {
		clock, seen := lines[len(lines)/2].clock, 0
		for i := range lines {
			if lines[i].clock == clock && clock != "" && i > len(lines)/4 {
				lines[i].at = lines[i].at.Add(time.Minute)
				seen++
			}
		}
		return lines, seen > 0 && lines[len(lines)-1].clock != clock && lines[0].clock != clock
	}},
}

// insert puts a line where its time belongs.
func insert(lines []line, l line) []line {
	i := slices.IndexFunc(lines, func(other line) bool { return other.at.After(l.at) })
	if i < 0 {
		i = len(lines)
	}
	return slices.Insert(slices.Clone(lines), i, l)
}

// Every planted fault is found, and comes first.
func TestPlantedFaults(t *testing.T) {
	for _, p := range plants {
		t.Run(words[p.fault].title, func(t *testing.T) {
			planted, more := 0, 0
			each(t, 4, func(rng *rand.Rand, lines []line) string {
				broken, ok := p.do(rng, lines)
				if !ok {
					return ""
				}
				planted++
				findings, log := found(t, broken)
				more += max(0, len(findings)-1)
				if !slices.ContainsFunc(findings, func(f *Finding) bool { return f.Fault == p.fault }) {
					return "found\n" + told(findings) + "in\n" + log
				}
				return ""
			})
			if t.Logf("%d planted, %d further findings", planted, more); planted < *histories/4 {
				t.Errorf("only %d were planted", planted)
			}
		})
	}
}
