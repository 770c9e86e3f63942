package join

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/peer"
	"github.com/leasekeeper/lkactor/actors/durable/internal/store"
)

// newJoiner returns the joiner of member a, which has the ID 1.
func newJoiner(s *store.Store, c *store.Contents) *Joiner {
	c.Identity.Format = member.Format
	c.Identity.Name = "a"
	c.Identity.ID = 1
	return New(Config{Store: s, Contents: c, Now: time.Now, Health: func() Health { return Health{} }})
}

func TestLoneMemberChecksEachPeer(t *testing.T) {
	const removed = 9
	ours := member.Identity{Cluster: uuid.New()}
	end := store.Position{Term: 3, Index: 10}
	j := newJoiner(nil, &store.Contents{
		Identity: ours,
		Snapshot: store.Snapshot{Position: end},
		Members:  &member.Table{Members: []member.Member{{ID: 1, Voter: true}}, Removed: []member.Member{{ID: removed}}},
	})
	joined := func(stored store.Position, health Health) Report {
		return Report{Identity: ours, Joined: true, Stored: stored, Health: health}
	}
	for name, test := range map[string]struct {
		report Report
		want   string // in the error, or empty for none
	}{
		"empty, with our list":     {Report{Listed: map[string]string{"a": "a:1", "b": "b:1"}}, ""},
		"empty, waiting to join":   {Report{Listed: map[string]string{"b": "b:1"}}, ""},
		"empty, with another list": {Report{Listed: map[string]string{"b": "b:1", "c": "c:1"}}, "list, b=b:1,c=c:1;"},
		"in another cluster":       {Report{Identity: member.Identity{Cluster: uuid.New()}, Joined: true}, "another one"},
		"at the same entry":        {joined(end, Health{Applied: 10}), ""},
		"following us":             {joined(end, Health{Leader: 1}), ""},
		"following a removed one":  {joined(end, Health{Leader: removed}), ""},
		"following another":        {joined(end, Health{Leader: 2}), "old copy"},
		"has applied more":         {joined(end, Health{Applied: 11}), "old copy"},
		"has stored more":          {joined(store.Position{Term: 3, Index: 11}, Health{}), "old copy"},
		"has stored a later term":  {joined(store.Position{Term: 4, Index: 5}, Health{}), "old copy"},
	} {
		err := j.checkPeerOfLoneMember(&test.report)
		if (err == nil) != (test.want == "") || !strings.Contains(fmt.Sprint(err), test.want) {
			t.Errorf("%s: got %v, want %q", name, err, test.want)
		}
	}
}

func TestFirstInvitationIsFinal(t *testing.T) {
	dir := t.TempDir()
	s, contents, err := store.Open(dir, store.Options{})
	if err != nil {
		t.Fatal(err)
	}
	j := newJoiner(s, contents)
	if err := j.setFounders([]member.Member{{ID: 1}, {ID: 2}}, false); err != nil {
		t.Fatal(err)
	}
	first := uuid.New()
	for _, step := range []struct {
		cluster  uuid.UUID
		accepted bool
	}{{uuid.Nil, false}, {first, true}, {first, true}, {uuid.New(), false}} {
		if err := j.acceptInvitation(peer.Sender{Cluster: step.cluster}); (err == nil) != step.accepted {
			t.Errorf("%+v: got %v", step, err)
		}
	}
	if j.setFounders([]member.Member{{ID: 1}, {ID: 3}}, true) == nil {
		t.Error("an invited member has founded a cluster")
	}

	err = errors.Join(s.Close(), store.Inspect(dir, func(c *store.Contents) error {
		if c.Identity.Cluster != first || len(c.Identity.Founders) > 0 {
			t.Errorf("the stored identity is %+v, want the first cluster and no founders", c.Identity)
		}
		return nil
	}))
	if err != nil {
		t.Fatal(err)
	}
}

func TestReasonsForWaitingAreLoggedEverMoreSlowly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		l := reasonLog{logger: slog.New(slog.NewTextHandler(&out, nil))}
		var logged []int // seconds
		for second := range 200 {
			reason := fmt.Errorf("attempt %d", min(second, 116))
			l.log(errStarting)
			l.log(reason)
			if out.Len() > 0 {
				logged = append(logged, second)
			}
			if strings.Contains(out.String(), errStarting.Error()) {
				t.Fatalf("a normal start was logged: %s", &out)
			}
			out.Reset()
			time.Sleep(time.Second)
		}
		if got, want := fmt.Sprint(logged), "[0 1 4 11 26 56 86 116]"; got != want {
			t.Errorf("logged after %s seconds, want %s", got, want)
		}
	})
}
