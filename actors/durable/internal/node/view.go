package node

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
)

// A View is what a member knows about the leader. It may be out of date, and is immutable.
type View struct {
	Term uint64
	// Leader has the ID 0 if none is known. It is this member only once its state machine leads.
	Leader member.Member
	// Context is canceled when the term or the leader changes, and when the node stops.
	Context context.Context

	cancel context.CancelFunc
}

// A currentView holds the latest View. It is safe for concurrent use.
type currentView struct {
	parent context.Context

	mu   sync.Mutex // serializes set
	view atomic.Pointer[View]
}

func (c *currentView) init(parent context.Context) {
	c.parent = parent
	c.view.Store(c.newView(0, member.Member{}))
}

func (c *currentView) newView(term uint64, leader member.Member) *View {
	ctx, cancel := context.WithCancel(c.parent)
	return &View{Term: term, Leader: leader, Context: ctx, cancel: cancel}
}

// set records the leader of a term, unless a later term is known. It returns the latest view.
func (c *currentView) set(term uint64, leader member.Member) *View {
	c.mu.Lock()
	defer c.mu.Unlock()
	old := c.view.Load()
	unchanged := term == old.Term && leader.ID == old.Leader.ID
	if unchanged || term < old.Term {
		return old
	}
	next := c.newView(term, leader)
	c.view.Store(next)
	old.cancel()
	return next
}
