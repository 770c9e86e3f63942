package durable

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/actors/durable/internal/member"
	"github.com/leasekeeper/lkactor/actors/durable/internal/node"
)

// A disturbance makes Raft's messages and snapshots unreliable.
type disturbance struct {
	from, to    uint64 // 0 for any member
	onlyAppends bool   // it affects only messages with entries
	// These are the percentages of messages that are lost, arrive late, or arrive again later.
	drop, delay, repeat int
	maxDelay            time.Duration
}

func (d *disturbance) String() string {
	return fmt.Sprintf("from %x to %x, %d%% dropped, %d%% delayed and %d%% repeated, by up to %v",
		d.from, d.to, d.drop, d.delay, d.repeat, d.maxDelay)
}

// A fate is what happens to a message. It is lost if neither field is set.
type fate struct {
	onTime bool          // it takes the real link
	late   time.Duration // if not 0, a copy arrives after this time
}

// A simNetwork adds faults to a fakeNetwork. It is safe for concurrent use.
//
// A late message does not take a link, but goes straight to its addressee's node. So it overtakes
// and is overtaken, and it arrives even if either member has crashed meanwhile.
type simNetwork struct {
	*fakeNetwork
	rng   *rand.Rand
	audit *audit
	find  func(id uint64) *simMember // returns nil if the member is down

	ctx        context.Context // canceled by close
	cancel     context.CancelFunc
	deliveries sync.WaitGroup

	mu           sync.Mutex
	disturbances []*disturbance
	cuts         map[[2]string]int // the number of partitions that cut each route
}

func newSimNetwork(rng *rand.Rand, audit *audit, find func(uint64) *simMember) *simNetwork {
	n := &simNetwork{fakeNetwork: newNetwork(), rng: rng, audit: audit, find: find, cuts: map[[2]string]int{}}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	n.change(func() {
		for _, from := range simNames {
			for _, to := range simNames {
				n.route(address(from), address(to)).latency = randomDuration(rng, 3*time.Millisecond)
			}
		}
	})
	return n
}

// close drops the late messages. All members must have stopped.
func (n *simNetwork) close() {
	n.cancel()
	n.deliveries.Wait()
}

// disturb applies d until the caller calls repair.
func (n *simNetwork) disturb(d *disturbance) (repair func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.disturbances = append(n.disturbances, d)
	return func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.disturbances = slices.DeleteFunc(n.disturbances, func(other *disturbance) bool { return other == d })
	}
}

// cut cuts the routes from some members to others, one way, until the caller calls repair.
func (n *simNetwork) cut(from, to []string) (repair func()) {
	n.addCuts(from, to, 1)
	return func() { n.addCuts(from, to, -1) }
}

func (n *simNetwork) addCuts(senders, receivers []string, delta int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.change(func() {
		for _, from := range senders {
			for _, to := range receivers {
				key := [2]string{address(from), address(to)}
				n.cuts[key] += delta
				n.route(address(from), address(to)).cut = n.cuts[key] > 0
			}
		}
	})
}

// decide returns the fate of a message. The risk multiplies the chance of each fault.
func (n *simNetwork) decide(from, to uint64, isAppend bool, risk int) fate {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, d := range n.disturbances {
		if (d.from != 0 && d.from != from) || (d.to != 0 && d.to != to) || (d.onlyAppends && !isAppend) {
			continue
		}
		late := 1 + randomDuration(n.rng, d.maxDelay)
		switch roll := n.rng.IntN(100) / risk; {
		case roll < d.drop:
			return fate{}
		case roll < d.drop+d.delay:
			return fate{late: late}
		case roll < d.drop+d.delay+d.repeat:
			return fate{onTime: true, late: late}
		}
	}
	return fate{onTime: true}
}

// deliverLate calls deliver after a delay, if the addressee is running then.
func (n *simNetwork) deliverLate(to uint64, delay time.Duration, deliver func(*simMember)) {
	n.deliveries.Go(func() {
		if !sleep(n.ctx, delay) {
			return
		}
		if addressee := n.find(to); addressee != nil {
			deliver(addressee)
		}
	})
}

// simLinks wraps the links of one member. It implements node.Network.
type simLinks struct {
	node.Network
	network *simNetwork
	disk    *simDisk
	self    member.Member
}

// SetPeers rehearses a crash after a change of members, which the member must not forget.
func (l *simLinks) SetPeers(peers []member.Member) {
	l.disk.rehearseNext(1)
	l.Network.SetPeers(peers)
}

func (l *simLinks) Send(m *raftpb.Message) {
	l.network.audit.recordMessage(l.self, m)
	// Raft splits large entries among messages, but those of the simulation are small.
	if len(m.Entries) > 1 && l.network.rng.IntN(4) == 0 {
		m = proto.CloneOf(m)
		m.Entries = m.Entries[:1]
	}
	fate := l.network.decide(l.self.ID, m.GetTo(), m.GetType() == raftpb.MsgApp, 1)
	if fate.late > 0 {
		late := proto.CloneOf(m)
		l.network.deliverLate(m.GetTo(), fate.late, func(addressee *simMember) {
			_ = addressee.parts.node.Receive(l.self, late) // the message is valid
		})
	}
	if fate.onTime {
		l.Network.Send(m)
	}
}

func (l *simLinks) SendSnapshot(ctx context.Context, to member.Member, term uint64, file io.Reader) error {
	const (
		risk          = 20 // snapshots are much rarer than messages
		installWrites = 6  // the syncs that it takes to install one
	)
	l.network.audit.recordSnapshot(l.self, term)
	data, err := io.ReadAll(file)
	if err != nil {
		return err
	}
	if l.network.rng.IntN(10) == 0 {
		data[l.network.rng.IntN(len(data))] ^= 1 // the addressee must refuse it
	}
	fate := l.network.decide(l.self.ID, to.ID, false, risk)
	if fate.late > 0 {
		l.network.deliverLate(to.ID, fate.late, func(addressee *simMember) {
			addressee.disk.rehearseNext(installWrites)
			// The sender no longer waits for the result.
			_ = addressee.parts.node.ReceiveSnapshot(l.network.ctx, l.self, term, bytes.NewReader(data))
		})
	}
	if fate.onTime {
		if addressee := l.network.find(to.ID); addressee != nil {
			addressee.disk.rehearseNext(installWrites)
		}
		return l.Network.SendSnapshot(ctx, to, term, bytes.NewReader(data))
	}
	sleep(ctx, randomDuration(l.network.rng, simTimeout))
	return errors.New("the snapshot has timed out")
}
