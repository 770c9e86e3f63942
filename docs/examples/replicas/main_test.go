//go:build integration

package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/testutil/envtest"
	"github.com/leasekeeper/lkactor/actors/testutil/sqltest"
)

const replicaVariable = "REPLICAS_TEST_MAIN" // makes the test binary a replica

func TestMain(m *testing.M) {
	if os.Getenv(replicaVariable) != "" {
		main()
		return
	}
	envtest.Clear()
	m.Run()
}

// start starts a replica. nextToken waits for its next job.
func start(ctx context.Context, t *testing.T, url string) (cmd *exec.Cmd, nextToken func() int64) {
	cmd = exec.CommandContext(ctx, os.Args[0])
	cmd.Env = append(os.Environ(), replicaVariable+"=1", "DATABASE_URL="+url)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	return cmd, func() (token int64) {
		for lines.Scan() {
			if _, err := fmt.Sscanf(lines.Text(), "exporting with token %d", &token); err == nil {
				return token
			}
		}
		t.Fatal("the replica has ended without a job")
		return 0
	}
}

func TestStandbyTakesOverAfterSIGTERM(t *testing.T) {
	postgres, err := sqltest.Postgres()
	if err != nil {
		t.Fatal(err)
	}
	defer postgres.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	stop := func(cmd *exec.Cmd) {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		if err := cmd.Wait(); err != nil {
			t.Errorf("a drained replica has ended with %v", err)
		}
	}

	first, firstToken := start(ctx, t, sqltest.PostgresDSN(postgres.Addr))
	firstToken()
	second, secondToken := start(ctx, t, sqltest.PostgresDSN(postgres.Addr))
	before := firstToken()
	stop(first)
	if after := secondToken(); after <= before {
		t.Errorf("token %d follows token %d", after, before)
	}
	stop(second)
}
