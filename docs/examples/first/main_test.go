package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/testutil/envtest"
)

// faultVariable makes the test binary run as the program, and names the fault of its first task.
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
	}
	main()
}

func TestProgramReportsEveryJob(t *testing.T) {
	for fault, want := range map[string]struct {
		code  int
		texts []string
	}{
		"none":  {0, []string{"etl-a writes orders with token", "etl-a finished"}},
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
