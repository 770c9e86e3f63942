package repeat

import "github.com/leasekeeper/lkactor/lockactor/lease"

var labels = [...]string{
	lease.Granted:    "granted",
	lease.Queued:     "queued",
	lease.Deadlocked: "deadlock",
	lease.Renewed:    "renewed",
	lease.Released:   "released",
	lease.Withdrawn:  "withdrawn",
	lease.Written:    "ok",
	lease.Value:      "other", // null
	lease.Inspected:  "other",
	lease.Reported:   "other",
	lease.Repeated:   "other",
}

// failureLabels is indexed by lease.Code. It saves an allocation for each failed run.
var failureLabels = func() (texts [lease.StaleToken + 1]string) {
	for code := lease.InvalidArguments; code <= lease.StaleToken; code++ {
		texts[code] = "error: " + code.Error()
	}
	return texts
}()

// Label returns the key under which a repeat counts r (R2): the result itself if it is a string,
// its first element if it is a list, and otherwise "other".
func Label(r *lease.Result) string {
	switch {
	case r.Outcome == lease.Failed:
		return failureLabels[r.Code]
	case r.Value != "":
		return r.Value
	}
	return labels[r.Outcome]
}
