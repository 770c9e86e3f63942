package admission

import (
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/internal/wire"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/request"
)

// This file limits each user's queries and watches. The sequencer answers them between commands, so
// one user's reads could otherwise delay the locks of all others.

// maxReadBytes limits the responses to one user's queries in a round, which lasts from one batch of
// commands to the next. A query can be postponed at any time, so unlike a command it needs no
// estimate, and is charged afterwards for what it returned.
const maxReadBytes = wire.MaxPageBytes

// MayBypass reports whether a new call may be answered without being added to the queue. That is so
// for a query that overtakes none of its user's queued queries, if [Queue.MayRead] allows it.
// A query must pass through MayBypass or [Queue.Add] before any other method.
func (q *Queue) MayBypass(call *Call) bool {
	if !request.Is(call.Request, request.Query) {
		return false
	}
	user := q.bindAccount(call)
	return len(user.reads.queue) == 0 && q.MayRead(call)
}

// MayRead reports whether the user of a query may get another response in this round.
func (q *Queue) MayRead(call *Call) bool {
	user := call.account
	if user.readRound != q.round {
		user.readRound = q.round
		user.readBytes = 0
	}
	return user.readBytes < maxReadBytes
}

// ChargeRead charges the user of a query for its response, and for the cost that the machine or the
// feed has reported.
func (q *Queue) ChargeRead(call *Call, resp *pb.Response, cost int) {
	call.account.readBytes += bytesPerUnit + proto.Size(resp) + cost
}

// NextRound lets every user read again. The caller must call it after each proposal that it has
// applied.
func (q *Queue) NextRound() { q.round++ }

// MayWatch reports whether the user of a ListEvents call may have another such call parked.
func (q *Queue) MayWatch(call *Call) bool { return call.account.watches < call.account.quota.Watches }

// StartWatch counts a ListEvents call as parked until [Queue.EndWatch]. If its user is at the
// limit, StartWatch rejects the call and returns false.
func (q *Queue) StartWatch(call *Call) bool {
	if !q.MayWatch(call) {
		q.reject(call, access.LimitError("watches", call.account.quota.Watches))
		return false
	}
	call.account.watches++
	return true
}

// EndWatch undoes a successful [Queue.StartWatch].
func (q *Queue) EndWatch(call *Call) { call.account.watches-- }
