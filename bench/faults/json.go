//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/bench/internal/harness"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// attemptTimeout limits one HTTP request. The server may hold an Acquire for half of it.
const attemptTimeout = 2 * time.Second

var (
	errNotLogged = errors.New("not logged")
	httpClient   = &http.Client{Timeout: attemptTimeout, Transport: &http.Transport{MaxIdleConnsPerHost: 16}}
)

func unavailable(err error) bool {
	return errors.Is(err, errNotLogged) || errors.Is(err, client.ErrOutcomeUnknown)
}

// A store is the part of the API that needs no session. The Go and JSON clients implement it.
type store interface {
	Write(ctx context.Context, lock, key, value string, token lease.Token) error
	Read(ctx context.Context, lock, key string) (value string, ok bool, err error)
	GetLock(ctx context.Context, lock string) (*pb.Lock, error)
}

// A jsonClient follows docs/reference/protocol.md with plain HTTP and JSON, as a script would.
type jsonClient struct {
	endpoints []string
	failures  atomic.Int64 // selects the endpoint
}

type object = map[string]any

// A response has the fields of all responses that the client uses.
type response struct {
	SessionID string
	Status    string
	Value     string
	Lease     jsonLease
	Leases    []jsonLease
	Lock      json.RawMessage // an object for GetLock, and a name for Acquire
	sent      time.Time       // when the request was sent
}

type jsonLease struct {
	Token     int64 `json:",string"`
	Remaining string
}

func seconds(d time.Duration) string { return fmt.Sprint(d.Seconds(), "s") }

// attempt sends a request once. If the member is unavailable, the next attempt uses another.
func (c *jsonClient) attempt(ctx context.Context, method string, request object) (r response, err error) {
	n := c.failures.Load()
	defer func() {
		if unavailable(err) {
			c.failures.CompareAndSwap(n, n+1)
		}
	}()

	body, _ := json.Marshal(request) // cannot fail
	url := "http://" + c.endpoints[int(n)%len(c.endpoints)] + "/lkactor.v1.LockService/" + method
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return r, err
	}
	req.Header.Set("Content-Type", "application/json")

	r.sent = time.Now()
	resp, err := httpClient.Do(req)
	if err == nil {
		defer resp.Body.Close()
		body, err = io.ReadAll(resp.Body)
	}
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return r, errNotLogged
	case err != nil:
		return r, fmt.Errorf("%w: %v", client.ErrOutcomeUnknown, err)
	case resp.StatusCode == http.StatusOK:
		err = json.Unmarshal(body, &r)
		return r, err
	case resp.Header.Get("Lkactor-Reason") == "REASON_STALE_TOKEN":
		return r, client.ErrStaleToken
	case resp.Header.Get("Lkactor-Reason") == "REASON_NOT_LOGGED":
		return r, errNotLogged
	case resp.StatusCode == http.StatusServiceUnavailable:
		return r, fmt.Errorf("%w: %s", client.ErrOutcomeUnknown, body)
	}
	return r, fmt.Errorf("%s: %s", method, body)
}

// call repeats an idempotent request until it is answered or ctx is done.
func (c *jsonClient) call(ctx context.Context, method string, request object) (response, error) {
	for {
		r, err := c.attempt(ctx, method, request)
		if !unavailable(err) {
			return r, err
		}
		if !harness.Sleep(ctx, 100*time.Millisecond) {
			return r, err
		}
	}
}

func (c *jsonClient) Write(ctx context.Context, lock, key, value string, token lease.Token) error {
	_, err := c.attempt(ctx, "Write", object{"lock": lock, "key": key, "value": value, "token": token})
	return err
}

func (c *jsonClient) Read(ctx context.Context, lock, key string) (string, bool, error) {
	r, err := c.attempt(ctx, "Read", object{"lock": lock, "key": key})
	return r.Value, r.Value != "", err
}

func (c *jsonClient) GetLock(ctx context.Context, lock string) (*pb.Lock, error) {
	r, err := c.attempt(ctx, "GetLock", object{"lock": lock})
	if err != nil {
		return nil, err
	}
	var state struct {
		LastToken   int64 `json:",string"`
		HolderCount uint32
	}
	err = json.Unmarshal(r.Lock, &state)
	return &pb.Lock{LastToken: state.LastToken, HolderCount: state.HolderCount}, err
}

// start is a [harness.Starter]. If it fails, it leaves the session to expire.
func (c *jsonClient) start(ctx context.Context, lock string, ttl time.Duration) (harness.Job, error) {
	r, err := c.call(ctx, "OpenSession", object{"name": lock, "ttl": seconds(ttl)})
	if err != nil {
		return nil, err
	}
	j := &jsonJob{ctx: ctx, client: c, session: object{"sessionId": r.SessionID}}
	request := object{"sessionId": r.SessionID, "seq": 1, "lock": lock, "pollTimeout": seconds(attemptTimeout / 2)}
	for {
		r, err := c.call(ctx, "Acquire", request)
		switch {
		case err != nil:
			return nil, err
		case r.Status == "ACQUIRE_STATUS_GRANTED":
			return j, j.update(r.sent, r.Lease)
		case r.Status != "ACQUIRE_STATUS_QUEUED":
			return nil, errors.New(r.Status)
		}
	}
}

// A jsonJob sends keepalives from Check. It always sends them at the interval for the default TTL,
// so a lease with a much shorter TTL expires.
type jsonJob struct {
	ctx      context.Context
	client   *jsonClient
	session  object
	token    int64
	updated  time.Time
	deadline time.Time
}

func (j *jsonJob) update(sent time.Time, l jsonLease) error {
	remaining, err := time.ParseDuration(l.Remaining)
	j.token = l.Token
	j.updated = sent
	driftMargin := remaining / 1000 // the service's clock may run 0.1% faster
	j.deadline = sent.Add(remaining - driftMargin)
	return err
}

func (j *jsonJob) Token() int64 { return j.token }

func (j *jsonJob) Check() error {
	if time.Now().After(j.deadline) {
		return client.ErrLeaseLost
	}
	if time.Since(j.updated) < harness.DefaultTTL/3 {
		return nil
	}
	ctx, cancel := context.WithDeadline(j.ctx, j.deadline)
	defer cancel()
	r, err := j.client.call(ctx, "KeepAlive", j.session)
	if err != nil || len(r.Leases) != 1 || r.Leases[0].Token != j.token {
		return errors.Join(client.ErrLeaseLost, err)
	}
	return j.update(r.sent, r.Leases[0])
}

func (j *jsonJob) Finish() bool {
	if time.Now().After(j.deadline) {
		return false // let the server expire the session
	}
	_, err := j.client.call(j.ctx, "CloseSession", j.session)
	return err == nil
}
