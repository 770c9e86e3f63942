//go:build linux

package main

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// This file lists the ways in which one user tries to overload the service, while the benchmark
// measures another user's latency.

const (
	prefix = "noisy/"

	// The limits of the API, and the default quotas. leasesPerSession is half of its quota.
	maxName          = 1 << 10
	maxValue         = 64 << 10
	maxBody          = 1 << 20
	maxBatch         = 1024
	sessionQuota     = 2000
	leaseQuota       = 10_000
	leasesPerSession = 1000
	storeQuota       = 16 << 20

	// The sizes of the floods.
	batchConns = 32
	unaryConns = 256
	manyConns  = 4096
)

// An attack is one way to overload the service.
type attack struct {
	name   string
	start  func(*attacker)  // builds up state, and returns once the flood has started
	landed func(tally) bool // reports whether the attack had its intended effect
}

var attacks = []attack{
	{"none", func(*attacker) {}, func(t tally) bool { return t.Served == 0 }},
	{"big-writes", bigWrites, served},
	{"fill-store", fillStore, reachedQuota},
	{"sessions", sessionFlood(time.Hour), reachedQuota},
	{"session-churn", sessionFlood(100 * time.Millisecond), served},
	{"leases", leaseFlood, reachedQuota},
	{"min-holds", minHoldFlood, reachedQuota},
	{"deadlock-search", deadlockSearch, served},
	{"deadlock-victims", deadlockVictims, served},
	{"keepalive-batches", keepAliveBatches, admitted},
	{"read-batches", readBatches, served},
	{"inspect-batches", inspectBatches, served},
	{"json-lists", jsonLists, served},
	{"watches", watchFlood, reachedQuota},
	{"slow-readers", slowReaders, served},
	{"unary", unaryFlood, served},
	{"websockets", webSocketFlood, served},
	{"slow-bodies", slowBodies("Authorization: Bearer " + attackerKey + "\r\n"), served},
	{"anonymous-bodies", slowBodies(""), served},
	{"anonymous-idle", idleConns, served},
	{"anonymous-readyz", readyzFlood, served},
}

func served(t tally) bool { return t.Served > 0 }

// admitted is like served, but also accepts rejections by the in-flight limit. They show that the
// attack filled its user's queue on the server, even if no batch finished before the attack ended.
func admitted(t tally) bool { return served(t) || t.Limits["in_flight"] > 0 }

func reachedQuota(t tally) bool {
	return t.Limits["sessions"]+t.Limits["leases"]+t.Limits["stored_bytes"]+t.Limits["watches"] > 0
}

var bigValue = strings.Repeat("v", maxValue)

// longName returns a name of the maximum length. Names differ only at the end, which makes them
// expensive to compare.
func longName(group any, i int) string {
	suffix := fmt.Sprint(group, "/", i)
	return prefix + bigValue[:maxName-len(prefix)-len(suffix)] + suffix
}

// openBig returns a request for a session with the largest name and metadata.
func openBig(ttl time.Duration) *pb.Request {
	r := &pb.OpenSessionRequest{Name: longName(0, 0), Ttl: durationpb.New(ttl), Metadata: make(map[string]string)}
	// The metadata has 32 pairs of 128 bytes, which is 4 KiB in all.
	for i := range 32 {
		key := fmt.Sprintf("%02d", i)
		r.Metadata[key] = bigValue[:128-len(key)]
	}
	return &pb.Request{Op: &pb.Request_OpenSession{OpenSession: r}}
}

func acquire(session string, seq int, lock string, mode pb.Mode) *pb.Request {
	return &pb.Request{Op: &pb.Request_Acquire{Acquire: &pb.AcquireRequest{
		SessionId:   session,
		Seq:         uint64(seq),
		Lock:        lock,
		Mode:        mode,
		PollTimeout: durationpb.New(0),
	}}}
}

// write returns a request that uses the lock of prepareStore.
func write(key, value string) *pb.Request {
	return &pb.Request{Op: &pb.Request_Write{Write: &pb.WriteRequest{
		Lock:  prefix,
		Key:   key,
		Value: value,
		Token: 1,
	}}}
}

func always(r *pb.Request) func(int) *pb.Request { return func(int) *pb.Request { return r } }

// setupCopies is like setup, but sends n copies of one request.
func (a *attacker) setupCopies(n int, r *pb.Request) (accepted []*pb.Response) {
	return a.setup(n, always(r))
}

// openSessions returns the IDs of n new sessions.
func (a *attacker) openSessions(n int) (ids []string) {
	responses := a.setupCopies(n, openBig(time.Hour))
	for _, resp := range responses {
		ids = append(ids, resp.GetOpenSession().GetSessionId())
	}
	if len(ids) < n {
		log.Fatalf("attacker: opened only %d of %d sessions: %+v", len(ids), n, a.tally)
	}
	return ids
}

