//go:build integration

package durable

import (
	"bufio"
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

var (
	kills    = flag.Int("kills", 0, "number of rounds in the tests that kill processes (default 30)")
	killSeed = flag.Uint64("killseed", 1, "seed for choosing which processes to kill, and when")
)

// Tests that fork must not run in parallel with tests that use a fake clock. A child process
// briefly inherits the file locks of all open directories, and a timeout on a fake clock would
// expire before the child has released them.

func killRounds() int { return cmp.Or(*kills, sized(3, 30)) }

// One, two and all members are killed under load. Nothing acknowledged is lost and no token
// repeats. All members end with the same state, and their histories agree and add up to it.
func TestKillUnderLoad(t *testing.T) {
	if config := os.Getenv(childEnv); config != "" {
		runChild(t, config)
		return
	}
	for _, names := range [][]string{{"a"}, {"a", "b", "c"}} {
		t.Run(fmt.Sprint("members=", len(names)), func(t *testing.T) {
			t.Parallel()
			k := newKiller(t, *killSeed, names...)
			for n := range killRounds() {
				before := k.grantCount()
				eventually(t, "a grant", func() bool { return k.grantCount() > before })
				k.round(1 + n%len(names))
			}
			k.stop()

			k.config.Jobs = 0
			k.start(names)
			k.checkAcknowledged()
			k.converge()
			k.checkAcknowledged() // logs a command, which starts a history file after a snapshot
			k.converge()
			k.stop()
			k.checkHistories()
			t.Logf("%d grants", k.grantCount())
		})
	}
}

func TestKillDuringBootstrap(t *testing.T) {
	for n := range 1 + killRounds()/5 {
		k := newKiller(t, *killSeed+uint64(n), "a", "b", "c")
		k.round(1 + n%3)
		k.stop()
	}
}

// A killer runs members as child processes, and records what they acknowledge.
type killer struct {
	t        *testing.T
	rng      *rand.Rand
	config   childConfig
	names    []string
	children map[string]*child

	mu     sync.Mutex       // guards the following fields
	grants map[string]bool  // by lock and token
	tokens map[string]int64 // like report.Tokens, with 0 for a released lock
}

type child struct {
	*exec.Cmd
	stdin   io.WriteCloser
	answers chan report // closed when the process exits
}

func newKiller(t *testing.T, seed uint64, names ...string) *killer {
	k := &killer{
		t:        t,
		rng:      rand.New(rand.NewPCG(seed, 14)),
		config:   childConfig{Dir: t.TempDir(), Jobs: 32},
		names:    names,
		children: map[string]*child{},
		grants:   map[string]bool{},
		tokens:   map[string]int64{},
	}
	if len(names) > 1 {
		k.config.Members = freeAddresses(t, names...)
	}
	t.Cleanup(func() {
		for name, c := range k.children {
			_ = c.Process.Kill()
			k.wait(name)
		}
	})
	k.start(names)
	return k
}

func (k *killer) start(names []string) {
	for _, name := range names {
		config := k.config
		config.Dir = filepath.Join(config.Dir, name)
		config.Member = name
		configJSON, err := json.Marshal(config)
		must(k.t, err)

		c := &child{Cmd: exec.Command(os.Args[0], "-test.run=^TestKillUnderLoad$"), answers: make(chan report, 1)}
		c.Env = append(os.Environ(), childEnv+"="+string(configJSON))
		c.Stderr = os.Stderr
		c.stdin, err = c.StdinPipe()
		must(k.t, err)
		stdout, err := c.StdoutPipe()
		must(k.t, err)
		must(k.t, c.Start())
		k.children[name] = c
		go k.readReports(name, bufio.NewReader(stdout), c.answers)
	}
}

func (k *killer) readReports(name string, stdout *bufio.Reader, answers chan<- report) {
	defer close(answers)
	for {
		line, err := stdout.ReadBytes('\n')
		if err != nil {
			return
		}
		var r report
		if err := json.Unmarshal(line, &r); err != nil {
			k.t.Errorf("member %s: %s", name, line)
			continue
		}
		if r.Granted == "" && r.Released == "" {
			answers <- r
		} else {
			k.record(r)
		}
	}
}

func (k *killer) record(r report) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if strings.HasPrefix(r.Released, releasedPrefix) {
		k.tokens[r.Released] = 0
	}
	if r.Granted == "" {
		return
	}
	grant := describeGrant(r.Granted, r.Token)
	if k.grants[grant] {
		k.t.Errorf("%s was granted twice", grant)
	}
	k.grants[grant] = true
	if !strings.HasPrefix(r.Granted, releasedPrefix) {
		k.tokens[r.Granted] = max(k.tokens[r.Granted], r.Token)
	}
}

