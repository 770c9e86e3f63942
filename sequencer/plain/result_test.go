package plain

import "testing"

func TestR2_Label(t *testing.T) {
	for _, test := range []struct {
		result Result
		want   string
	}{
		{Result{Outcome: Granted}, "granted"},
		{Result{Outcome: Queued}, "queued"},
		{Result{Outcome: Deadlocked}, "deadlock"},
		{Result{Outcome: Renewed}, "renewed"},
		{Result{Outcome: Released}, "released"},
		{Result{Outcome: Withdrawn}, "withdrawn"},
		{Result{Outcome: Written}, "ok"},
		{Result{Outcome: Value, Value: "v"}, "v"},
		{Result{Outcome: Value}, "other"},
		{Result{Outcome: Inspected}, "other"},
		{Result{Outcome: Reported}, "other"},
		{Result{Code: InvalidArguments}, "error: invalid arguments"},
		{Result{Code: UnknownOperation}, "error: unknown operation"},
		{Result{Code: InvalidTTL}, "error: invalid ttl"},
		{Result{Code: ClientBusy}, "error: client busy"},
		{Result{Code: NotHolder}, "error: not holder"},
		{Result{Code: StaleToken}, "error: stale token"},
	} {
		if got := test.result.Label(); got != test.want {
			t.Errorf("Label of %+v = %q, want %q", test.result, got, test.want)
		}
	}
}
