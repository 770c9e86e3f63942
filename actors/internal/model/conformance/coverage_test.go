package conformance

import (
	"slices"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// specialCases are the labels of [reference.Live.Reached] that do not depend on a status.
var specialCases = []string{
	"A1 wait chain with several links",
	"E4 drop raises the floor",
	"E4 floor raises a record",
	"E4 floor rejects a write",
	"E4 minimum hold prevents a drop",
	"E4 value prevents a drop",
	"L1 more than 20 holders",
	"N2 more than 20 leases",
	"N2 TTL raised",
	"N2 lower TTL ignored",
	"N3 waiter and holder expire together",
	"N4 lease expires before its session",
	"N5 higher seq withdraws",
	"N5 max_queue exceeded",
	"N5 max_queue reached",
	"N5 retry with different arguments",
	"N6 higher seq withdraws",
	"N7 renew of a revoked lease",
	"N7 renew without a deadline",
	"N7 renew would shorten",
	"N8 abort grants another candidate",
	"N8 cycle is truncated",
	"N8 more than 4 victims",
	"N8 several victims",
	"N8 victim is the requester",
	"N8 victim waits for a semaphore",
	"N8 younger bystander is spared",
	"N9 force clears a minimum hold",
	"N9 force ends a lease",
	"N9 force ends a session",
	"N9 revoked lease expires before its session",
	"N9 revoked session was waiting",
	"N10 late cancel",
	"N10 late skip_min_hold",
	"N10 minimum hold blocks",
	"N10 revoked lease leaves no hold",
	"N10 skip_min_hold",
	"N11 abort raises a need",
	"N11 circular holder is left out",
	"N11 cycle stays",
	"N11 deadlock beside a harmless cycle",
	"N11 limit blocks",
	"N11 slot fills a gap",
	"N11 victim needs only some holders",
	"N11 wait chain has a circular holder",
	"N12 read finds a value",
	"N12 token was never issued",
	"N13 below only a queued version",
	"N13 below the recorded version",
	"N13 grant lowers a rewritten record",
	"N13 inherits a wait",
	"N13 newer version has gone",
	"N13 record is not a version",
	"N13 replacement is a deadlock victim",
	"N13 replaces ahead of a semaphore waiter",
	"N13 replaces during a minimum hold",
	"N13 replaces several",
	"N14 done precedes locked",
	"N14 done precedes replaced",
	"N14 oldest value is dropped",
	"N14 repeated with a stale token",
	"N14 repeated with a token that was never issued",
	"N14 stale token",
	"N14 withdrawal lets a reader in",
	"N14 withdraws for a rewritten record",
	"N14 withdraws several",
	"N15 already holds a later lock",
	"N15 cancel releases the remaining leases",
	"N15 deadlock during a release",
	"N15 deadlock during a turn after a resize",
	"N15 deadlock during an expiry",
	"N15 deadlock during another request",
	"N15 done at a turn",
	"N15 done on arrival",
	"N15 done while keeping",
	"N15 keeps after 16 moves",
	"N15 kept lease is released",
	"N15 kept lease is revoked",
	"N15 max_queue while keeping",
	"N15 min_hold starts after the lease",
	"N15 moves to the end",
	"N15 moves to the end while keeping",
	"N15 new request without locks",
	"N15 no_wait of another lock",
	"N15 outdated while keeping",
	"N15 place lowers a need harmlessly",
	"N15 releases after ACQUIRE_STATUS_CANCELED",
	"N15 releases after ACQUIRE_STATUS_DEADLOCK",
	"N15 releases after ACQUIRE_STATUS_DONE",
	"N15 releases after ACQUIRE_STATUS_LOCKED",
	"N15 releases after ACQUIRE_STATUS_REPLACED",
	"N15 retry with a different set",
	"N15 search wraps around",
	"N15 session ends while keeping",
	"N15 several sets have their turn",
	"N15 takes a lock ahead of its queue",
	"N15 takes a lock while queued",
	"N15 ttl starts after the lease",
	"N15 version waits behind a later arrival",
	"N16 abort lets a waiter join",
	"N16 abort raises a need",
	"N16 circular holder above the limit 1",
	"N16 circular holder of a paused pool",
	"N16 drop forgets the limit",
	"N16 idle lock is known as a pool",
	"N16 more than 4 victims",
	"N16 one victim",
	"N16 resize grants",
	"N16 resume aborts",
	"N16 set arrives at an idle paused pool",
	"N16 set keeps at an idle paused pool",
	"N16 set moves to an idle paused pool",
	"N16 several victims",
	"N16 size blocks below the limit",
	"N16 size prevents a drop",
	"N16 slot above the limit",
	"N16 turn after victims",
	"N16 turn is due before a victim is chosen",
	"N16 unset aborts",
	"N16 unset grants",
	"N16 victim is a set that keeps",
	"N16 victim waits for another lock",
	"N16 victim waits for the pool",
	"T2 command exactly at a deadline",
	"T2 command just before a deadline",
}

// Errors and invalid fields that the state machine itself can report.
const (
	reasons = `REASON_INVALID_ARGUMENT REASON_SESSION_NOT_FOUND REASON_STALE_REQUEST REASON_STALE_TOKEN
		REASON_LEASE_NOT_FOUND REASON_PERMISSION_DENIED REASON_NOT_A_POOL`
	invalidFields = `name ttl metadata session_id seq lock mode min_hold limit poll_timeout token key value latest once
		locks locks[1].lock locks[1].mode locks[1].ttl locks[1].min_hold locks[1].limit locks[1].latest locks[1].once`
)

// unmodeled lists the requests whose responses the rules leave to the implementation.
var unmodeled = []string{"list_events", "list_problems", "get_stats"}

func countOutcome(reached map[string]int, o outcome) {
	for field := range o.response.ProtoReflect().Range {
		reached[string(field.Name())]++
	}
	if e := o.response.GetError(); e != nil {
		reached[e.Reason.String()]++
		reached["invalid "+e.Field]++
	}
	for _, e := range o.events {
		reached[e.Type.String()]++
		reached[e.Cause.String()]++
	}
}

// checkRequests fails unless every kind of request succeeded at least once.
func checkRequests(t *testing.T, reached map[string]int) {
	t.Helper()
	ops := new(pb.Request).ProtoReflect().Descriptor().Fields()
	for i := range ops.Len() {
		name := string(ops.Get(i).Name())
		if reached[name] == 0 && !slices.Contains(unmodeled, name) {
			t.Errorf("no random log has a successful %s; add it to the actions of package randomlog", name)
		}
	}
}

// checkCoverage fails if the random logs missed a special case, error, status, event or cause.
func checkCoverage(t *testing.T, reached map[string]int) {
	t.Helper()
	// These types occur only in the history, and do not come from the state machine.
	events := slices.DeleteFunc(names(pb.EventType_name), func(name string) bool {
		t := pb.EventType(pb.EventType_value[name])
		return t > pb.EventType_EVENT_TYPE_SESSION_ENDED && t <= pb.EventType_EVENT_TYPE_GAP
	})
	labels := slices.Concat(specialCases, strings.Fields(reasons), events, names(pb.Cause_name))
	for field := range strings.FieldsSeq(invalidFields) {
		labels = append(labels, "invalid "+field)
	}
	for _, status := range names(pb.AcquireStatus_name) {
		labels = append(labels, "N5 retry in "+status, "N6 cancel in "+status, "N15 retry without locks in "+status)
	}
	for _, label := range labels {
		t.Logf("%7d %s", reached[label], label)
		if reached[label] == 0 {
			t.Errorf("no random log reached %q", label)
		}
	}
}

// names returns the names of an enum's non-zero values.
func names(enum map[int32]string) (list []string) {
	for value, name := range enum {
		if value != 0 {
			list = append(list, name)
		}
	}
	slices.Sort(list)
	return list
}
