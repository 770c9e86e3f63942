// Package request is the part of the engine that classifies the requests of the API in one table
// and checks their arguments and their sender's role. The sequencer, the server and the Go client
// all consult it. The package is plumbing, with no compatibility promise.
//
// Nothing here depends on the engine's state. Everything is safe for concurrent use.
package request

import (
	"reflect"

	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// A Trait is a property that several kinds of request share.
type Trait uint16

const (
	// Query marks a request that only reads the state, and so needs no log entry (E2).
	Query Trait = 1 << iota
	// Large marks a query whose response can fill a whole page.
	Large
	// Session marks a request by which a job manages its own session and leases (N1 to N7, N14).
	Session
	// Reserved marks a request that renews or ends a session, lease or request. Such requests have
	// their own capacity, so they do not wait for the user's other requests. The retry of an
	// acquire has its own capacity too, but only the sequencer can recognize one.
	Reserved
	// Store marks a request that changes the store, and may be large.
	Store
	// NotIdempotent marks a request that must not be retried after an unknown outcome, because a late
	// copy could undo a later request (N12, N16).
	NotIdempotent
	// Audited marks a request that intervenes in the jobs of other users (N9, N16).
	Audited
	// DescribesState marks a command whose response can be much larger than the request.
	DescribesState
	// ListsLeases marks a command whose response lists all the leases of a session.
	ListsLeases
	// ChangesLeases marks a command that ends or revokes all the leases of a session.
	ChangesLeases
)

// A scope says where the sender of a request needs its role.
type scope uint8

const (
	// anyPrefix is enough for queries, whose responses are redacted, and for requests that affect
	// only the sender's own sessions (N1). A user who loses the role on one prefix can therefore
	// still release the locks under it.
	anyPrefix scope = iota
	// itsLock is the lock that the request names, or all of them if it names several.
	itsLock
	// allLocks is the empty prefix.
	allLocks
)

const (
	viewer = access.RoleViewer
	user   = access.RoleUser
	admin  = access.RoleAdmin
)

// kinds has one row for each field of pb.Request.
var kinds = index(
	row[*pb.OpenSessionRequest](user, anyPrefix, Session, validateOpenSession),
	row[*pb.KeepAliveRequest](user, anyPrefix, Session|Reserved|DescribesState|ListsLeases, validateKeepAlive),
	row[*pb.CloseSessionRequest](user, anyPrefix, Session|Reserved|ChangesLeases|DescribesState, checkSessionID),
	row[*pb.AcquireRequest](user, itsLock, Session|DescribesState, validateAcquire),
	row[*pb.CancelAcquireRequest](user, anyPrefix, Session|Reserved, validateCancelAcquire),
	row[*pb.RenewRequest](user, itsLock, Session|Reserved, validateRenew),
	row[*pb.ReleaseRequest](user, anyPrefix, Session|Reserved, validateRelease),
	row[*pb.MarkDoneRequest](user, itsLock, Session, validateMarkDone),

	row[*pb.WriteRequest](user, itsLock, Store|NotIdempotent, validateWrite),
	row[*pb.DeleteRequest](user, itsLock, Store|NotIdempotent, validateDelete),
	row[*pb.ReadRequest](user, itsLock, Query, validateRead),

	row[*pb.RevokeRequest](admin, itsLock, Audited, validateRevoke),
	row[*pb.RevokeSessionRequest](admin, allLocks, Audited|DescribesState|ChangesLeases, checkSessionID),
	row[*pb.ResizeRequest](admin, itsLock, Audited|NotIdempotent, checkLock),

	row[*pb.GetLockRequest](viewer, itsLock, Query|Large, checkLock),
	row[*pb.GetSessionRequest](viewer, anyPrefix, Query|Large, checkSessionID),
	row[*pb.GetWaitChainRequest](viewer, anyPrefix, Query|Large, checkSessionID),
	row[*pb.GetStatsRequest](viewer, anyPrefix, Query|Large, validateGetStats),
	row[*pb.ListLocksRequest](viewer, anyPrefix, Query|Large, validateListLocks),
	row[*pb.ListSessionsRequest](viewer, anyPrefix, Query|Large, validateListSessions),
	row[*pb.ListEventsRequest](viewer, anyPrefix, Query|Large, validateListEvents),
	row[*pb.ListProblemsRequest](viewer, anyPrefix, Query|Large, validateListProblems),
)

// A kind is one row of the table.
type kind struct {
	message  reflect.Type
	role     access.Role
	scope    scope
	traits   Trait
	validate func(message any) *pb.Error
}

func row[M any](role access.Role, scope scope, traits Trait, validate func(M) *pb.Error) *kind {
	return &kind{
		message:  reflect.TypeFor[M](),
		role:     role,
		scope:    scope,
		traits:   traits,
		validate: func(message any) *pb.Error { return validate(message.(M)) },
	}
}

func index(rows ...*kind) map[reflect.Type]*kind {
	byMessage := make(map[reflect.Type]*kind)
	for _, k := range rows {
		byMessage[k.message] = k
	}
	return byMessage
}

// Message returns the message that req wraps, such as a *pb.AcquireRequest, or nil if req is empty.
func Message(req *pb.Request) proto.Message {
	if req.GetOp() == nil {
		return nil
	}
	// The generated wrapper of a oneof field is a struct with a single field.
	wrapper := reflect.ValueOf(req.Op).Elem()
	return wrapper.Field(0).Interface().(proto.Message)
}

// Is reports whether req has any of the given traits. An empty request has none.
func Is(req *pb.Request, traits Trait) bool {
	message := Message(req)
	k := kinds[reflect.TypeOf(message)]
	return k != nil && k.traits&traits != 0
}

// IsProbe reports whether req asks for nothing but the current revision. Clients use such requests
// to find a working member.
func IsProbe(req *pb.Request) bool {
	r := req.GetListEvents()
	return r != nil && r.AfterRevision == nil && r.PollTimeout == nil
}

// SessionID returns the session_id field of req, or "" if it has none.
func SessionID(req *pb.Request) string {
	if message, ok := Message(req).(withSessionID); ok {
		return message.GetSessionId()
	}
	return ""
}

// Validate checks the arguments of req. It returns a REASON_INVALID_ARGUMENT error for the first
// invalid field, or nil.
func Validate(req *pb.Request) *pb.Error {
	message := Message(req)
	k := kinds[reflect.TypeOf(message)]
	if k == nil {
		return Invalid("op", "must be set")
	}
	return k.validate(message)
}

// Authorize returns a REASON_PERMISSION_DENIED error unless u may send req. It lets an empty
// request pass, because [Validate] gives a better error.
func Authorize(u *access.User, req *pb.Request) *pb.Error {
	message := Message(req)
	if message == nil {
		return nil
	}
	k := kinds[reflect.TypeOf(message)]
	if k == nil {
		return pb.Errorf(pb.Reason_REASON_PERMISSION_DENIED, "permission denied: there is no rule for %T", message)
	}
	if k.scope == allLocks {
		return access.Require(u, k.role, "")
	}
	for _, claim := range req.GetAcquire().GetLocks() {
		if err := access.Require(u, k.role, claim.GetLock()); err != nil && claim.GetLock() != "" {
			return err
		}
	}
	if k.scope == itsLock {
		// A request without a lock name is invalid, which is a better error than a denial.
		if lock := message.(withLock).GetLock(); lock != "" {
			return access.Require(u, k.role, lock)
		}
	}
	return access.RequireAny(u, k.role)
}
