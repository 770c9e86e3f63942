//go:build integration

package durable

import (
	"bufio"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// childEnv makes the test binary run one member. Its value is a childConfig in JSON.
	childEnv = "DURABLE_TEST_MEMBER"

	// The jobs compete for contendedLocks locks. They also take locks with unique names, which they
	// keep or release at once.
	contendedLocks  = 4
	contendedPrefix = "contended/"
	keptPrefix      = "kept/"
	releasedPrefix  = "released/"
)

type childConfig struct {
	Dir     string
	Member  string
	Members map[string]string // nil for a single server
	Jobs    int
}

// A report is one line of a child's output: a grant, a release or the answer to a query.
type report struct {
	Granted  string // a lock name
	Released string // a lock name
	Token    int64

	// Tokens has the counter of each contended lock and the holder's token of each other lock. It
	// is nil unless the member is the leader.
	Tokens map[string]int64
	State  string // a hash
}

// print writes r with one call, so that concurrent reports do not interleave.
func (r report) print() {
	if err := json.NewEncoder(os.Stdout).Encode(r); err != nil {
		panic(err)
	}
}

// runChild runs a member and its jobs until stdin is closed. Each input line is a query.
func runChild(t *testing.T, configJSON string) {
	var config childConfig
	must(t, json.Unmarshal([]byte(configJSON), &config))
	o := Config{Member: config.Member, HistoryFileBytes: 256 << 10, snapshotBytes: every(256 << 10)}
	if config.Members != nil {
		o.Cluster = &Cluster{Members: config.Members, Timeout: 150 * time.Millisecond}
	}
	m := start(t, config.Dir, o)
	for i := range config.Jobs {
		go m.runJob(i)
	}
	in := bufio.NewScanner(os.Stdin)
	for in.Scan() {
		m.answer(in.Text()).print()
	}
	if config.Jobs == 0 {
		m.backend.Stop()
		state := m.records()
		m.stop()
		gaps, err := checkHistory(readSegments(t, m.dir), state)
		must(t, err)
		equal(t, "a single server's history has a gap", o.Cluster == nil && gaps > 0, false)
	}
	m.stop()
	if !t.Failed() {
		os.Exit(0) // without printing PASS
	}
}

// answer responds to the query "state" or "tokens".
func (m *testMember) answer(query string) (r report) {
	if query == "state" {
		state := canonical(m.records())
		return report{State: fmt.Sprintf("%x", sha256.Sum256([]byte(state)))}
	}
	if !m.isLeader() || m.try(openRequest()).GetError() != nil {
		return r
	}
	r.Tokens = make(map[string]int64)
	for _, record := range m.records() {
		if l := record.GetLock(); strings.HasPrefix(l.GetName(), contendedPrefix) {
			r.Tokens[l.Name] = l.LastToken
		} else if len(l.GetEntries()) > 0 {
			r.Tokens[l.Name] = l.Entries[0].Token
		}
	}
	return r
}

// runJob acquires and releases locks through this member.
func (m *testMember) runJob(job int) {
	session := m.retry(openRequest()).GetOpenSession().SessionId
	var lastContended int64
	for seq := uint64(job + 1); ; seq++ {
		req := &pb.AcquireRequest{SessionId: session, Seq: seq}
		switch seq % 8 {
		case 0:
			req.Lock = keptPrefix + uuid.NewString()
		case 4:
			req.Lock = releasedPrefix + uuid.NewString()
		default:
			req.Lock = fmt.Sprint(contendedPrefix, job%contendedLocks)
			req.Ttl = durationpb.New(20 * time.Millisecond)
			if job >= 2*contendedLocks {
				req.Mode = pb.Mode_MODE_SHARED
			}
		}

		resp := m.retry(req).GetAcquire()
		for resp.Status == queued {
			resp = m.retry(req).GetAcquire()
		}
		if resp.Status == pb.AcquireStatus_ACQUIRE_STATUS_ENDED {
			continue
		}

		token := resp.Lease.Token
		report{Granted: req.Lock, Token: token}.print()
		if strings.HasPrefix(req.Lock, contendedPrefix) {
			if token <= lastContended {
				panic(fmt.Sprintf("%s: token %d follows token %d", req.Lock, token, lastContended))
			}
			lastContended = token
		}
		if !strings.HasPrefix(req.Lock, keptPrefix) {
			m.retry(&pb.ReleaseRequest{SessionId: session, Lock: req.Lock, Token: token})
			report{Released: req.Lock}.print()
		}
	}
}
