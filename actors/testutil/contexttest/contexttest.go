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
	ctx, cancel := context.WithCancel(context.Background())
	return slowContext{ctx, delay}, cancel
}

type slowContext struct {
	context.Context
	delay time.Duration
}

// Value hides the embedded context from package context, which then has to call AfterFunc.
func (slowContext) Value(any) any { return nil }

func (c slowContext) AfterFunc(f func()) (stop func() bool) {
	return context.AfterFunc(c.Context, func() { time.AfterFunc(c.delay, f) })
}
