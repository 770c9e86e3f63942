package server

import (
	"errors"
	"math"
	"net/http"
	"strconv"

	"connectrpc.com/connect"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// reasonHeader carries the name of an error's reason, for clients that do not decode details.
const reasonHeader = "Lkactor-Reason"

// statusCode returns the standard RPC code for a reason, for the clients and proxies that know
// nothing of reasons. The codes are part of the protocol (A3).
func statusCode(reason pb.Reason) connect.Code {
	switch reason {
	case pb.Reason_REASON_INVALID_ARGUMENT:
		return connect.CodeInvalidArgument
	case pb.Reason_REASON_SESSION_NOT_FOUND:
		return connect.CodeNotFound
	case pb.Reason_REASON_STALE_REQUEST, pb.Reason_REASON_STALE_TOKEN, pb.Reason_REASON_LEASE_NOT_FOUND,
		pb.Reason_REASON_CLUSTER_STATE, pb.Reason_REASON_NOT_A_POOL:
		return connect.CodeFailedPrecondition
	case pb.Reason_REASON_UNAUTHENTICATED:
		return connect.CodeUnauthenticated
	case pb.Reason_REASON_PERMISSION_DENIED:
		return connect.CodePermissionDenied
	case pb.Reason_REASON_LIMIT_EXCEEDED:
		return connect.CodeResourceExhausted
	case pb.Reason_REASON_NOT_LOGGED, pb.Reason_REASON_OUTCOME_UNKNOWN, pb.Reason_REASON_STOPPED:
		return connect.CodeUnavailable
	case pb.Reason_REASON_REVISION_OUT_OF_RANGE:
		return connect.CodeOutOfRange
	}
	return connect.CodeInternal
}

// asError returns the *pb.Error that err wraps or has as its RPC detail. For any other error, the
// outcome of the request is unknown.
func asError(err error) *pb.Error {
	if e, ok := errors.AsType[*pb.Error](err); ok {
		return e
	}
	if rpc, ok := errors.AsType[*connect.Error](err); ok {
		for _, detail := range rpc.Details() {
			value, _ := detail.Value()
			if e, ok := value.(*pb.Error); ok {
				return e
			}
		}
	}
	return pb.Errorf(pb.Reason_REASON_OUTCOME_UNKNOWN, "outcome unknown: %v", err)
}

// rpcError returns the wire form of err. In JSON, Connect renders the detail as details[0].debug.
func rpcError(err error) *connect.Error {
	e := asError(err)
	rpc := connect.NewError(statusCode(e.Reason), e)
	rpc.Meta().Set(reasonHeader, e.Reason.String())
	if e.RetryAfter != nil {
		seconds := math.Ceil(e.RetryAfter.AsDuration().Seconds())
		rpc.Meta().Set("Retry-After", strconv.Itoa(int(seconds)))
	}
	detail, detailErr := connect.NewErrorDetail(e)
	if detailErr == nil {
		rpc.AddDetail(detail)
	}
	return rpc
}

// writeError fails r in the protocol that its content type selects.
func writeError(w http.ResponseWriter, r *http.Request, err error) {
	_ = connect.NewErrorWriter().Write(w, r, rpcError(err))
}
