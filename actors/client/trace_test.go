package client_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
)

// startTrace returns a context with a new span, and the recorder of the spans that end.
func startTrace(t *testing.T) (context.Context, *tracetest.SpanRecorder) {
	recorder := tracetest.NewSpanRecorder()
	provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder))
	ctx, _ := provider.Tracer("test").Start(t.Context(), "caller")
	return ctx, recorder
}

// onlySpan checks that one span has ended since the last call, as a child of the span in ctx.
func onlySpan(ctx context.Context, t *testing.T, recorder *tracetest.SpanRecorder) sdktrace.ReadOnlySpan {
	t.Helper()
	spans := recorder.Ended()
	recorder.Reset()
	if len(spans) != 1 {
		t.Fatalf("%d spans have ended, want 1", len(spans))
	}
	wantEqual(t, "name", spans[0].Name(), "lkactor.wait")
	wantEqual(t, "parent", spans[0].Parent().SpanID(), trace.SpanContextFromContext(ctx).SpanID())
	return spans[0]
}

func attributeOf(span sdktrace.ReadOnlySpan, key attribute.Key) attribute.Value {
	set := attribute.NewSet(span.Attributes()...)
	value, _ := set.Value(key)
	return value
}

func TestSpanCoversTheWaitButNotTheWork(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		holder := open(t, c, "holder")
		acquire(t, holder, "b")
		time.AfterFunc(time.Minute, func() { _ = holder.Close() })
		ctx, recorder := startTrace(t)
		check(t, run(ctx, c, claims("b a"), func(workCtx context.Context, _ *client.Group) error {
			wantEqual(t, "span of the work", trace.SpanFromContext(workCtx), trace.SpanFromContext(ctx))
			time.Sleep(time.Hour)
			return nil
		}))
		span := onlySpan(ctx, t, recorder)
		wantEqual(t, "duration", span.EndTime().Sub(span.StartTime()), time.Minute)
		wantEqual(t, "status", span.Status().Code, codes.Unset)
		wantEqual(t, "job", attributeOf(span, "lkactor.job").AsString(), "a")
		wantEqual(t, "locks", fmt.Sprint(attributeOf(span, "lkactor.locks").AsStringSlice()), "[a b]")
	})
}

func TestSpanSaysWhyTheWorkDidNotBegin(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		wantEqual(t, "first job", outcome(t.Context(), c, once("v")), "ran")
		ctx, recorder := startTrace(t)
		wantEqual(t, "second job", outcome(ctx, c, once("v")), "skipped")
		span := onlySpan(ctx, t, recorder)
		wantEqual(t, "skipped", attributeOf(span, "lkactor.skipped").AsBool(), true)
		wantEqual(t, "status of a skip", span.Status().Code, codes.Unset)

		acquire(t, open(t, c, "holder"), "0")
		var wide []client.Claim
		for i := range 100 {
			wide = append(wide, client.Lock(fmt.Sprint(i), client.NoWait()))
		}
		err := run(ctx, c, wide, noWork)
		wantError(t, err, client.ErrLocked)
		span = onlySpan(ctx, t, recorder)
		wantEqual(t, "status of a refusal", span.Status(), sdktrace.Status{Code: codes.Error, Description: err.Error()})
		wantEqual(t, "listed locks", len(attributeOf(span, "lkactor.locks").AsStringSlice()), 16)
	})
}

func TestGlobalProviderContinuesARemoteTraceButStartsNone(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		local, recorder := startTrace(t)
		otel.SetTracerProvider(trace.SpanFromContext(local).TracerProvider())
		defer otel.SetTracerProvider(noop.NewTracerProvider())
		check(t, run(t.Context(), c, claims("a"), noWork))
		remote := trace.ContextWithRemoteSpanContext(t.Context(), trace.SpanContextFromContext(local))
		check(t, run(remote, c, claims("a"), noWork))
		onlySpan(remote, t, recorder)
	})
}

func TestSpanCoversTheWaitOfAParkedJob(t *testing.T) {
	inBubble(t, func(t *testing.T, _ *actors.Engine, c *client.Client) {
		acquire(t, open(t, c, "holder"), "L")
		nothing := func(context.Context, *client.Group) error { return nil }
		for c.Backlog() == 0 {
			go run(t.Context(), c, claims("L"), nothing)
			synctest.Wait()
		}
		ctx, recorder := startTrace(t)
		runner := c.NewRunner(ctx, client.Job{Locks: claims("L"), Wait: time.Minute})
		resumed := make(chan struct{})
		runner.Park(ctx, func() { close(resumed) })
		<-resumed
		_, err := runner.Run(ctx, nothing)
		wantError(t, err, client.ErrLocked)
		span := onlySpan(ctx, t, recorder)
		wantEqual(t, "duration", span.EndTime().Sub(span.StartTime()), time.Minute)
	})
}