func (k *killer) grantCount() int {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.grants)
}

// round kills some members at a random moment, restarts them and checks the state.
func (k *killer) round(count int) {
	k.rng.Shuffle(len(k.names), func(i, j int) { k.names[i], k.names[j] = k.names[j], k.names[i] })
	victims := k.names[:count]
	time.Sleep(randomDuration(k.rng, 200*time.Millisecond))
	for _, name := range victims {
		must(k.t, k.children[name].Process.Kill())
	}
	for _, name := range victims {
		equal(k.t, "exit code of "+name, k.wait(name), -1)
	}
	if count < len(k.names) {
		time.Sleep(randomDuration(k.rng, 200*time.Millisecond)) // the others continue if they can
	}
	k.start(victims)
	k.checkAcknowledged()
}

// checkAcknowledged compares the leader's state with everything that has been reported so far.
func (k *killer) checkAcknowledged() {
	k.mu.Lock()
	acknowledged := maps.Clone(k.tokens)
	k.mu.Unlock()
	var tokens map[string]int64
	eventually(k.t, "a leader", func() bool {
		return slices.ContainsFunc(k.names, func(name string) bool {
			tokens = k.query(name, "tokens").Tokens
			return tokens != nil
		})
	})
	for lock, want := range acknowledged {
		got := tokens[lock]
		unexpectedGrant := got > want && !strings.HasPrefix(lock, contendedPrefix)
		if got < want || unexpectedGrant {
			k.t.Errorf("%s has token %d, but %d was acknowledged", lock, got, want)
		}
	}
}

// checkHistories compares the members' histories with each other, and a single server's with the
// grants that it has acknowledged.
func (k *killer) checkHistories() {
	var segments []*segment
	for _, name := range k.names {
		segments = append(segments, readSegments(k.t, filepath.Join(k.config.Dir, name))...)
	}
	must(k.t, compareHistories(segments))
	if len(k.names) > 1 {
		return // all members may have a gap at the same place
	}
	missing := maps.Clone(k.grants)
	for _, c := range segments {
		for _, e := range c.events {
			if e.Type == pb.EventType_EVENT_TYPE_GRANTED {
				delete(missing, describeGrant(e.Lock, e.Token))
			}
		}
	}
	equal(k.t, "grants that the history lacks", len(missing), 0)
}

func describeGrant(lock string, token int64) string {
	return fmt.Sprintf("token %d of %s", token, lock)
}

func (k *killer) converge() {
	eventually(k.t, "equal states", func() bool {
		states := make(map[string]bool)
		for _, name := range k.names {
			states[k.query(name, "state").State] = true
		}
		return len(states) == 1
	})
}

func (k *killer) query(name, query string) report {
	c := k.children[name]
	fmt.Fprintln(c.stdin, query)
	answer, ok := <-c.answers
	if !ok {
		k.t.Fatalf("member %s has exited", name)
	}
	return answer
}

// stop stops all members gracefully. A member without jobs verifies its history before it exits.
func (k *killer) stop() {
	for _, name := range k.names {
		must(k.t, k.children[name].stdin.Close())
	}
	for _, name := range k.names {
		equal(k.t, "exit code of "+name, k.wait(name), 0)
	}
}

// wait returns a member's exit code after all its reports have been recorded.
func (k *killer) wait(name string) int {
	c := k.children[name]
	delete(k.children, name)
	for range c.answers {
	}
	_ = c.Wait()
	return c.ProcessState.ExitCode()
}