// prepareStore obtains a token and stores a value of the maximum size under the key "big".
func (a *attacker) prepareStore() {
	id := a.openSessions(1)[0]
	a.setupCopies(1, acquire(id, 1, prefix, pb.Mode_MODE_EXCLUSIVE))
	a.setupCopies(1, write("big", bigValue))
}

// prepareLeases returns a session that holds leasesPerSession locks.
func (a *attacker) prepareLeases() string {
	id := a.openSessions(1)[0]
	a.setup(leasesPerSession, func(i int) *pb.Request {
		return acquire(id, i+1, longName(id, i), pb.Mode_MODE_EXCLUSIVE)
	})
	return id
}

// bigWrites overwrites one key, so it fills the log without reaching the storage quota.
func bigWrites(a *attacker) {
	a.prepareStore()
	a.repeatBatches(maxBody/maxValue-1, write("big", bigValue))
}

func fillStore(a *attacker) {
	a.prepareStore()
	const size = 4 << 10
	a.setup(storeQuota/size, func(i int) *pb.Request {
		return write(longName("setup", i), bigValue[:size])
	})
	a.floodBatches(batchConns, 100, func(w, n int) *pb.Request {
		return write(longName(w, n), bigValue[:size])
	})
}

// sessionFlood opens sessions. With a short TTL they expire and fill the buffer of recent events.
func sessionFlood(ttl time.Duration) func(*attacker) {
	return func(a *attacker) {
		a.setupCopies(sessionQuota, openBig(ttl))
		a.repeatBatches(150, openBig(ttl))
	}
}

func leaseFlood(a *attacker) {
	for range leaseQuota / leasesPerSession {
		a.prepareLeases()
	}
	ids := a.openSessions(batchConns)
	a.floodBatches(len(ids), 200, func(w, n int) *pb.Request {
		return acquire(ids[w], n+1, longName(w, n), pb.Mode_MODE_EXCLUSIVE)
	})
}

// minHoldFlood acquires leases that expire at once and leave a minimum hold behind (N10).
func minHoldFlood(a *attacker) {
	ids := a.openSessions(batchConns + 1)
	request := func(w, n int) *pb.Request {
		r := acquire(ids[w], n+1, longName(w, n), pb.Mode_MODE_EXCLUSIVE)
		r.GetAcquire().Ttl = durationpb.New(time.Millisecond)
		r.GetAcquire().MinHold = durationpb.New(time.Hour)
		return r
	}
	a.setup(leaseQuota, func(n int) *pb.Request { return request(batchConns, n) })
	a.floodBatches(batchConns, 200, request)
}

// deadlockSearch builds two long chains of waiters and keeps joining them, so that every acquire
// needs a long search in either direction (D3). Session i holds lock i and waits for lock i+1,
// except that the joiners hold the lock in the middle:
//
//	0 -> 1 -> ... -> joiners  ?->  middle+1 -> ... -> last
func deadlockSearch(a *attacker) {
	ids := a.openSessions(sessionQuota)
	joiners := ids[:batchConns]
	chain := ids[batchConns:]
	middle := len(chain) / 2
	chain[middle] = joiners[0]
	lock := func(i int) string { return fmt.Sprint(prefix, i) }

	a.setup(len(joiners), func(i int) *pb.Request {
		return acquire(joiners[i], 1, lock(middle), pb.Mode_MODE_SHARED)
	})
	a.setup(len(chain), func(i int) *pb.Request {
		return acquire(chain[i], 1, lock(i), pb.Mode_MODE_SHARED)
	})
	a.setup(len(chain)-1, func(i int) *pb.Request {
		return acquire(chain[i], 2, lock(i+1), pb.Mode_MODE_EXCLUSIVE)
	})
	a.floodBatches(len(joiners), maxBatch/2, func(w, n int) *pb.Request {
		return acquire(joiners[w], n+3, lock(middle+1), pb.Mode_MODE_EXCLUSIVE)
	})
}

// deadlockVictims repeatedly makes sessions with many leases the victims of a deadlock (N8). An
// older session holds one lock and waits for a second lock, which the victims share. The victims
// keep requesting the first lock.
func deadlockVictims(a *attacker) {
	ids := a.openSessions(leaseQuota / leasesPerSession)
	older := ids[0]
	victims := ids[1:]
	held := leasesPerSession / 2
	for _, id := range victims {
		a.setup(held, func(i int) *pb.Request {
			return acquire(id, i+1, longName(id, i), pb.Mode_MODE_EXCLUSIVE)
		})
		a.setupCopies(1, acquire(id, held+1, prefix+"shared", pb.Mode_MODE_SHARED))
	}
	a.setupCopies(1, acquire(older, 1, prefix+"older", pb.Mode_MODE_EXCLUSIVE))
	a.setupCopies(1, acquire(older, 2, prefix+"shared", pb.Mode_MODE_EXCLUSIVE))
	a.floodBatches(len(victims), maxBatch/4, func(w, n int) *pb.Request {
		return acquire(victims[w], held+n+2, prefix+"older", pb.Mode_MODE_EXCLUSIVE)
	})
}

