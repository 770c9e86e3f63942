package peer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/go-json-experiment/json"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/durable"
)

// Members has the addresses of an engine's members by their names.
type Members map[string]string

// Leader is the name of the member that leads: the one that has the clients in its process.
const Leader = "a"

// leadLimit is how long the members may take to agree on their leader.
const leadLimit = 20 * time.Second

// transferInterval is how often a member that is not to lead looks whether it does.
const transferInterval = 100 * time.Millisecond

// NewLeader starts the member that leads, in this process, and waits until it does. The
// others must run.
func NewLeader(dir string, members Members) (*Engine, error) {
	e, err := newMember(dir, Leader, members)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(context.Background(), leadLimit)
	defer cancel()
	for {
		_, err := e.client.Revision(ctx)
		if err == nil {
			return e, nil
		}
		if !errors.Is(err, client.ErrNotLeader) {
			return nil, errors.Join(fmt.Errorf("wait until member %q leads: %w", Leader, err), e.Close())
		}
		time.Sleep(transferInterval / 10)
	}
}

func newMember(dir, name string, members Members) (*Engine, error) {
	return newStored(dir, durable.Options{
		Member: name, Cluster: &durable.Cluster{Members: members, Timeout: time.Second},
	})
}

// followArg marks the arguments of a process that is a member without clients.
const followArg = "follow"

// FollowArgs gives the arguments with which a program that calls [Follow] becomes a member.
func FollowArgs(dir, name string, members Members) []string {
	text, err := json.Marshal(members)
	if err != nil {
		panic(err) // strings can always be written
	}
	return []string{followArg, dir, name, string(text)}
}

// Follow makes this process a member without clients, if its arguments say so. It returns
// only if they don't. The process runs until it is killed.
func Follow() {
	if len(os.Args) != 5 || os.Args[1] != followArg {
		return
	}
	if err := follow(os.Args[2], os.Args[3], os.Args[4]); err != nil {
		fmt.Fprintln(os.Stderr, "follow:", err)
		os.Exit(1)
	}
}

func follow(dir, name, list string) error {
	var members Members
	if err := json.Unmarshal([]byte(list), &members); err != nil {
		return err
	}
	e, err := newMember(dir, name, members)
	if err != nil {
		return err
	}
	for e.engine.Err() == nil {
		time.Sleep(transferInterval)
		_ = e.journal.TransferLeader(context.Background(), Leader) // refused unless this member leads
	}
	return e.engine.Err()
}
