package inspect

import (
	"fmt"
	"testing"

	"github.com/leasekeeper/lkactor/actors/admin"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli/clitest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestWhyListsTheLocksOfASet(t *testing.T) {
	c := clitest.StartWideJob(t)
	why := func(all bool) *waitTree {
		tree := newWaitTree(NewWhy(), c, all)
		if err := tree.build(t.Context(), "job", false, false); err != nil {
			t.Fatal(err)
		}
		return tree
	}
	clitest.WantTexts(t, why(false).text.String(),
		"for 1500 locks, now for in/0001, position 1",
		`job asked for 1500 locks: 2 busy, 1 kept, 1497 free
  busy  in/0001 (shared)
  busy  in/1499 (shared)
  kept  in/0000 (shared)
  free  in/0002 (shared)
`,
		"1,490 more locks not shown", "lkactor revoke --session job")

	full := why(true)
	clitest.WantTexts(t, full.text.String(), "free  in/1498")
	if n := len(full.requests[0].Message.(*pb.Session).Requested); n != 1500 {
		t.Errorf("the JSON has %d locks, want all 1500", n)
	}
}

func TestTablesMarkASet(t *testing.T) {
	c := clitest.StartWideJob(t)
	lock, err := admin.New(c).GetLock(t.Context(), "in/0001")
	if err != nil {
		t.Fatal(err)
	}
	clitest.WantTexts(t, fmt.Sprint(lockRows(lock)), "1500 locks")
	session, err := admin.New(c).GetSession(t.Context(), "job")
	if err != nil {
		t.Fatal(err)
	}
	clitest.WantTexts(t, waitingForCell(session), "in/0001 +1499")
}
