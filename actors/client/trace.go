package client

import (
	"context"
	"errors"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
)

const (
	tracerName   = "github.com/leasekeeper/lkactor/actors/client"
	waitSpanName = "lkactor.wait"
	// maxTracedLocks limits the names in a span, because a job can have thousands of locks.
	maxTracedLocks = 16
)

// traceWait starts a span for the wait of a job, if ctx carries one to be its parent. The caller
// must pass the result of the wait to end.
func traceWait(ctx context.Context, job *Job, start time.Time) (end func(error)) {
	parent := trace.SpanFromContext(ctx)
	if !parent.SpanContext().IsValid() {
		return func(error) {}
	}
	provider := parent.TracerProvider()
	if parent.SpanContext().IsRemote() {
		provider = otel.GetTracerProvider() // a span from a message's header has no provider
	}

	var locks []string
	for _, c := range job.Locks[:min(len(job.Locks), maxTracedLocks)] {
		locks = append(locks, c.lock)
	}
	_, span := provider.Tracer(tracerName).Start(ctx, waitSpanName, trace.WithTimestamp(start), trace.WithAttributes(
		attribute.String("lkactor.job", job.Name),
		attribute.StringSlice("lkactor.locks", locks),
	))
	return func(err error) {
		if errors.Is(err, errDone) {
			span.SetAttributes(attribute.Bool("lkactor.skipped", true))
		} else if err != nil {
			span.SetStatus(codes.Error, err.Error())
		}
		span.End()
	}
}
