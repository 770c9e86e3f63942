//go:build integration

package browser

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/actors/testutil/journaltest"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/machine/machinetest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// pastLength is how far back the commands of a past may go.
const pastLength = time.Hour

// A past is a list of commands that ran before the start of a test, so that no test has to wait for
// a lease to expire. Times are given in seconds before the start of the test. A past also acts as
// the engine's journal, which is how the engine gets the resulting state.
type past struct {
	commands []*pb.Command
	outages  []outage
	frozen   time.Duration // for how long the engine's clock stood still in the first outage
	replica  *sequencer.Replica

	// snapshot, if not nil, makes the engine start from a snapshot, which the function may change.
	snapshot func(*pb.EngineState)
	restored *machine.Machine
}

// An outage is a period in which the service had no leader.
type outage struct{ fromAgo, toAgo int }

func (p *past) Start(r *sequencer.Replica) error {
	p.replica = r
	var err error
	if p.restored != nil {
		err = r.Restore(p.restored)
	} else {
		// Problems and timelines come from the events, which a snapshot lacks.
		err = r.Apply(sequencer.EntryID{Index: 1}, &pb.Proposal{Commands: p.commands})
	}
	r.Lead(sequencer.Term{Number: 1, Since: time.Now()})
	return err
}

func (p *past) Append(proposal *pb.Proposal) error {
	return p.replica.Apply(sequencer.EntryID{Index: 1}, proposal)
}
func (p *past) Forward([]*sequencer.Call) bool { return false }
func (p *past) Stop()                          {}

func (p *past) serve(t *testing.T, config server.Config) *consoleServer {
	epoch := time.Now().Add(-pastLength)
	p.addTicks(epoch)
	slices.SortStableFunc(p.commands, func(a, b *pb.Command) int {
		return cmp.Compare(a.Time, b.Time)
	})
	wall := timestamppb.New(epoch.Add(-p.frozen))
	start := &pb.Command{Kind: &pb.Command_Tick_{Tick: &pb.Command_Tick{WallTime: wall}}}
	p.commands = slices.Insert(p.commands, 0, start)

	// The engine does not report the responses to a journal's commands, so check them separately.
	check := machine.NewLive()
	for _, cmd := range p.commands {
		err := check.Apply(cmd).GetError()
		if err != nil && err.Reason != pb.Reason_REASON_STALE_TOKEN {
			t.Fatalf("%v: %v", cmd, err)
		}
	}
	if p.snapshot != nil {
		records := machinetest.ReadSnapshot(t, check.Snapshot())
		p.snapshot(records[0].GetEngine())
		var err error
		p.restored, err = machinetest.Restore(records)
		must(t, err)
	}
	return startServer(t, journaltest.Wrap(p), config)
}

// addTicks adds a tick for each second outside the outages. Without them, every expiry would look
// like the result of a stalled leader.
func (p *past) addTicks(epoch time.Time) {
	for at := time.Second; at <= pastLength; at += time.Second {
		ago := int((pastLength - at).Seconds())
		if slices.ContainsFunc(p.outages, func(o outage) bool { return o.fromAgo > ago && ago > o.toAgo }) {
			continue
		}
		tick := new(pb.Command_Tick)
		if slices.ContainsFunc(p.outages, func(o outage) bool { return o.toAgo == ago }) {
			tick = &pb.Command_Tick{WallTime: timestamppb.New(epoch.Add(at)), NewLeader: true}
		}
		p.commands = append(p.commands, &pb.Command{Time: int64(at), Kind: &pb.Command_Tick_{Tick: tick}})
	}
}

func (p *past) add(ago float64, req *pb.Request) *pb.Command {
	cmd := &pb.Command{Time: int64(pastLength) - int64(ago*1e9), Kind: &pb.Command_Request{Request: req}}
	p.commands = append(p.commands, cmd)
	return cmd
}

func (p *past) write(ago float64, lock, key string, token int64) *pb.Command {
	req := &pb.WriteRequest{Lock: lock, Key: key, Value: "v", Token: token}
	return p.add(ago, &pb.Request{Op: &pb.Request_Write{Write: req}})
}

func openRequest(name string, ttl time.Duration, metadata map[string]string) *pb.Request {
	req := &pb.OpenSessionRequest{Name: name, Ttl: durationpb.New(ttl), Metadata: metadata}
	return &pb.Request{Op: &pb.Request_OpenSession{OpenSession: req}}
}

func acquireRequest(req *pb.AcquireRequest) *pb.Request {
	req.PollTimeout = durationpb.New(0)
	return &pb.Request{Op: &pb.Request_Acquire{Acquire: req}}
}

// A job is a session in a past. Its calls must be in chronological order.
type job struct {
	past *past
	id   string
	seq  uint64
	open *pb.OpenSessionRequest
}

// jobID returns the ID of the session with the given name and host.
func jobID(name, host string) string { return uuid.NewSHA1(uuid.Nil, []byte(name+host)).String() }

// job opens a session that outlasts the test, and acquires locks.
func (p *past) job(ago float64, name, host string, locks ...string) *job {
	pid := 2000 + 7919*len(p.commands)%60000 // looks random, but is the same in every run
	req := openRequest(name, 2*pastLength, map[string]string{"host": host, "pid": fmt.Sprint(pid)})
	j := &job{past: p, id: jobID(name, host), open: req.GetOpenSession()}
	cmd := p.add(ago, req)
	cmd.NewSessionId = j.id
	return j.acquire(ago, locks...)
}

func (j *job) acquire(ago float64, locks ...string) *job {
	for _, lock := range locks {
		j.request(ago, &pb.AcquireRequest{Lock: lock})
	}
	return j
}

