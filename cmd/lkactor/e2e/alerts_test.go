//go:build linux && integration

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// testedAlerts selects the alerts about faults that leave every process running.
const testedAlerts = `alertname=~"LockServerNotReady|LockServiceLostRedundancy|JobsAreSkipped"`

// A prometheus is a Prometheus process that scrapes and evaluates its rules every second.
type prometheus struct {
	t       *testing.T
	address string
}

func (sh *shell) startPrometheus(rules string, targets ...string) *prometheus {
	// The rules of a group run in order, so this one shows which scrapes the alerts have seen.
	sh.write("rules.yml", rules+"      - {record: evaluated_scrape, expr: min(timestamp(up))}\n")
	sh.write("config", `{"global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, "rule_files": ["rules.yml"],
		"scrape_configs": [{"job_name": "lkactor",
		"static_configs": [{"targets": ["`+strings.Join(targets, `", "`)+`"]}]}]}`)
	p := &prometheus{t: sh.t, address: freeAddress()}
	sh.start("prometheus --config.file=config --storage.tsdb.path=data --web.listen-address=" + p.address)
	return p
}

// rewriteAlerts returns the shipped rules with the matches of a pattern replaced.
func rewriteAlerts(t *testing.T, pattern, replacement string) string {
	rules := deployFile(t, "alerts.yml")
	rewritten := regexp.MustCompile(pattern).ReplaceAllString(rules, replacement)
	if rewritten == rules {
		t.Fatalf("the alerts do not contain %q", pattern)
	}
	return rewritten
}

func impatientAlerts(t *testing.T) string { return rewriteAlerts(t, `for: \d+m`, "for: 2s") }

func (p *prometheus) query(query string) string {
	return httpGet("http://" + p.address + "/api/v1/query?query=" + url.QueryEscape(query))
}

// awaitResult waits until a query returns a number other than NaN.
func (p *prometheus) awaitResult(query string) {
	p.t.Helper()
	await(p.t, `"value":\[[^,]+,"\d`, func() string { return query + ": " + p.query(query) })
}

// awaitEvaluation waits until the alerts have seen a new scrape of every target.
func (p *prometheus) awaitEvaluation() {
	p.t.Helper()
	p.awaitResult(fmt.Sprintf("evaluated_scrape > %d / 1000", time.Now().UnixMilli()))
}