// keepAliveBatches sends small batches of keepalives. The lease lists in the responses to one batch
// add up to as much as 1 GiB.
func keepAliveBatches(a *attacker) {
	r := &pb.KeepAliveRequest{SessionId: a.prepareLeases()}
	a.repeatBatches(maxBatch, &pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: r}})
}

// bigRead stores a value of the maximum size and returns a request for it.
func (a *attacker) bigRead() *pb.Request {
	a.prepareStore()
	return &pb.Request{Op: &pb.Request_Read{Read: &pb.ReadRequest{Lock: prefix, Key: "big"}}}
}

func readBatches(a *attacker) { a.repeatBatches(maxBatch, a.bigRead()) }

// inspectBatches reads a lock that has a thousand holders.
func inspectBatches(a *attacker) {
	ids := a.openSessions(1000)
	a.setup(len(ids), func(i int) *pb.Request {
		return acquire(ids[i], 1, prefix, pb.Mode_MODE_SHARED)
	})
	r := &pb.GetLockRequest{Lock: prefix}
	a.repeatBatches(maxBatch, &pb.Request{Op: &pb.Request_GetLock{GetLock: r}})
}

func jsonLists(a *attacker) {
	a.prepareLeases()
	a.openSessions(1000)
	a.flood(batchConns, jsonCall("ListLocks", &pb.ListLocksRequest{Prefix: prefix}))
	a.flood(batchConns, jsonCall("ListSessions", &pb.ListSessionsRequest{}))
	a.flood(batchConns, jsonCall("ListEvents", &pb.ListEventsRequest{AfterRevision: new(uint64), AllowGap: true}))
}

// watchFlood opens too many watches and produces large events for them.
func watchFlood(a *attacker) {
	id := a.openSessions(1)[0]
	a.flood(unaryConns, streamCall("Watch", &pb.WatchRequest{Prefix: prefix}))
	a.floodBatches(1, 200, func(_, n int) *pb.Request {
		r := acquire(id, n+1, longName(0, n), pb.Mode_MODE_EXCLUSIVE)
		r.GetAcquire().Ttl = durationpb.New(time.Millisecond)
		return r
	})
}

// slowReaders requests large responses and never reads them.
func slowReaders(a *attacker) {
	a.prepareLeases()
	reads := batchCall(maxBatch, always(a.bigRead()))
	list := jsonCall("ListLocks", &pb.ListLocksRequest{Prefix: prefix})
	a.spawn(1, func(endpoint string, _, _ int) { // shows whether the unread responses fill the buffers
		time.Sleep(time.Second)
		a.send(list.request(endpoint))
	})
	for _, c := range []call{
		reads,
		list,
		streamCall("Watch", &pb.WatchRequest{Prefix: prefix, AfterRevision: new(uint64)}),
	} {
		a.occupy(unaryConns, func(conn net.Conn) {
			endpoint := conn.RemoteAddr().String()
			for {
				if err := c.request(endpoint).Write(conn); err != nil {
					return
				}
				time.Sleep(time.Second)
			}
		})
	}
}

func unaryFlood(a *attacker) {
	id := a.openSessions(1)[0]
	a.flood(manyConns/4, jsonCall("KeepAlive", &pb.KeepAliveRequest{SessionId: id}))
}

// webSocketFlood sends the same requests as unaryFlood, but on WebSockets.
func webSocketFlood(a *attacker) {
	id := a.openSessions(1)[0]
	request, err := proto.Marshal(&pb.Request{Op: &pb.Request_KeepAlive{KeepAlive: &pb.KeepAliveRequest{SessionId: id}}})
	check(err)
	a.spawn(manyConns/4, func(endpoint string, _, _ int) {
		a.repeatOnWebSocket(endpoint, request)
		a.count(errDropped)
		time.Sleep(redialDelay)
	})
}

// slowBodies sends all but the last byte of the largest body, with the given extra header lines.
func slowBodies(header string) func(*attacker) {
	return func(a *attacker) {
		request := fmt.Appendf(nil,
			"POST %sWrite HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"+
				"Content-Length: %d\r\n%s\r\n%s",
			service, maxBody, header, strings.Repeat(" ", maxBody-1))
		a.occupy(manyConns/4, func(conn net.Conn) {
			_, _ = conn.Write(request)
			_, _ = io.Copy(io.Discard, conn)
		})
	}
}

func idleConns(a *attacker) {
	a.occupy(manyConns, func(conn net.Conn) { _, _ = io.Copy(io.Discard, conn) })
}

func readyzFlood(a *attacker) {
	a.spawn(unaryConns, func(endpoint string, _, _ int) {
		req, err := http.NewRequest(http.MethodGet, "http://"+endpoint+"/readyz", nil)
		check(err)
		a.send(req)
	})
}
