package actors_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/asynkron/protoactor-go/actor"
	"go.opentelemetry.io/otel/metric/noop"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/internal/model/reference"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
)

func TestReplayArrayPassesEveryCase(t *testing.T) {
	cases, err := reference.Cases("internal/model/reference/testdata/cases")
	if err != nil {
		t.Fatal(err)
	}
	system := systemtest.New(t)
	// With metrics, Proto.Actor takes other paths to spawn an actor and to deliver a message.
	metered := systemtest.New(t, actor.WithMetricProviders(noop.NewMeterProvider()))
	systems := map[string]*actor.ActorSystem{"actors": system, "actors with metrics": metered, "inline": nil}
	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) {
			t.Parallel() // the calls share the systems
			want := "[" + strings.Join(c.Expect, ",") + "]"
			for name, system := range systems {
				got, err := actors.ReplayArray(t.Context(), system, c.Log)
				if err != nil || string(got) != want {
					t.Errorf("%s: got %s, %v\nwant %s", name, got, err, want)
				}
			}
		})
	}
}

func TestReplayArrayHonorsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	results, err := actors.ReplayArray(ctx, nil, []byte(`[["inspect", 0, "L"]]`))
	if results != nil || !errors.Is(err, context.Canceled) {
		t.Errorf("got %s, %v; want no results and context.Canceled", results, err)
	}
}

func TestReplayLinesWritesResultsUpToASyntaxError(t *testing.T) {
	log := strings.NewReader(`["acquire", 0, "a", "L", 30]` + "\nnot JSON\n")
	var results strings.Builder
	err := actors.ReplayLines(t.Context(), nil, log, &results)
	if syntax, ok := errors.AsType[*actors.SyntaxError](err); !ok || syntax.Line != 2 {
		t.Errorf("got error %v, want a syntax error in line 2", err)
	}
	const want = `["granted",1,30]` + "\n"
	if got := results.String(); got != want {
		t.Errorf("got results %q, want %q", got, want)
	}
}

func TestReplayLinesSkipsAByteOrderMark(t *testing.T) {
	var results strings.Builder
	err := actors.ReplayLines(t.Context(), nil, strings.NewReader("\ufeff"+`["acquire",0,"a","L",30]`), &results)
	if want := `["granted",1,30]` + "\n"; err != nil || results.String() != want {
		t.Errorf("got %q and the error %v, want %q", &results, err, want)
	}
}
