package member

import (
	"fmt"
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
