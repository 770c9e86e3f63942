package machine

import (
	"cmp"
	"strings"

	"github.com/google/btree"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file indexes the waiting nested jobs by their parents; see [pb.MetadataParents]. The index
// is derived from the sessions, and only queries read it (A6).

// A nestedWait says that a waiting session names a parent, which need not be open.
type nestedWait struct {
	user   string // of the nested job, so that no other user's session can match
	parent string
	age    lease.Age
	job    *lease.ClientInfo
}

type nestedIndex struct{ waits *btree.BTreeG[nestedWait] }

func newNestedIndex() nestedIndex {
	return nestedIndex{btree.NewG(btreeDegree, func(a, b nestedWait) bool {
		order := cmp.Or(strings.Compare(a.parent, b.parent), strings.Compare(a.user, b.user), cmp.Compare(a.age, b.age))
		return order < 0
	})}
}

// update records whether a session is waiting.
func (x nestedIndex) update(job *lease.ClientInfo, waiting bool) {
	for _, parent := range pb.Parents(job.Metadata) {
		w := nestedWait{user: job.User, parent: parent, age: job.Age, job: job}
		if waiting {
			x.waits.ReplaceOrInsert(w)
		} else {
			x.waits.Delete(w)
		}
	}
}

// NestedWaiters returns the n oldest waiting sessions of parent's user that name it as a parent.
func (r Reader) NestedWaiters(parent *lease.ClientInfo, n int) (jobs []SessionInfo) {
	for w := range ascend(r.m.live.nested.waits, nestedWait{user: parent.User, parent: parent.ID}) {
		if w.parent != parent.ID || w.user != parent.User || len(jobs) == n {
			break
		}
		jobs = append(jobs, r.SessionOf(w.job))
	}
	return jobs
}
