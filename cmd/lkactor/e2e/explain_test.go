//go:build linux

package e2e

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/sequencer/history/historytest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/pb/pbconnect"
)

// yesterday has the commands with which "old" finished 30 hours ago, and "etl" took over and wrote a
// value 2 hours ago. Its argument is the time at which they begin.
const yesterday = `{"tick":{"wallTime":%q}}
{"newSessionId":"a","request":{"openSession":{"name":"old"}}}
{"request":{"acquire":{"sessionId":"a","seq":"1","lock":"L"}}}
{"request":{"closeSession":{"sessionId":"a"}}}
{"time":"100800000000000","newSessionId":"b","request":{"openSession":{"name":"etl"}}}
{"time":"100800000000000","request":{"acquire":{"sessionId":"b","seq":"1","lock":"L"}}}
{"time":"100800000000000","request":{"write":{"lock":"L","key":"k","value":"SECRET","token":"2"}}}
{"time":"100800000000000","request":{"closeSession":{"sessionId":"b"}}}
{"time":"108000000000000","tick":{}}
`

// adoptHistory moves a recorded history into a data directory, as if its server had written it.
func (sh *shell) adoptHistory(from, data string) {
	// A new server prints its address before it stores its cluster ID, but serves requests only
	// afterwards.
	sh.run("lkactor locks", 0, "")
	id := sh.run("cat "+data+"/member.json", 0, `"cluster":"(.*?)"`)
	sh.run(fmt.Sprintf(`sed -i '1s/"%s"/"%s"/' %s/*; mv %[3]s %s/history`, historytest.Cluster, id, from, data), 0, "")
}

func TestExplainReadsTheLastDayFromTheService(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	_, address := sh.serve("--history=false")
	sh.run("lkactor explain", 1, "no member has a history")
	start := time.Now().Add(-30 * time.Hour).Format(time.RFC3339)
	check(t, record(filepath.Join(sh.dir, "recorded"), fmt.Sprintf(yesterday, start)))
	sh.adoptHistory("recorded", "lkactor.data")

	sh.run("lkactor explain", 0, `^lkactor: the history covers \S+ to \S+; reading the 24 hours from .*\n`+
		`.*session "etl" opened\n.*\n.*set "k"\n`)
	sh.run("lkactor explain --at 3d", 1, `^lkactor: the history covers .*\nlkactor: \S+ is before the history, .*\n$`)
	sh.run("lkactor explain --to 2999-01-01", 0, `granted to "etl"`)
	sh.run("lkactor explain --to 20h", 0, `granted to "old"`)
	sh.run("lkactor explain --critical-path et", 0, `\net took 0.0s, with 1 job\.`)
	sh.run("lkactor explain --critical-path old", 1, `no session .* begins with "old"`)
	for _, flags := range []string{"--from 2d", "--from 2d --json", "--from 2d --critical-path old", "--from 2d --format svg --title T"} {
		sh.run("lkactor explain "+flags+" >remote; lkactor explain lkactor.data "+flags+" >local\n"+
			"diff local remote", 0, "")
	}
	sh.run("grep -r SECRET lkactor.data/history", 1, "^$")
	sh.run("lkactor explain lkactor.data --server "+address, 64, "--server: cannot be combined with a LOG")
}

// skippedJobs has the commands with which "first" makes "waiter" skip, and "late" an hour later. Its
// argument is the time at which they begin.
const skippedJobs = `{"tick":{"wallTime":%q}}
{"newSessionId":"a","request":{"openSession":{"name":"first"}}}
{"request":{"acquire":{"sessionId":"a","seq":"1","lock":"L","once":"mon"}}}
{"newSessionId":"b","request":{"openSession":{"name":"waiter"}}}
{"request":{"acquire":{"sessionId":"b","seq":"1","lock":"L","once":"mon"}}}
{"request":{"markDone":{"lock":"L","once":"mon","token":"1"}}}
{"request":{"closeSession":{"sessionId":"a"}}}
{"request":{"closeSession":{"sessionId":"b"}}}
{"time":"3600000000000","newSessionId":"c","request":{"openSession":{"name":"late"}}}
{"time":"3600000000000","request":{"acquire":{"sessionId":"c","seq":"1","lock":"L","once":"mon"}}}
`

func TestExplainAsksTheServiceWhoDidTheWork(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.serve("--history=false")
	start := time.Now().Add(-3 * time.Hour).Format(time.RFC3339)
	check(t, record(filepath.Join(sh.dir, "recorded"), fmt.Sprintf(skippedJobs, start)))
	sh.adoptHistory("recorded", "lkactor.data")

	for _, flags := range []string{"", "--lock L", "--session late", "--session late --from 150m"} {
		sh.run("lkactor explain "+flags, 0, `"late" was skipped, already done for mon by "first"`)
	}
	sh.run("lkactor explain --session waiter", 0, `"waiter" was skipped.*\n.* of "first" recorded mon as done`)
}

