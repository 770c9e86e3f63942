// Package contexttest supports lkactor's own tests with a context for testing cancellation. It is
// plumbing, with no compatibility promise.
package contexttest

import (
	"context"
	"time"
)

// WithSlowCancel returns a context whose cancellation reaches derived contexts only after delay. An
// ordinary context with thousands of children behaves similarly, but not predictably.
func WithSlowCancel(delay time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := WithSlowCancelCause(delay)
	return ctx, func() { cancel(nil) }
}

// WithSlowCancelCause is like WithSlowCancel, but the cancellation has a cause. With the cause
// [context.DeadlineExceeded], the context behaves as if it had reached a deadline.
func WithSlowCancelCause(delay time.Duration) (context.Context, context.CancelCauseFunc) {
	parent, cancel := context.WithCancelCause(context.Background())
	child, release := context.WithCancel(parent)
	return slowContext{child, parent, delay}, func(cause error) {
		cancel(cause)
		release()
	}
}

type slowContext struct {
	context.Context
	parent context.Context
	delay  time.Duration
}

// Value hides the embedded context from package context, which then has to call AfterFunc. It still
// finds the cause, in the parent.
func (c slowContext) Value(key any) any { return c.parent.Value(key) }

func (c slowContext) Err() error {
	err := c.Context.Err()
	if err != nil && context.Cause(c.parent) == context.DeadlineExceeded {
		return context.DeadlineExceeded
	}
	return err
}

func (c slowContext) AfterFunc(f func()) (stop func() bool) {
	return context.AfterFunc(c.Context, func() { time.AfterFunc(c.delay, f) })
}
