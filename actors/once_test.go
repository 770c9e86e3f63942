package actors_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/durable"
)

// onceJobs have Once on their only lock, and on a later lock of a set.
var onceJobs = []client.Job{
	{Name: "single", Locks: []client.Claim{client.Lock("a", client.Once("monday"))}},
	{Name: "set", Locks: []client.Claim{client.Lock("b"), client.Lock("c", client.Once("monday"))}},
}

var latestJobs = []client.Job{
	{Name: "latest", Locks: []client.Claim{client.Lock("d", client.Latest(7))}},
	{Name: "set with latest", Locks: []client.Claim{client.Lock("e"), client.Lock("f", client.Latest(7))}},
}

func TestOnceAndLatestAreRefusedWithoutAJournal(t *testing.T) {
	_, c := start(t, actors.Config{})
	for _, job := range slices.Concat(onceJobs, latestJobs) {
		_, err := c.Run(t.Context(), job, func(context.Context, *client.Group) error {
			t.Errorf("%s: the work began", job.Name)
			return nil
		})
		if !errors.Is(err, client.ErrInvalidArgument) {
			t.Fatalf("%s: got %v, want ErrInvalidArgument", job.Name, err)
		}
		for _, remedy := range []string{"Config.Journal", "Config.ForgetOnce"} {
			if !strings.Contains(err.Error(), remedy) {
				t.Errorf("%s: %q does not name %s", job.Name, err, remedy)
			}
		}
	}
}

func TestOnceAndLatestWorkWithEitherRemedy(t *testing.T) {
	journal := must(durable.Open(t.TempDir(), durable.Config{}))
	t.Cleanup(func() { journal.Close() })
	for remedy, config := range map[string]actors.Config{"Journal": {Journal: journal}, "ForgetOnce": {ForgetOnce: true}} {
		_, c := start(t, config)
		for _, job := range latestJobs {
			if _, err := c.Run(t.Context(), job, func(context.Context, *client.Group) error { return nil }); err != nil {
				t.Errorf("%s with %s: %v", job.Name, remedy, err)
			}
		}
		for _, job := range onceJobs {
			runs := 0
			for range 2 {
				_, err := c.Run(t.Context(), job, func(context.Context, *client.Group) error {
					runs++
					return nil
				})
				if err != nil {
					t.Fatalf("%s with %s: %v", job.Name, remedy, err)
				}
			}
			if runs != 1 {
				t.Errorf("%s ran %d times with %s", job.Name, runs, remedy)
			}
		}
	}
}
