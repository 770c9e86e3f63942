package member

import (
	"fmt"
	"slices"
	"testing"
)

func TestApply(t *testing.T) {
	voter := Member{ID: 1, Name: "a", Address: "a:1", Voter: true}
	learner := Member{ID: 2, Name: "b", Address: "b:1"}
	removed := Member{ID: 3, Name: "c"}
	unknown := Member{ID: 4, Name: "c", Address: "c:1"}
	table := &Table{Members: []Member{voter, learner}, Removed: []Member{removed}}

	for _, test := range []struct {
		change Change
		want   string // the voters, the learners and the removed members; empty if the change is ignored
	}{
		{Change{AddLearner, unknown}, "[1] [2 4] [c/3]"},
		{Change{Promote, learner}, "[1 2] [] [c/3]"},
		{Change{Remove, learner}, "[1] [] [c/3 b/2]"},
		{Change{SetAddress, voter}, "[1] [2] [c/3]"},
		{Change{AddLearner, voter}, ""},
		{Change{AddLearner, removed}, ""},
		{Change{Promote, removed}, ""},
		{Change{Promote, unknown}, ""},
		{Change{SetAddress, unknown}, ""},
		{Change{Remove, removed}, ""},
		{Change{Remove, voter}, ""},
	} {
		var got string
		if next := table.Apply(test.change); next != table {
			got = fmt.Sprint(next.ConfState().Voters, next.ConfState().Learners, next.Removed)
		}
		if got != test.want {
			t.Errorf("%v: got %q, want %q", test.change, got, test.want)
		}
	}
	if !table.IsRemovedName("c") || table.Apply(Change{AddLearner, unknown}).IsRemovedName("c") {
		t.Error("a name must count as removed until another member has it")
	}
}

func TestApplyReturnsANewTable(t *testing.T) {
	a := Member{ID: 1, Name: "a", Address: "a:1", Voter: true}
	b := Member{ID: 2, Name: "b", Address: "b:1"}
	c := Member{ID: 3, Name: "c", Address: "c:1"}
	for _, test := range []struct {
		change Change
		want   []Member
	}{
		{Change{AddLearner, Member{ID: 4, Name: "d", Voter: true}}, []Member{a, b, c, {ID: 4, Name: "d"}}},
		{Change{Promote, Member{ID: 2}}, []Member{a, {ID: 2, Name: "b", Address: "b:1", Voter: true}, c}},
		{Change{SetAddress, Member{ID: 1, Address: "z:1"}}, []Member{{ID: 1, Name: "a", Address: "z:1", Voter: true}, b, c}},
		{Change{Remove, Member{ID: 2}}, []Member{a, c}},
	} {
		table := &Table{Members: []Member{a, b, c}}
		if got := table.Apply(test.change).Members; !slices.Equal(got, test.want) {
			t.Errorf("%v: got %#v, want %#v", test.change, got, test.want)
		}
		if !slices.Equal(table.Members, []Member{a, b, c}) {
			t.Errorf("%v: the old table has changed to %#v", test.change, table.Members)
		}
	}
}

// A member that takes itself for the only voter campaigns at once.
func TestIsOnlyVoter(t *testing.T) {
	voter := Member{ID: 1, Voter: true}
	for _, test := range []struct {
		members []Member
		want    bool
	}{
		{[]Member{voter}, true},
		{[]Member{voter, {ID: 2}}, true},
		{[]Member{voter, {ID: 2, Voter: true}}, false},
		{[]Member{{ID: 1}}, false},
		{nil, false},
	} {
		if got := (&Table{Members: test.members}).IsOnlyVoter(1); got != test.want {
			t.Errorf("%#v: got %v", test.members, got)
		}
	}
}

func TestCheckFormat(t *testing.T) {
	for version := range Format + 2 {
		if err := CheckFormat(version); (err == nil) != (version == Format) {
			t.Errorf("CheckFormat(%d) = %v", version, err)
		}
	}
}
