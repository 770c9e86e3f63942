package repeat

import (
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

func TestR2_Label(t *testing.T) {
	for _, test := range []struct {
		result lease.Result
		want   string
	}{
		{lease.Result{Outcome: lease.Granted}, "granted"},
		{lease.Result{Outcome: lease.Queued}, "queued"},
		{lease.Result{Outcome: lease.Deadlocked}, "deadlock"},
		{lease.Result{Outcome: lease.Renewed}, "renewed"},
		{lease.Result{Outcome: lease.Released}, "released"},
		{lease.Result{Outcome: lease.Withdrawn}, "withdrawn"},
		{lease.Result{Outcome: lease.Written}, "ok"},
		{lease.Result{Outcome: lease.Value, Value: "v"}, "v"},
		{lease.Result{Outcome: lease.Value}, "other"},
		{lease.Result{Outcome: lease.Inspected}, "other"},
		{lease.Result{Outcome: lease.Reported}, "other"},
		{lease.Result{Code: lease.InvalidArguments}, "error: invalid arguments"},
		{lease.Result{Code: lease.UnknownOperation}, "error: unknown operation"},
		{lease.Result{Code: lease.InvalidTTL}, "error: invalid ttl"},
		{lease.Result{Code: lease.ClientBusy}, "error: client busy"},
		{lease.Result{Code: lease.NotHolder}, "error: not holder"},
		{lease.Result{Code: lease.StaleToken}, "error: stale token"},
	} {
		if got := Label(&test.result); got != test.want {
			t.Errorf("Label of %+v = %q, want %q", test.result, got, test.want)
		}
	}
}
