package inspect

import (
	"context"
	"fmt"

	"github.com/dustin/go-humanize/english"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file adds refusing leases to "lkactor why". A lease refuses a job if the job fails because
// the lock is held, as with --wait 0s. Such a job is never in a queue, so without this list a hung
// holder would seem to block nothing.

// maxRefusingLeases limits a list of refusing leases. In a fleet, every running cron job has one,
// and only the first ones are of interest.
const maxRefusingLeases = 20

// printRefusingLeases prints a table of the leases that have refused requests, if there are any.
func printRefusingLeases(ctx context.Context, c *client.Client, out *cli.Reporter) error {
	leases, err := listRefusingLeases(ctx, c, &pb.ListProblemsRequest{PageSize: maxRefusingLeases})
	if err != nil || len(leases) == 0 {
		return err
	}
	if !out.JSON {
		if err := out.Print(nil, "\nLeases that have refused jobs:"); err != nil {
			return err
		}
	}
	return cli.Table[*pb.RefusingLease]{
		Header: []string{"REFUSED", "SESSION", "HOST", "LOCK", "LAST REFUSAL", "HELD BY THEN", "ID", "METADATA"},
		Rows: func(l *pb.RefusingLease) [][]string {
			return [][]string{{
				fmt.Sprint(l.Refusals),
				cli.Cell(l.Session.Name),
				cli.HostCell(l.Session),
				cli.Cell(l.Lock),
				cli.Rounded(l.RefusedAgo) + " ago",
				cli.Rounded(l.HeldFor),
				cli.Cell(l.Session.Id),
				cli.UserAndMetadata(l.Session),
			}}
		},
	}.Print(out, leases)
}

// addRefusals adds the refusing leases of the lock and the sessions that the user asked about.
func (t *waitTree) addRefusals(ctx context.Context) error {
	var requests []*pb.ListProblemsRequest
	if t.lock != nil {
		requests = append(requests, &pb.ListProblemsRequest{Lock: t.lock.Name})
	}
	for _, id := range t.sessions[:len(t.sessions)-t.omittedSessions] {
		requests = append(requests, &pb.ListProblemsRequest{SessionId: id})
	}

	seen := make(map[string]bool) // a session is often named after its lock
	for _, req := range requests {
		req.PageSize = maxRefusingLeases
		leases, err := listRefusingLeases(ctx, t.client, req)
		if err != nil {
			return err
		}
		for _, l := range leases {
			if seen[l.Lock] {
				continue
			}
			seen[l.Lock] = true
			t.refusing = append(t.refusing, cli.APIJSON{Message: l})
			t.print(0, "%s has refused %s for %s, most recently %v ago, when it had held the lock for %v",
				cli.SessionLabel(l.Session), english.Plural(int(l.Refusals), "request", ""),
				escape.Terminal(l.Lock), cli.Rounded(l.RefusedAgo), cli.Rounded(l.HeldFor))
		}
	}
	return nil
}

// listRefusingLeases returns the current leases that match req and have made an acquire fail. Those
// that had been held the longest by then come first.
func listRefusingLeases(ctx context.Context, c *client.Client, req *pb.ListProblemsRequest) ([]*pb.RefusingLease, error) {
	resp, err := c.Do(ctx, &pb.Request{Op: &pb.Request_ListProblems{ListProblems: req}})
	if err != nil {
		return nil, fmt.Errorf("list problems: %w", err)
	}
	return resp.GetListProblems().GetRefusingLeases(), nil
}
