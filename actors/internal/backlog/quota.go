package backlog

import (
	"time"

	"github.com/leasekeeper/lkactor/actors/internal/timing"
)

// The range of the pause after a refusal, before jitter.
const (
	minPause = 100 * time.Millisecond
	maxPause = 10 * time.Second
)

// refusalLifetime is how long a refusal explains why a job waits. The backlog tries again well
// within that time, so if no newer refusal has arrived, the service may be down.
const refusalLifetime = 2 * maxPause

// A quotaGate paces the jobs after the service has refused one because a quota is full. The client
// cannot know how much room there is, because other processes share the quota. So it probes, as TCP
// does in slow start:
//
//	unlimited ── refusal ─▶ paused ── a job ends, or the pause is over ─▶ 1 job, then 2, 4, ...
//	    ▲                     ▲                                             │            │
//	    │                     └──────────────── refusal ────────────────────┘            │
//	    └──────────────────────────── maxStarting jobs at once ──────────────────────────┘
//
// The oldest job tries alone until it gets in. If one job started for each that has ended, jobs
// with few locks would keep taking the room that one with many needs.
//
// The zero value is unlimited.
type quotaGate struct {
	refusal   error // the latest, or nil while the gate is unlimited
	refusedAt time.Time
	// round counts the pauses. The outcome of a job that was admitted before the latest pause says
	// nothing about how much room there is now.
	round     int
	allowance int           // how many more jobs may start
	freed     bool          // a job has ended since the pause
	pause     time.Duration // the latest, or zero if a job has got in since
	timer     *time.Timer   // ends the pause; nil unless the gate is paused
}

// noRound is the round of a job that has not passed the gate.
const noRound = -1

func (g *quotaGate) isLimited() bool { return g.refusal != nil }

func (g *quotaGate) isOpen() bool { return !g.isLimited() || g.allowance > 0 }

func (g *quotaGate) isPaused() bool { return g.timer != nil }

// admit lets a job through the open gate, and returns its round.
func (g *quotaGate) admit() int {
	if g.isLimited() {
		g.allowance--
	}
	return g.round
}

// accepted notes that the service had room for a job, which lets two more try.
func (g *quotaGate) accepted(round int) {
	if !g.isLimited() || round != g.round {
		return
	}
	g.pause = 0
	g.allowance += 2
	if g.allowance >= maxStarting {
		g.lift()
	}
}

// abandoned notes that a job has given up without a response, so another may try in its place.
func (g *quotaGate) abandoned(round int) {
	if g.isLimited() && round == g.round {
		g.allowance++
	}
}

// refused pauses the gate, unless the job is from an earlier round. When the pause is over, a timer
// calls expire, which must call resume.
func (g *quotaGate) refused(round int, refusal error, expire func()) {
	if round != g.round {
		return
	}
	g.refusal = refusal
	g.refusedAt = time.Now()
	g.round++
	g.allowance = 0
	g.pause = min(max(2*g.pause, minPause), maxPause)
	g.timer = time.AfterFunc(timing.Jitter(g.pause), expire)
	if g.freed { // perhaps after the service had refused the job
		g.resume()
	}
}

// ended notes that a job has made room.
func (g *quotaGate) ended() {
	g.freed = g.isLimited()
	g.resume()
}

// resume lets one job try, if the gate is paused.
func (g *quotaGate) resume() {
	if !g.isPaused() {
		return
	}
	g.timer.Stop()
	g.timer = nil
	g.allowance = 1
	g.freed = false
}

// lift makes the gate unlimited.
func (g *quotaGate) lift() {
	g.resume()
	*g = quotaGate{round: g.round}
}
