package join

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/peer"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// This file has the two requests that work before a member has joined a cluster: Probe asks it to
// describe itself, and Invite makes it join.

const (
	// reportPath responds with a Report.
	reportPath = "/report"
	// invitePath makes the receiver join the sender's cluster.
	invitePath = "/invite"

	maxReportBytes = 64 << 10
)

// A Report is what a member says about itself, before and after it has joined a cluster.
type Report struct {
	Identity member.Identity `json:"identity"`
	// Joined is set if the member belongs to Identity.Cluster for good.
	Joined bool `json:"joined"`
	// Stored is where its log ended when it started.
	Stored store.Position `json:"stored"`
	// Listed and TokenFloor are its settings. Listed has the addresses of all members by name.
	Listed     map[string]string `json:"listed"`
	TokenFloor lease.Token       `json:"token_floor"`
	// Version is the newest cluster version that it supports.
	Version uint32 `json:"version"`
	// Time is its wall clock.
	Time time.Time `json:"time"`

	Health
}

// Health describes a member's Raft node.
type Health struct {
	Committed uint64 `json:"committed"` // a log index
	Applied   uint64 `json:"applied"`   // a log index
	Leader    uint64 `json:"leader"`    // an ID, or 0
	// Problem says why the member cannot get requests served by the leader that it knows.
	Problem string `json:"problem,omitempty"`
	// NotReady says why the member is not ready. Unlike Problem, it is also set if the member knows
	// no leader or is catching up.
	NotReady string `json:"not_ready,omitempty"`
}

// Probe returns another member's report. It dials a new connection, so that it also notices a
// firewall that spares established ones. If to has the ID 0, it must match only by name.
func Probe(ctx context.Context, dialer *peer.Dialer, to member.Member) (*Report, error) {
	ctx, cancel := context.WithTimeout(ctx, dialer.Timeout())
	defer cancel()
	response, err := dialer.Post(ctx, to, reportPath, nil)
	if err != nil {
		return nil, err
	}
	defer response.Close()
	report := new(Report)
	if err := json.NewDecoder(io.LimitReader(response, maxReportBytes)).Decode(report); err != nil {
		return nil, fmt.Errorf("reading the status of %s: %w", to.Address, err)
	}
	if name := report.Identity.Name; name != to.Name {
		return nil, &WrongNameError{Want: to, Got: name}
	}
	return report, nil
}

// A WrongNameError means that a member's address belongs to another member.
type WrongNameError struct {
	Want member.Member
	Got  string
}

func (e *WrongNameError) Error() string {
	return fmt.Sprintf("the member at %s is named %q, not %q", e.Want.Address, e.Got, e.Want.Name)
}

// Invite makes a member join this member's cluster. It is idempotent.
func Invite(ctx context.Context, dialer *peer.Dialer, to member.Member) error {
	ctx, cancel := context.WithTimeout(ctx, dialer.Timeout())
	defer cancel()
	response, err := dialer.Post(ctx, to, invitePath, nil)
	if err != nil {
		return err
	}
	return response.Close()
}
