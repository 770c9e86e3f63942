//go:build unix

package run

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/actors/plumbing/transport"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file limits and reports the wait of "lkactor run" and "acquire" for their locks.

var (
	errWaitOver       = fmt.Errorf("--wait has elapsed: %w", transport.ErrDeadline)
	errConnectTimeout = fmt.Errorf("no response within --connect-timeout: %w", transport.ErrDeadline)
)

// A waitClock enforces --wait and --connect-timeout while run acquires its locks.
//
// Only the time spent in queues counts toward --wait, so a slow service cannot make run give up on
// a free lock. A wait for a quota or for an overloaded service counts as a queue. --connect-timeout
// limits each other period.
//
// If a waiting job's credentials are rejected, the client rereads their files, and run exits with
// 77 after about 15 s. A running job treats that as an outage. A waiting job that gets SIGKILL or
// SIGSTOP stays queued until its session expires. If it is granted the lock meanwhile, its
// --min-hold applies.
type waitClock struct {
	flags     *lockFlags
	cancel    context.CancelCauseFunc
	timer     *time.Timer
	connectBy time.Time     // when the first --connect-timeout elapses
	waited    time.Duration // in earlier queues
	queued    time.Time     // when the request joined its queue, or zero
}

// startWaitClock returns a context that is canceled with errWaitOver or errConnectTimeout. The
// caller must stop the clock.
func (f *lockFlags) startWaitClock(ctx context.Context) (context.Context, *waitClock) {
	w := &waitClock{flags: f, connectBy: time.Now().Add(f.conn.Timeout)}
	ctx, w.cancel = context.WithCancelCause(ctx)
	w.cancelAfter(f.conn.Timeout, errConnectTimeout)
	return ctx, w
}

func (w *waitClock) cancelAfter(d time.Duration, cause error) {
	w.timer = time.AfterFunc(d, func() { w.cancel(cause) })
}

func (w *waitClock) stop() { w.timer.Stop() }

// enterQueue lets the wait continue until both --wait and atLeast have elapsed.
func (w *waitClock) enterQueue(atLeast time.Duration) {
	w.stop()
	if w.queued.IsZero() {
		w.queued = time.Now()
	}
	if w.flags.hasWait {
		remaining := w.flags.wait - w.waited - time.Since(w.queued)
		w.cancelAfter(max(remaining, atLeast), errWaitOver)
	}
}

func (w *waitClock) leaveQueue() {
	if w.queued.IsZero() {
		return
	}
	w.stop()
	w.waited += time.Since(w.queued)
	w.queued = time.Time{}
	w.cancelAfter(w.flags.conn.Timeout, errConnectTimeout)
}

// observe follows the calls of [client.OnWait].
func (w *waitClock) observe(resp *pb.AcquireResponse) {
	if resp.Position > 0 {
		w.enterQueue(0)
	} else {
		w.leaveQueue()
	}
}

// observeLimit follows the calls of [client.Job.OnLimit].
func (w *waitClock) observeLimit(refusal error) {
	if isQuotaFull(refusal) {
		w.enterQueue(0)
		return
	}
	// A short --wait must not make a job give up on an overloaded service sooner than on a silent one.
	w.enterQueue(time.Until(w.connectBy))
}

// longWait is how long a request waits before --verbose names the holder.
const longWait = 3 * time.Second

// A waitPrinter prints a line about each lock that prolongs a long wait, and another at its end.
// It prints a lock again if its size has changed, because the earlier line would then mislead.
type waitPrinter struct {
	stderr   io.Writer
	start    time.Time
	locks    []string          // the quoted names of those that it has printed
	sizes    map[string]string // what it last printed about the size of each
	quota    bool              // it has printed a line about a quota
	overload bool              // it has printed a line about an overload
}

// observeLimit follows the calls of [client.Job.OnLimit]. An overload is usually brief, so it is
// reported only if verbose is set.
func (p *waitPrinter) observeLimit(refusal error, verbose bool) {
	switch full := isQuotaFull(refusal); {
	case full && !p.quota:
		p.quota = true
	case !full && !p.overload && verbose:
		p.overload = true
	default:
		return
	}
	cli.PrintLine(p.stderr, fmt.Sprintf("lkactor: waiting, because %v", refusal))
}

func isQuotaFull(err error) bool {
	rejection, _ := errors.AsType[*pb.Error](err)
	return rejection.GetQuotaFull()
}

// observe follows the calls of [client.OnWait].
func (p *waitPrinter) observe(lock string, waited time.Duration, resp *pb.AcquireResponse) {
	if resp.Position == 0 || waited < longWait {
		return
	}
	size := cli.SizeClause(resp.Size)
	lastSize, printed := p.sizes[lock]
	if printed && size == lastSize {
		return
	}
	if !printed {
		p.locks = append(p.locks, strconv.Quote(lock))
	}
	p.sizes[lock] = size
	cli.PrintLine(p.stderr, cli.WaitNotice(lock, resp))
}

// finish reports that the job has all its locks.
func (p *waitPrinter) finish() {
	if len(p.locks) > 0 {
		waited := cli.ShortDuration(time.Since(p.start))
		cli.PrintLine(p.stderr, fmt.Sprintf("lkactor: acquired %s after %s", strings.Join(p.locks, ", "), waited))
	}
}

// blockers describes the stored size, the holders and the minimum hold in resp, each on a new line.
func blockers(resp *pb.AcquireResponse) string {
	const newLine = "\n  "
	var text strings.Builder
	if resp != nil && resp.Size != nil {
		text.WriteString(newLine + pb.DescribeSize(*resp.Size))
	}
	for _, h := range resp.GetHolders() {
		text.WriteString(newLine + cli.FormatHolderInDetail(h))
	}
	if hold := resp.GetMinHold(); hold != nil {
		text.WriteString(newLine + cli.FormatMinHold(hold))
	}
	return text.String()
}

// queueIsFull reports whether the service refused the request because of --max-queue.
func (f *lockFlags) queueIsFull(resp *pb.AcquireResponse) bool {
	return !f.neverWaits() && resp.GetStatus() == pb.AcquireStatus_ACQUIRE_STATUS_LOCKED
}
