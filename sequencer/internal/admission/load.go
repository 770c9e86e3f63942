package admission

import (
	"math/bits"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// sampleInterval is the shortest time between two samples of the scheduling delay.
	sampleInterval = 100 * time.Millisecond
	// A process is overloaded if at least minSlowSamples of its last 16 samples exceed
	// maxSchedulingDelay. A single pause, such as a garbage collection, is no overload.
	maxSchedulingDelay = 50 * time.Millisecond
	minSlowSamples     = 3
	// maxSampleGap is the time without requests after which the samples are forgotten.
	maxSampleGap = time.Second
	// overloadRetryAfter is the least time for which a refused client waits.
	overloadRetryAfter = time.Second
)

// A LoadMeter measures how long a runnable goroutine of this process waits for a processor. Raft
// and keepalives wait in that same queue, whatever has filled it. It is safe for concurrent use.
type LoadMeter struct {
	// Yield waits for a processor. It is runtime.Gosched, except in tests.
	Yield func()
	// OnLimit, if not nil, is called when a call is refused. It must be safe for concurrent use.
	OnLimit func(user string, err *pb.Error)

	mu       sync.Mutex
	sampling bool
	sampled  time.Time // when the latest sample ended
	slow     uint16    // a bit for each of the latest samples, set if it was slow
}

// Overloaded reports whether the process is overloaded. It takes samples in the background, but
// only while it is being called, so an idle process does not wake up.
func (m *LoadMeter) Overloaded() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if gap := time.Since(m.sampled); gap >= sampleInterval && !m.sampling {
		if gap > maxSampleGap {
			m.slow = 0
		}
		m.sampling = true
		go m.sample(time.Now())
	}
	return bits.OnesCount16(m.slow) >= minSlowSamples
}

func (m *LoadMeter) sample(began time.Time) {
	m.Yield() // a new goroutine skips the queue, but one that yields goes to its end
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sampling = false
	m.sampled = time.Now()
	m.slow <<= 1
	if m.sampled.Sub(began) > maxSchedulingDelay {
		m.slow |= 1
	}
}

// Admit returns the calls that may proceed. While this process is overloaded, it refuses to open
// sessions for a server's users, so that the open sessions stay alive. Calls without a user come
// from embedded clients, and are never refused.
func (m *LoadMeter) Admit(calls []*Call) []*Call {
	fromServer := len(calls) > 0 && calls[0].User != nil
	if !fromServer || !m.Overloaded() {
		return calls
	}
	var admitted []*Call
	for _, call := range calls {
		if call.Request.GetOpenSession() == nil {
			admitted = append(admitted, call)
			continue
		}
		err := pb.Errorf(pb.Reason_REASON_NOT_LOGGED,
			"the service is overloaded and opens no new sessions; retry after %v", overloadRetryAfter)
		err.Field = "load"
		err.RetryAfter = durationpb.New(overloadRetryAfter)
		if m.OnLimit != nil {
			m.OnLimit(call.User.Name, err)
		}
		call.Reply(err.Response())
	}
	return admitted
}
