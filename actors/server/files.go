package server

import (
	"fmt"
	"math"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A member stops if it cannot open a file for its log, so clients never get all of the process's
// file descriptors. The limit is divided into a reserve, anonymous connections and the users'
// connections.
const (
	// The reserve is 1/reservedFileFraction of the limit. It is at least minReservedFiles, unless
	// that is over half of the limit. The members' port takes up to 256 of those for unfinished
	// handshakes. The rest is for the log, snapshots, the history and the other members.
	reservedFileFraction = 16
	minReservedFiles     = 384
	// Anonymous connections, which have not authenticated yet, use at most 1/anonymousFileFraction
	// of the limit.
	anonymousFileFraction = 4
)

// divideFiles returns how many anonymous connections, and how many of all users together, may be
// open under a limit of file descriptors.
func divideFiles(limit uint64) (anonymous, owned int) {
	files := int(min(limit, math.MaxInt32))
	reserved := min(max(files/reservedFileFraction, minReservedFiles), files/2)
	anonymous = max(1, min(maxAnonymousConns, files/anonymousFileFraction))
	return anonymous, files - reserved - anonymous
}

// connLimit returns how many connections a user with a quota may keep open on each member.
func connLimit(quota actors.Quota) int { return quota.Sessions + quota.Watches + quota.InFlight }

// CheckFileLimit returns an error if the process has too few file descriptors for the connections
// of users with these quotas, one for each user. A server still works then, but closes the excess
// connections after one call each.
//
// Unstable: it is exported for the lkactor command, and any release may change it.
func CheckFileLimit(quotas []actors.Quota) error {
	var wanted int64
	for _, quota := range quotas {
		wanted += int64(connLimit(quota))
	}
	limit := openFileLimit()
	if _, owned := divideFiles(limit); int64(owned) < wanted {
		return fmt.Errorf("the limit of %d open files leaves room for %d connections, but the quotas allow %d; %s",
			limit, owned, wanted, raiseFileLimit)
	}
	return nil
}

const raiseFileLimit = "raise the hard limit (ulimit -Hn, or LimitNOFILE under systemd)"

// errCannotPark ends a long poll on a connection that is over a limit, and so is not kept open.
// Such connections count as anonymous, and a new one replaces the oldest. If polls could wait on
// them, they would displace each other, and keepalives too.
func errCannotPark() *pb.Error {
	err := pb.Errorf(pb.Reason_REASON_OUTCOME_UNKNOWN, "the member cannot keep a waiting call open, because it has too "+
		"many connections for the user's quota or for its limit of open files")
	err.RetryAfter = durationpb.New(time.Second)
	return err
}

// errNoFiles describes a connection that is not kept open because of the limit of open files.
func errNoFiles(owned int) *pb.Error {
	err := pb.Errorf(pb.Reason_REASON_LIMIT_EXCEEDED, "the limit of open files leaves room for only %d connections, "+
		"so others close after one call; %s", owned, raiseFileLimit)
	err.Field = "open_files"
	return err
}
