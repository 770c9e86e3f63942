package client

import "github.com/leasekeeper/lkactor/sequencer/pb"

// This file names the messages of the wire schema that the API exposes, so that programs need not
// import package pb.

// A SessionInfo is the part of a session that never changes, such as its ID, name and metadata. See
// [pb.SessionInfo] for its fields.
type SessionInfo = pb.SessionInfo

// A Holder is a lease together with its session. See [pb.Holder] for its fields.
type Holder = pb.Holder

// A WaitEdge is one step of a deadlock's cycle: a session, the lock that it waits for, and the
// session that blocks it. See [pb.WaitEdge] for its fields.
type WaitEdge = pb.WaitEdge

// An AcquireResponse has the queue position and the holders for a request that was not granted, or
// the cycle for a deadlock victim. See [pb.AcquireResponse] for its fields.
type AcquireResponse = pb.AcquireResponse

// An Error is a failure that the service reported, with a [Reason] and a message. See [pb.Error]
// for its fields.
type Error = pb.Error

// A Reason classifies an [Error]. Most reasons have an error variable, such as [ErrStaleToken], to
// test for with [errors.Is].
type Reason = pb.Reason

// ReasonNotLogged means that the request had no effect, for example because there is no leader. It
// is always safe to retry.
const ReasonNotLogged Reason = pb.Reason_REASON_NOT_LOGGED

// A Request is any request that a [Transport] delivers. Getters such as GetAcquire return nil
// unless it is of that kind. See [pb.Request].
type Request = pb.Request

// A Response is the result of a [Request], or an [Error], from which Error.Response creates one.
// See [pb.Response].
type Response = pb.Response
