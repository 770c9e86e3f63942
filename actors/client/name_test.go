package client_test

import (
	"context"
	"testing"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/locktest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestOnlyAJobWithoutANameIsMarkedAsHavingADefaultName(t *testing.T) {
	locktest.Run(t, func(t *testing.T, env *locktest.Env) {
		labels := map[string]string{"team": "x"}
		for _, name := range []string{"", "nightly"} {
			job := client.Job{Name: name, Locks: []client.Claim{client.Lock("L")}, Metadata: labels}
			_, err := env.Client.Run(t.Context(), job, func(ctx context.Context, _ *client.Group) error {
				resp, err := env.Client.Do(ctx, &pb.Request{Op: &pb.Request_GetLock{GetLock: &pb.GetLockRequest{Lock: "L"}}})
				got := resp.GetGetLock().GetLock().GetHolders()[0].Session.Metadata
				if isMarked := got[pb.MetadataDefaultName] != ""; isMarked != (name == "") || got["team"] != "x" {
					t.Errorf("the job %q has the labels %v", name, got)
				}
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
		}
	})
}