func TestExplainGivesNoAllClearAfterTheServiceStoppedRecording(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.serve("--history=false")
	start := time.Now().Add(-33 * time.Hour).Format(time.RFC3339) // so the history ended 3 hours ago
	check(t, record(filepath.Join(sh.dir, "recorded"), fmt.Sprintf(yesterday, start)))
	sh.adoptHistory("recorded", "lkactor.data")
	sh.run("lkactor explain --problems --from 6h --to now", 0, `(?s)Inconclusive.*the history ends at`)
}

// forgottenPause has the commands with which a pool was paused 30 hours ago, and "etl" waited for
// it for 10 seconds 2 hours ago. Its argument is the time at which they begin.
const forgottenPause = `{"tick":{"wallTime":%q}}
{"user":"ops","request":{"resize":{"lock":"P","size":0}}}
{"time":"100800000000000","newSessionId":"a","request":{"openSession":{"name":"etl","ttl":"60s"}}}
{"time":"100800000000000","request":{"acquire":{"sessionId":"a","seq":"1","lock":"P","mode":"MODE_SHARED","limit":8}}}
{"time":"100810000000000","request":{"closeSession":{"sessionId":"a"}}}
{"time":"108000000000000","tick":{}}
`

func TestExplainFindsAnOldPauseThroughTheService(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	_, address := sh.serve("--history=false")
	start := time.Now().Add(-30 * time.Hour).Format(time.RFC3339)
	check(t, record(filepath.Join(sh.dir, "recorded"), fmt.Sprintf(forgottenPause, start)))
	sh.adoptHistory("recorded", "lkactor.data")

	sh.run("lkactor explain --critical-path etl --server "+address+" | tail -n 1 >next; cat next; unset LKACTOR_SERVER; . ./next",
		0, `(?s)--server .* --lock P .*paused by user "ops"`)
	sh.run("lkactor explain --at 1h", 0, `P:\n  paused by user "ops" at `)
	sh.run("lkactor explain --session etl", 0, `queued at position 1 \(shared\); paused by user "ops"`)
	sh.run("lkactor explain --problems", 0, `10s of that during the pause that began at .*by user "ops"`)
}

// hungRun has the commands with which "export" has held L for 100 minutes, so that its next run is
// refused and "load" waits. Its argument is the time at which they begin.
const hungRun = `{"tick":{"wallTime":%q}}
{"newSessionId":"a","request":{"openSession":{"name":"export","ttl":"3600s"}}}
{"request":{"acquire":{"sessionId":"a","seq":"1","lock":"L"}}}
{"time":"3000000000000","request":{"keepAlive":{"sessionId":"a"}}}
{"time":"6000000000000","newSessionId":"b","request":{"openSession":{"name":"export"}}}
{"time":"6000000000000","request":{"acquire":{"sessionId":"b","seq":"1","lock":"L","noWait":true}}}
{"time":"6000000000000","request":{"closeSession":{"sessionId":"b"}}}
{"time":"6000000000000","newSessionId":"c","request":{"openSession":{"name":"load"}}}
{"time":"6000000000000","request":{"acquire":{"sessionId":"c","seq":"1","lock":"L"}}}
`

func TestExplainFindsAHungRunThroughTheService(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.serve("--history=false")
	start := time.Now().Add(-100 * time.Minute).Format(time.RFC3339)
	check(t, record(filepath.Join(sh.dir, "recorded"), fmt.Sprintf(hungRun, start)))
	sh.adoptHistory("recorded", "lkactor.data")

	for _, name := range []string{"export", "load"} {
		sh.run("lkactor explain --problems", 0, `(?s)Problems found.*"`+name+`": stuck[^\n]*"export" has held "L" for 1h40m`)
	}
}

func TestViewerInvestigatesWithoutTheDisk(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.env = append(sh.env, "LKACTOR_AUTH_FILE=auth.yaml")
	sh.run("lkactor key create ops --role admin >ops; lkactor key create eve --role viewer >eve\n"+
		"lkactor key create team --role admin:db >team", 0, "")
	sh.serve("")
	sh.env = append(sh.env, "LKACTOR_API_KEY_FILE=ops")
	sh.run("lkactor acquire --lock db --name upgrade --ttl 1h --reason schema", 0, "")
	sh.run("lkactor run --lock db --name backup --wait 0 -- true", 75, "")
	sh.waiter("report", "--lock db")
	sh.run("lkactor revoke db", 0, "")

	const upgrade = `held by "upgrade" on \S+ \(user "ops", .*reason "schema"\) with token 1`
	const explain = "lkactor explain --api-key-file eve "
	sh.await(explain+"--problems", `waiting time:\n  db: (?s:.*)token 1 of "upgrade" was revoked by "ops"`)
	sh.run(explain+"--lock db --at now", 0, upgrade)
	sh.run(explain+"--session backup", 0, `acquire by "backup" rejected: `+upgrade)
	soon := time.Now().Add(30 * time.Minute).Format(time.RFC3339)
	sh.run(explain+"--lock db --at "+soon, 1, "is after the history")
}

