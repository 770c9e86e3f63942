//go:build integration

package client_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// With the integration tag, the simulation runs often enough to check its own coverage.
func init() { *seeds = 20 }

func TestEmbeddingProgramRuns(t *testing.T) {
	t.Parallel()
	_, program, _ := strings.Cut(readDocument(t, "EMBEDDING.md"), "```go\n")
	program, _, _ = strings.Cut(program, "```")
	file := filepath.Join(t.TempDir(), "main.go")
	check(t, os.WriteFile(file, []byte(program), 0o600))
	out, err := exec.CommandContext(t.Context(), "go", "run", file).CombinedOutput()
	if err != nil || !strings.Contains(string(out), "exporting with token 1") {
		t.Errorf("go run: %v\n%s", err, out)
	}
}

func TestAdminRetriesOnlyWithoutEffect(t *testing.T) {
	t.Parallel()
	target, _ := serve(t, startEngine(t), server.Config{})
	member := newFront(t, target, "http")
	c, calls := dial(t, member.address), 0
	err := c.Admin(timeout(t, time.Minute), func(ctx context.Context, admin pbconnect.AdminServiceClient) error {
		member.set([]fault{reject(pb.Reason_REASON_NOT_LOGGED), freeze}[calls])
		defer member.set(nil)
		calls++
		return errorOf(admin.TransferLeader(ctx, &pb.TransferLeaderRequest{}))
	})
	wantError(t, err, client.ErrOutcomeUnknown)
	wantEqual(t, "frozen member detected", strings.Contains(err.Error(), "stopped responding"), true)
	wantEqual(t, "calls", calls, 2)

	check(t, c.Close())
	wantError(t, c.Admin(t.Context(), nil), client.ErrClosed)
}