// alerts returns a sorted line of the form "STATE NAME [INSTANCE]" for each series of a query.
func (p *prometheus) alerts(query string) string {
	text := p.query(query)
	var response struct {
		Status string
		Data   struct {
			Result []struct{ Metric map[string]string }
		}
	}
	if err := json.Unmarshal([]byte(text), &response); err != nil || response.Status != "success" {
		return text
	}
	var lines []string
	for _, r := range response.Data.Result {
		line := r.Metric["alertstate"] + " " + r.Metric["alertname"] + " " + r.Metric["instance"]
		lines = append(lines, strings.TrimSpace(line))
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// awaitAlerts waits until exactly the given ones of testedAlerts are pending or firing.
func (p *prometheus) awaitAlerts(want ...string) {
	p.t.Helper()
	p.awaitEvaluation()
	slices.Sort(want)
	pattern := "^" + regexp.QuoteMeta(strings.Join(want, "\n")) + "$"
	await(p.t, pattern, func() string { return p.alerts("ALERTS{" + testedAlerts + "}") })
}

// wantNeverFired checks that none of testedAlerts has fired so far.
func (p *prometheus) wantNeverFired() {
	p.t.Helper()
	p.awaitEvaluation()
	if fired := p.alerts(`last_over_time(ALERTS{alertstate="firing",` + testedAlerts + `}[1h])`); fired != "" {
		p.t.Errorf("got alerts, want none:\n%s", fired)
	}
}

// awaitHealthy waits until Prometheus sees three healthy members and no alert.
func (p *prometheus) awaitHealthy() {
	p.t.Helper()
	p.awaitEvaluation()
	p.awaitResult("sum(lkactor_ready) == 3 and max(lkactor_voters_reachable) == 3")
	p.awaitAlerts()
}

// awaitLostRedundancy waits until the alerts name the servers at the given endpoints, and no other.
func (p *prometheus) awaitLostRedundancy(endpoints ...string) {
	p.t.Helper()
	want := []string{"firing LockServiceLostRedundancy"}
	for _, endpoint := range endpoints {
		want = append(want, "firing LockServerNotReady "+endpoint)
	}
	p.awaitAlerts(want...)
}

// awaitDegraded waits until cluster status exits with 1, and returns the last submatch of pattern.
// It may exit with 69 at first, because a busy machine can cause an election.
func (c *cluster) awaitDegraded(pattern string) string {
	c.t.Helper()
	return c.await("lkactor cluster status || echo exit $?", "(?s)"+pattern+`.*\nexit 1\n`)
}

// relay passes the connections to one address on to another, until cut is called.
func relay(t *testing.T, from, to string) (cut func()) {
	listener, err := net.Listen("tcp", from)
	check(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	pass := func(in net.Conn) {
		defer in.Close()
		out, err := net.Dial("tcp", to)
		if err != nil {
			return
		}
		context.AfterFunc(ctx, func() { _ = out.Close() })
		go func() {
			_, _ = io.Copy(out, in)
			_ = out.Close()
		}()
		_, _ = io.Copy(in, out)
	}
	go func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			go pass(in)
		}
	}()
	return cancel
}

func TestAlertsForMemberThatIsCutOff(t *testing.T) {
	t.Parallel()
	c := newCluster(t, onLoopback)
	p := c.startPrometheus(impatientAlerts(t), c.endpoints...)
	hidden := freeAddress()
	c.flags["a"] += " --cluster-listen " + hidden
	cut := relay(t, c.peers["a"], hidden)
	c.startMembers("lkactor", memberNames...)
	c.awaitHealthy()
	c.transferLeader("a")
	p.awaitHealthy()

	cut()
	p.awaitLostRedundancy(c.endpoints[0])
	c.awaitDegraded(`"a" is unreachable`)

	relay(t, c.peers["a"], hidden)
	p.awaitHealthy()
}

func TestAlertsForWipedMember(t *testing.T) {
	t.Parallel()
	c := newCluster(t, onLoopback)
	p := c.startPrometheus(impatientAlerts(t), c.endpoints...)
	c.startMembers("lkactor", memberNames...)
	p.awaitHealthy()

	c.running["c"].stop()
	c.run("rm -r c", 0, "")
	c.startMembers("lkactor", "c")
	p.awaitLostRedundancy(c.endpoints[2])
	advice := c.awaitDegraded(`has lost its disk.*run: (lkactor cluster replace c \S+)`)

	c.await(advice, `\nc +\S+ +follower`)
	p.awaitHealthy()
}

func TestAlertsForMembersNeverAddedAfterRestore(t *testing.T) {
	t.Parallel()
	c := newCluster(t, onLoopback)
	p := c.startPrometheus(impatientAlerts(t), c.endpoints...)
	old := c.start("lkactor serve --listen 127.0.0.1:0 --data old")
	c.await("lkactor backup file --server "+old.await(`serves locks on (\S+) `), "Wrote")
	old.stop()
	c.run("lkactor restore file --id a --data a", 0, "")
	c.startMembers("lkactor", memberNames...)

	for i, name := range []string{"b", "c"} {
		p.awaitLostRedundancy(c.endpoints[i+1:]...)
		advice := c.awaitDegraded(`\n` + name + ` +\S+ +not-added.*run: (lkactor cluster add ` + name + ` \S+)`)
		c.await(advice, `\n`+name+` +\S+ +follower`)
	}
	p.awaitHealthy()
	c.awaitHealthy()
}

func TestAlertsForHungCronJob(t *testing.T) {
	sh, server := newServer(t)
	cron := newCrontab(sh, server, codeBlocks(t, "docs/guides/shell.md", "crontab")[0])
	sh.run("echo 'echo started; cat' >report; chmod +x report", 0, "")
	job := cron.startScript(cron.command)
	job.await("started")
	cron.run(cron.command, 0, "^$") // another machine

	// The threshold depends on how long the other machine took, so a busy host cannot exceed it.
	text := await(t, `\nlkactor_longest_refusing_hold_seconds\S* (\S+)`, func() string {
		return httpGet("http://" + server + "/metrics")
	})
	atStart, err := strconv.ParseFloat(text, 64)
	check(t, err)
	threshold := int(math.Ceil(atStart)) + 1
	rules := rewriteAlerts(t, `(refusing_hold_seconds\) >) \d+`, fmt.Sprint("$1 ", threshold))
	p := sh.startPrometheus(rules, server)
	time.Sleep(time.Duration(threshold) * time.Second)
	p.awaitResult("sum(lkactor_refusals_total) == 1")
	p.wantNeverFired()

	cron.run(cron.command, 0, "^$") // the next night
	p.awaitAlerts("firing JobsAreSkipped")
	sh.run("lkactor why", 0, `\n2 +.* reports/nightly `)

	job.finish(0, "")
	cron.run(cron.command, 0, "^$") // skipped, because the job has succeeded
	p.awaitAlerts()
}

// The rules are the shipped ones. Prometheus sees every restart, and each alert that a restart
// makes pending must end before the next, so that only the time of one restart counts toward it.
func TestAlertsStayQuietDuringRollingRestart(t *testing.T) {
	t.Parallel()
	c := newCluster(t, onLoopback)
	p := c.startPrometheus(deployFile(t, "alerts.yml"), c.endpoints...)
	c.startMembers("lkactor", memberNames...)
	c.awaitHealthy()
	job := c.holder("--lock nightly --ttl 1m")
	c.run("lkactor run --lock nightly --wait 0s -- true", 75, "")
	p.awaitHealthy()

	for _, name := range memberNames {
		c.running[name].stop()
		p.awaitAlerts("pending LockServiceLostRedundancy")
		c.startMembers("lkactor", name)
		p.awaitHealthy()
	}
	p.awaitResult("max(lkactor_longest_refusing_hold_seconds) > 0")
	p.wantNeverFired()
	job.finish(0, "token=1")
}
