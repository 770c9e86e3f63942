//go:build linux

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/history"
)

// yesterday is a history in which "old" finished 30 hours ago, and "etl" took over and wrote a
// value 2 hours ago. Its argument is the time at which it begins.
const yesterday = `{"lkactor":3}
{"engine":{"clusterVersion":1}}
{"tick":{"wallTime":%q}}
{"newSessionId":"a","request":{"openSession":{"name":"old"}}}
{"request":{"acquire":{"sessionId":"a","seq":"1","lock":"L"}}}
{"request":{"closeSession":{"sessionId":"a"}}}
{"time":"100800000000000","newSessionId":"b","request":{"openSession":{"name":"etl"}}}
{"time":"100800000000000","request":{"acquire":{"sessionId":"b","seq":"1","lock":"L"}}}
{"time":"100800000000000","request":{"write":{"lock":"L","key":"k","value":"SECRET","token":"2"}}}
{"time":"100800000000000","request":{"closeSession":{"sessionId":"b"}}}
{"time":"108000000000000","tick":{}}
`

func TestExplainReadsTheLastDayFromTheService(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	_, address := sh.serve("--history=false")
	sh.run("lkactor explain", 1, "no member has a history")
	check(t, os.MkdirAll(filepath.Join(sh.dir, "lkactor.data/history"), 0o700))
	start := time.Now().Add(-30 * time.Hour).Format(time.RFC3339)
	sh.write("lkactor.data/history/"+history.FileName(1), fmt.Sprintf(yesterday, start))

	sh.run("lkactor explain", 0, `^lkactor: the history covers \S+ to \S+; reading the 24 hours from .*\n`+
		`.*session "etl" opened\n.*\n.*set "k" to "\(redacted\)"`)
	sh.run("lkactor explain --at 3d", 1, `^lkactor: the history covers .*\nlkactor: \S+ is before the history\n$`)
	sh.run("lkactor explain --to 2999-01-01", 0, `granted to "etl"`)
	sh.run("lkactor explain --to 20h", 0, `granted to "old"`)
	for _, flags := range []string{"--from 2d", "--from 2d --json", "--from 2d --format svg --title T"} {
		sh.run("lkactor explain "+flags+" >remote; lkactor explain lkactor.data "+flags+" >local\n"+
			"grep -q SECRET local; sed 's/SECRET/(redacted)/' local | diff - remote", 0, "")
	}
	sh.converse("lkactor explain", `reading file 1 of 1, \d+ B received`, "")
	sh.run("lkactor explain lkactor.data --server "+address, 64, "--server: cannot be combined with a LOG")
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
	sh.await(explain+"--problems", `token 1 of "upgrade" was revoked by "ops"(?s:.*)waiting time:\n  db: `)
	sh.run(explain+"--lock db --at now", 0, upgrade)
	sh.run(explain+"--client backup", 0, `acquire by "backup" rejected: `+upgrade)
	soon := time.Now().Add(30 * time.Minute).Format(time.RFC3339)
	sh.run(explain+"--lock db --at "+soon, 1, "is after the history")
	sh.run("lkactor explain --api-key-file team", 77, "")
}

// The server dies between two files, while explain waits for its output to be read. The next call
// either fails on the old connection or finds no member.
func TestExplainSaysWhatToDoIfItsMemberDies(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	server, _ := sh.serve("--history=false")
	check(t, os.MkdirAll(filepath.Join(sh.dir, "lkactor.data/history"), 0o700))
	const (
		start    = `{"lkactor":3}` + "\n" + `{"engine":{"clusterVersion":1,"epoch":%q,"applied":%d}}` + "\n"
		open     = `{"newSessionId":"%d","request":{"openSession":{"name":"%060[1]d"}}}` + "\n"
		sessions = 5000 // their events take 500 kB, far more than a pipe holds
	)
	epoch := time.Now().Format(time.RFC3339)
	first := fmt.Appendf(nil, start, epoch, 0)
	for i := range sessions {
		first = fmt.Appendf(first, open, i)
	}
	sh.write("lkactor.data/history/"+history.FileName(1), string(first))
	sh.write("lkactor.data/history/"+history.FileName(sessions+1), fmt.Sprintf(start, epoch, sessions))

	explain := sh.startScript(`exec 3<&0; { lkactor explain --connect-timeout 2s || echo "exit $?" >&2; } |` +
		`{ read -r line; echo paused; cat <&3; cat >/dev/null; }`)
	explain.await("paused")
	server.kill()
	explain.finish(0, `the output is incomplete\nRun the command again.*--server.\nexit 69`)
}

func TestExplainNeedsADurableServer(t *testing.T) {
	sh, _ := newServer(t)
	sh.run("lkactor explain", 1, "an in-memory server has no cluster, backups or history")
}
