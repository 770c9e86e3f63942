package durable

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

// A task is a step on the path of a request that should end promptly. Its text appears in errors.
type task string

const (
	taskPropose task = "committing a log entry"
	taskWrite   task = "writing to " + logFile
	taskApply   task = "applying a log entry"
	taskAccept  task = "accepting forwarded calls"
)

// A taskMonitor times the tasks of one member. It is safe for concurrent use, and its methods never
// wait for a task.
type taskMonitor struct {
	timeout time.Duration // a member is stalled while a task has run for this long
	onBegin func(task)    // nil except in tests

	mu      sync.Mutex
	running []*runningTask // oldest first, and at most one for each goroutine
	slow    []slowTask     // oldest first, and each shorter than the ones before it
}

type runningTask struct {
	task  task
	began time.Time
}

// maxSlowTasks limits the slow tasks that a taskMonitor remembers.
const maxSlowTasks = 64

// A slowTask is a task that has ended after more than its share of the timeout.
type slowTask struct {
	ended    time.Time
	duration time.Duration
}

// A stall is the state of a member with an overdue task. The zero value means that there is none.
type stall struct {
	Task     task          `json:"task"`
	Duration time.Duration `json:"duration"`
}

func (s stall) String() string {
	return fmt.Sprintf("stalled for %v while %s", s.Duration.Round(100*time.Millisecond), s.Task)
}

// begin records the start of a task. The caller must call end when the task is over.
func (m *taskMonitor) begin(t task) (end func()) {
	r := &runningTask{t, time.Now()}
	m.mu.Lock()
	m.running = append(m.running, r)
	m.mu.Unlock()
	if m.onBegin != nil {
		m.onBegin(t)
	}
	return func() { m.end(r) }
}

func (m *taskMonitor) end(r *runningTask) {
	m.mu.Lock()
	defer m.mu.Unlock()
	i := slices.Index(m.running, r)
	m.running = slices.Delete(m.running, i, i+1)
	if !m.isSlow(r) {
		return
	}
	// An earlier task that was no longer than this one cannot matter any more.
	duration := time.Since(r.began)
	m.slow = slices.DeleteFunc(m.slow, func(s slowTask) bool { return s.duration <= duration })
	if len(m.slow) == maxSlowTasks {
		m.slow = slices.Delete(m.slow, 0, 1)
	}
	m.slow = append(m.slow, slowTask{ended: time.Now(), duration: duration})
}

// isSlow reports whether r has used more than its share of the timeout. A proposal has four steps:
// the leader's write, the network, a follower's write and the application.
func (m *taskMonitor) isSlow(r *runningTask) bool { return time.Since(r.began) >= m.timeout/4 }

// stall returns the member's current stall, if any.
func (m *taskMonitor) stall() stall {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.running) == 0 {
		return stall{}
	}
	s := stall{Duration: time.Since(m.running[0].began)}
	if s.Duration < m.timeout {
		return stall{}
	}
	// Tasks wait for those that they have started, so the newest slow one is the cause.
	for _, r := range m.running {
		if m.isSlow(r) {
			s.Task = r.task
		}
	}
	return s
}

// longestSlowTask returns the duration of the longest slow task that is running or has ended during
// the last d, or 0 if there is none.
func (m *taskMonitor) longestSlowTask(d time.Duration) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	var longest time.Duration
	if len(m.running) > 0 && m.isSlow(m.running[0]) {
		longest = time.Since(m.running[0].began)
	}
	for _, s := range m.slow {
		if time.Since(s.ended) < d {
			longest = max(longest, s.duration)
		}
	}
	return longest
}
