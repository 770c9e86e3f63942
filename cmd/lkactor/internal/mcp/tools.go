package mcp

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/filefence"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

const (
	// toolTimeout limits a tool call, including the wait for a lock.
	toolTimeout = 30 * time.Second
	// An agent's leases have their own TTL, because agents forget to release them.
	defaultLeaseMinutes = 10
	maxLeaseMinutes     = 24 * 60
)

// An agent implements the MCP tools, which may be called concurrently.
type agent struct {
	client *client.Client
	name   string
	folder *filefence.Publisher

	mu      sync.Mutex
	session *client.Session          // nil until the first acquire
	leases  map[string]*client.Lease // by lock, including lost ones; all are exclusive
}

// The inputs and outputs of the tools.
type (
	lockInput struct {
		Lock string `json:"lock" jsonschema:"the lock's name; for a file, its normalized relative path, like docs/a.md"`
	}
	leaseInput struct {
		lockInput
		Minutes int `json:"minutes,omitempty" jsonschema:"how many minutes you need the lock (default 10)"`
	}
	leaseOutput struct {
		Token     string `json:"token" jsonschema:"the fencing token, which publish uses automatically"`
		ExpiresAt string `json:"expires_at" jsonschema:"renew the lock before this time to keep it"`
	}
	publishInput struct {
		lockInput
		Path    string `json:"path" jsonschema:"the file, relative to the shared folder"`
		Content string `json:"content" jsonschema:"the complete new content of the file"`
	}
	doneOutput struct {
		Done string `json:"done"`
	}
	holdersOutput struct {
		Holders []string `json:"holders" jsonschema:"the sessions that hold the lock"`
		Waiting []string `json:"waiting" jsonschema:"the sessions that wait for it, in queue order"`
	}
)

func (in leaseInput) ttl() time.Duration {
	if in.Minutes <= 0 {
		return defaultLeaseMinutes * time.Minute
	}
	return time.Duration(min(in.Minutes, maxLeaseMinutes)) * time.Minute
}

func (in leaseInput) output(l *client.Lease) leaseOutput {
	return leaseOutput{Token: fmt.Sprint(l.Token()), ExpiresAt: time.Now().Add(in.ttl()).Format(time.DateTime)}
}

func (a *agent) server() *mcp.Server {
	module, _ := cli.Version()
	s := mcp.NewServer(&mcp.Implementation{Name: "lkactor", Version: module}, nil)
	addTool(s, "acquire", "Acquire a lock before changing anything shared. Waits up to 30 seconds.", a.acquire)
	addTool(s, "renew", "Keep a lock for longer.", a.renew)
	addTool(s, "release", "Release a lock.", a.release)
	addTool(s, "who_holds", "List the holders and waiters of a lock.", a.whoHolds)
	addTool(s, "publish", "Write a file in the shared folder while holding the lock named after its path. "+
		"Fails if you have lost the lock.", a.publish)
	return s
}

func addTool[In, Out any](s *mcp.Server, name, description string, call func(context.Context, In) (Out, error)) {
	mcp.AddTool(s, &mcp.Tool{Name: name, Description: description},
		func(ctx context.Context, _ *mcp.CallToolRequest, in In) (*mcp.CallToolResult, Out, error) {
			ctx, cancel := context.WithTimeout(ctx, toolTimeout)
			defer cancel()
			out, err := call(ctx, in)
			return nil, out, err
		})
}

// openSession returns the agent's session, replacing one that has ended.
func (a *agent) openSession(ctx context.Context) (_ *client.Session, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.session == nil || a.session.Err() != nil {
		a.session, err = a.client.NewSession(ctx, a.name, client.Metadata(cli.ProcessMetadata()))
	}
	return a.session, err
}

func (a *agent) lease(lock string) (*client.Lease, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if l := a.leases[lock]; l != nil {
		return l, nil
	}
	return nil, fmt.Errorf("you do not hold %q: acquire it first", lock)
}

func (a *agent) acquire(ctx context.Context, in leaseInput) (leaseOutput, error) {
	if old, err := a.lease(in.Lock); err == nil && old.Context().Err() != nil {
		_ = old.Release(ctx) // a revoked lease counts as held until it is released
	}
	for {
		session, err := a.openSession(ctx)
		if err != nil {
			return leaseOutput{}, err
		}
		l, err := session.Acquire(ctx, in.Lock, client.TTL(in.ttl()))
		if errors.Is(err, client.ErrSessionNotFound) {
			continue
		}
		if err != nil {
			return leaseOutput{}, err
		}
		a.mu.Lock()
		a.leases[in.Lock] = l
		a.mu.Unlock()
		return in.output(l), nil
	}
}

func (a *agent) renew(ctx context.Context, in leaseInput) (leaseOutput, error) {
	l, err := a.lease(in.Lock)
	if err != nil {
		return leaseOutput{}, err
	}
	out := in.output(l)
	err = l.Renew(ctx, in.ttl())
	return out, err
}

func (a *agent) release(ctx context.Context, in lockInput) (doneOutput, error) {
	l, err := a.lease(in.Lock)
	if err != nil {
		return doneOutput{}, err
	}
	a.mu.Lock()
	delete(a.leases, in.Lock)
	a.mu.Unlock()
	return doneOutput{"released"}, l.Release(ctx)
}

func (a *agent) whoHolds(ctx context.Context, in lockInput) (holdersOutput, error) {
	lock, err := a.client.GetLock(ctx, in.Lock)
	out := holdersOutput{Holders: []string{}, Waiting: []string{}}
	for _, h := range lock.GetHolders() {
		out.Holders = append(out.Holders, cli.SessionLabel(h.Session)+" "+cli.SessionDetails(h.Session))
	}
	for _, w := range lock.GetWaiters() {
		out.Waiting = append(out.Waiting, cli.SessionLabel(w.Session)+" "+cli.SessionDetails(w.Session))
	}
	return out, err
}

func (a *agent) publish(ctx context.Context, in publishInput) (doneOutput, error) {
	lock, err := lockForPath(a.folder.Root(), in.Path)
	if err != nil {
		return doneOutput{}, err
	}
	if in.Lock != lock {
		return doneOutput{}, fmt.Errorf("%q can only be published under the lock %q: acquire that one", in.Path, lock)
	}
	l, err := a.lease(in.Lock)
	if err != nil {
		return doneOutput{}, err
	}

	// Renewing with the minimum TTL does not extend the lease, but detects a revocation without
	// waiting for the next keepalive.
	err = l.Renew(ctx, time.Millisecond)
	if err == nil {
		name := filepath.FromSlash(lock)
		err = a.folder.File(ctx, lock, l.Token(), name, func(f *os.File) error {
			if err := copyMode(f, filepath.Join(a.folder.Root(), name)); err != nil {
				return err
			}
			_, err := f.WriteString(in.Content)
			return err
		})
	}
	_, stale := errors.AsType[*fence.StaleError](err)
	if stale || errors.Is(err, client.ErrLeaseLost) {
		err = fmt.Errorf("%w; acquire the lock again, reread the file and start over", err)
	}
	return doneOutput{"published " + in.Path}, err
}