func (j *job) request(ago float64, req *pb.AcquireRequest) *job {
	j.seq++
	req.SessionId = j.id
	req.Seq = j.seq
	j.past.add(ago, acquireRequest(req))
	return j
}

// cancel ends the job's last lease or request.
func (j *job) cancel(ago float64) {
	req := &pb.CancelAcquireRequest{SessionId: j.id, Seq: j.seq}
	j.past.add(ago, &pb.Request{Op: &pb.Request_CancelAcquire{CancelAcquire: req}})
}

func (j *job) close(ago float64) {
	req := &pb.CloseSessionRequest{SessionId: j.id}
	j.past.add(ago, &pb.Request{Op: &pb.Request_CloseSession{CloseSession: req}})
}

// freeze makes the session expire the given number of seconds after its last acquire.
func (j *job) freeze(seconds int) { j.open.Ttl = durationpb.New(time.Duration(seconds) * time.Second) }

// addChain adds eight sessions, from send-digest to load-orders, that wait for schema-migration.
func (p *past) addChain() {
	root := p.job(2500, "schema-migration", "db-ops-02", "warehouse/schema")
	root.open.Metadata["ticket"] = "OPS-4127"
	wanted := "warehouse/schema"
	for i, step := range [][2]string{
		{"load-orders", "warehouse/orders"},
		{"join-customers", "warehouse/customers"},
		{"build-revenue", "marts/revenue"},
		{"forecast", "marts/forecast"},
		{"export-finance", "exports/finance"},
		{"render-report", "reports/weekly"},
		{"publish-report", "reports/site"},
		{"send-digest", "mail/digest"},
	} {
		p.job(2200-247*float64(i), step[0], fmt.Sprintf("batch-%02d", 1+i*5%12), step[1], wanted)
		wanted = step[1]
	}
}

// addHeldLocks adds n locks without waiters.
func (p *past) addHeldLocks(n int) {
	for i := range n / 50 {
		j := p.job(3300-float64(i), fmt.Sprintf("shard-worker-%02d", i), fmt.Sprintf("node-%02d", i%16))
		for shard := range 50 {
			j.acquire(3200-float64(i+shard*41), fmt.Sprintf("shards/%04d", shard*n/50+i))
		}
	}
}

// addProblems adds a deadlock of three, and an export whose frozen holder writes too late.
func (p *past) addProblems() {
	p.job(420, "settle-payments", "billing-01", "billing/ledger").acquire(395, "billing/invoices").close(300)
	p.job(415, "issue-invoices", "billing-02", "billing/invoices").acquire(390, "billing/accounts").close(340)
	p.job(410, "apply-refunds", "billing-03", "billing/accounts").acquire(384, "billing/ledger").close(380)

	const export = "exports/daily"
	p.job(560, "export-emea", "batch-03", export).close(470)
	p.job(530, "export-apac", "batch-07", export).close(385)
	p.job(450, "export-latam", "batch-05", export).freeze(200)
	p.job(400, "export-retry", "batch-09", export).close(330)
	p.job(340, "export-us-east", "batch-02", export).close(110)
	p.write(230, export, "part-0007.parquet", 4)
	p.write(188, export, "part-0007.parquet", 3)
	p.job(215, "export-us-west", "batch-11", export)
	p.job(130, "export-canada", "batch-04", export)
	p.job(85, "export-nordics", "batch-08", export)
	p.job(30, "export-iberia", "batch-06", export)
	p.job(1000, "sync-crm", "batch-12", "crm/contacts").freeze(30)
}

// newFleet returns the state of a busy server: all the scenarios above, plus semaphores, readers
// and steady traffic.
func newFleet() *past {
	p := new(past)
	p.addChain()
	p.addHeldLocks(2000)
	p.addProblems()
	for i := range 6 {
		p.job(900-113*float64(i), fmt.Sprint("train-ranker-", i+1), fmt.Sprintf("gpu-%02d", i+1)).
			request(890-113*float64(i), &pb.AcquireRequest{Lock: "gpu/a100", Mode: pb.Mode_MODE_SHARED, Limit: 4})
	}
	for i := range 3 {
		p.job(700-50*float64(i), fmt.Sprint("api-", i+1), fmt.Sprintf("web-%02d", i+1)).
			request(690-50*float64(i), &pb.AcquireRequest{Lock: "config/flags", Mode: pb.Mode_MODE_SHARED})
	}
	p.job(75, "rollout-flags", "deploy-01", "config/flags")
	p.job(1500, "reindex-search", "search-03", "search/index")
	p.job(1100, "import-catalog", "batch-10", "catalog/products", "search/index")
	for i := range 5 {
		p.job(800-140*float64(i), fmt.Sprint("price-update-", i+1), fmt.Sprintf("web-%02d", i+4), "catalog/products")
	}
	p.job(320, "backup-postgres", "db-ops-01").
		request(320, &pb.AcquireRequest{Lock: "cron/backup", MinHold: durationpb.New(time.Hour)}).close(140)

	random := rand.New(rand.NewPCG(1, 2))
	first := p.job(310, "ingest-a", "stream-01")
	second := p.job(310, "ingest-b", "stream-02")
	for ago := 305.0; ago > 1; {
		// The load is two waves, plus a peak 95 seconds ago.
		busy := 1 + 0.25*math.Sin(ago/31) + 0.12*math.Sin(ago/7) + 0.6*math.Exp(-math.Pow((ago-95)/18, 2))
		wait := 0.02 * random.Float64() * busy * busy
		first.acquire(ago, "ingest/offsets").cancel(ago - wait)
		second.acquire(ago, "ingest/offsets").cancel(ago - wait)
		ago -= max(wait, 0.2*random.Float64()/busy) + 0.001
	}
	return p
}
