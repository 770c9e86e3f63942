package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/testutil/envtest"
)

// faultVariable makes the test binary run as the program, and names the fault of its tasks.
const faultVariable = "FIRST_TEST_FAULT"

func TestMain(m *testing.M) {
	switch os.Getenv(faultVariable) {
	case "":
		envtest.Clear()
		m.Run()
		return
	case "error":
		tasks[0].Func = func(context.Context, *client.Group) error { return errors.New("disk full") }
	case "panic":
		tasks[0].Func = func(context.Context, *client.Group) error {
			fmt.Println("about to panic")
			panic("a bug")
		}
	case "slow":
		var writers atomic.Int32
		for i := range 2 { // both write orders
			tasks[i].Func = func(context.Context, *client.Group) error {
				defer writers.Add(-1)
				if writers.Add(1) > 1 {
					return errors.New("two concurrent writers")
				}
				time.Sleep(200 * time.Millisecond)
				return nil
			}
		}
	}
	main()
}

func TestProgramReportsEveryJob(t *testing.T) {
	for fault, want := range map[string]struct {
		code  int
		texts []string
	}{
		"none":  {0, []string{"etl-a writes orders with token", "etl-a finished"}},
		"slow":  {0, []string{"etl-a finished"}},
		"error": {1, []string{"etl-a failed: disk full"}},
		"panic": {1, []string{"about to panic", "etl-a failed: panic: a bug"}},
	} {
		t.Run(fault, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			cmd := exec.CommandContext(ctx, os.Args[0])
			cmd.Env = append(os.Environ(), faultVariable+"="+fault)
			out, err := cmd.Output()
			if cmd.ProcessState.ExitCode() != want.code {
				t.Errorf("got error %v, want exit code %d", err, want.code)
			}
			for _, text := range append(want.texts, "etl-b finished", "etl-c finished") {
				if strings.Count(string(out), text) != 1 {
					t.Errorf("want %q once, got:\n%s", text, out)
				}
			}
		})
	}
}

func TestTokensIncreaseAcrossRuns(t *testing.T) {
	var tokens [2]uint64
	for i := range tokens {
		cmd := exec.CommandContext(t.Context(), os.Args[0])
		cmd.Env = append(os.Environ(), faultVariable+"=none")
		out, err := cmd.Output()
		if err != nil {
			t.Fatal(err)
		}
		_, rest, _ := strings.Cut(string(out), "customers with token")
		if _, err := fmt.Sscan(rest, &tokens[i]); err != nil {
			t.Fatalf("no token in %q: %v", out, err)
		}
	}
	if tokens[1] <= tokens[0] {
		t.Errorf("got token %d after a restart, want more than %d", tokens[1], tokens[0])
	}
}