func TestTeamInvestigatesOnlyItsOwnLocks(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.env = append(sh.env, "LKACTOR_AUTH_FILE=auth.yaml")
	sh.run("lkactor key create ops --role admin >ops; lkactor key create team --role viewer:db >team", 0, "")
	sh.serve("")
	sh.env = append(sh.env, "LKACTOR_API_KEY_FILE=ops")
	sh.run("lkactor acquire --lock secret --name secret --ttl 1h; lkactor revoke secret --force --token 1", 0, "")
	sh.run("lkactor acquire --lock db --name upgrade --ttl 1h; lkactor revoke db --force --token 1", 0, "")

	const explain = "lkactor explain --api-key-file team "
	for _, flags := range []string{"", "--problems", "--lock db", "--session upgrade", "--json", "--format html"} {
		output := sh.await(explain+flags, `(?s).*token 1 of \S*upgrade\S* was revoked by.*`)
		if strings.Contains(output, "secret") {
			t.Errorf("explain %s shows another team's lock:\n%s", flags, output)
		}
	}
	sh.run(explain+"--session secret", 0, "No event matches")
	sh.run(explain+"--lock secret", 77, "")
}

type historyStream = connect.ServerStream[pb.ReadHistoryResponse]

// newFakeHistory starts a parallel test with a server whose ReadHistory is replaced by read.
func newFakeHistory(t *testing.T, read func(context.Context, *historyStream) error) *shell {
	sh, address := newServer(t)
	const procedure = pbconnect.AdminServiceReadHistoryProcedure
	handler := connect.NewServerStreamHandlerSimple(procedure,
		func(ctx context.Context, _ *pb.ReadHistoryRequest, stream *historyStream) error {
			return read(ctx, stream)
		})
	gateway := newGateway(t, address, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == procedure {
			handler.ServeHTTP(w, r)
		}
		return r.URL.Path != procedure
	})
	gateway.Start()
	sh.env = append(sh.env, "LKACTOR_SERVER="+gateway.Listener.Addr().String())
	return sh
}

// halfwayPage returns a response from the middle of a history of two hours. Each of its sessions
// takes a line of 1 KiB in the output.
func halfwayPage(sessions int) *pb.ReadHistoryResponse {
	now := time.Now()
	page := &pb.ReadHistoryResponse{
		First:    timestamppb.New(now.Add(-2 * time.Hour)),
		Position: timestamppb.New(now.Add(-time.Hour)),
		Last:     timestamppb.New(now),
	}
	for range sessions {
		session := &pb.SessionInfo{Id: "a", Name: strings.Repeat("x", 1024)}
		opened := &pb.Event{Type: pb.EventType_EVENT_TYPE_SESSION_OPENED, Time: page.Position, Session: session}
		page.Events = append(page.Events, opened)
	}
	return page
}

func TestExplainSaysWhatToDoIfItsMemberDies(t *testing.T) {
	sh := newFakeHistory(t, func(_ context.Context, stream *historyStream) error {
		_ = stream.Send(halfwayPage(1)) // the output shows whether it has arrived
		panic(http.ErrAbortHandler)
	})
	sh.run("lkactor explain --connect-timeout 2s", 69,
		`^.*\n.*opened\n.*the output is incomplete\nRun the command again.*--server.\n$`)
}

func TestSlowSearchShowsProgressUntilInterrupted(t *testing.T) {
	ended := make(chan struct{})
	sh := newFakeHistory(t, func(ctx context.Context, stream *historyStream) error {
		defer close(ended)
		for ctx.Err() == nil {
			_ = stream.Send(halfwayPage(0)) // it fails only when ctx ends
			time.Sleep(50 * time.Millisecond)
		}
		return ctx.Err()
	})
	sh.converse("trap : INT; lkactor explain; echo status $?",
		`searching the history, at .* \(50%\)`, "\x03",
		`%\)\r\x1b\[K(lkactor: interrupted\s+)?status 130`, "")
	select {
	case <-ended:
	case <-time.After(testTimeout):
		t.Error("the server is still searching")
	}
}

// A server drops a client that stops reading, so explain must read on while its output is blocked.
func TestExplainDoesNotMakeTheServerWaitForAPager(t *testing.T) {
	const pages, sessions = 512, 64 // 32 MiB, which is more than a pipe and a socket hold
	sent := make(chan struct{})
	sh := newFakeHistory(t, func(_ context.Context, stream *historyStream) error {
		defer close(sent)
		page := halfwayPage(sessions)
		for range pages {
			if err := stream.Send(page); err != nil {
				return err
			}
		}
		return nil
	})
	explain := sh.startScript(`exec 3<&0; lkactor explain | { cat <&3; grep -c opened; }`)
	select {
	case <-sent:
	case <-time.After(testTimeout):
		t.Fatal("the server is waiting for the pager")
	}
	explain.finish(0, fmt.Sprintf("\n%d\n$", pages*sessions))
}

func TestExplainNeedsADurableServer(t *testing.T) {
	sh, _ := newServer(t)
	sh.run("lkactor explain", 1, "an in-memory server has no cluster, backups or history; .* without --memory")
}
