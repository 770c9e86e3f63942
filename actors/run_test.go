package actors_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/internal/reference"
)

func TestRunPassesEveryCase(t *testing.T) {
	cases, err := reference.Cases("internal/reference/testdata/cases")
	if err != nil {
		t.Fatal(err)
	}
	system := actor.NewActorSystem()
	t.Cleanup(system.Shutdown)
	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) {
			t.Parallel() // the calls share one system
			want := "[" + strings.Join(c.Expect, ",") + "]"
			for name, system := range map[string]*actor.ActorSystem{"actors": system, "inline": nil} {
				got, err := actors.Run(t.Context(), system, c.Log)
				if err != nil || string(got) != want {
					t.Errorf("%s: got %s, %v\nwant %s", name, got, err, want)
				}
			}
		})
	}
}

func TestRunHonorsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	results, err := actors.Run(ctx, nil, []byte(`[["inspect", 0, "L"]]`))
	if results != nil || !errors.Is(err, context.Canceled) {
		t.Errorf("got %s, %v; want no results and context.Canceled", results, err)
	}
}
