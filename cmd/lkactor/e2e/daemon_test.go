//go:build linux && integration

package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// fullPipe creates a named pipe on which every write blocks, and returns its only reader.
func (sh *shell) fullPipe(name string) *os.File {
	path := filepath.Join(sh.dir, name)
	check(sh.t, unix.Mkfifo(path, 0o600))
	pipe, err := os.OpenFile(path, os.O_RDWR, 0)
	check(sh.t, err)
	sh.t.Cleanup(func() { pipe.Close() })
	size, err := unix.FcntlInt(pipe.Fd(), unix.F_GETPIPE_SZ, 0)
	check(sh.t, err)
	_, err = io.WriteString(pipe, strings.Repeat("x", size))
	check(sh.t, err)
	return pipe
}

func TestServeSurvivesSignalsAndLogPipes(t *testing.T) {
	t.Parallel()
	for _, state := range []string{"closed", "full"} {
		t.Run(state, func(t *testing.T) {
			t.Parallel()
			sh := newShell(t)
			address := freeAddress()
			sh.env = append(sh.env, "LKACTOR_SERVER="+address)
			pipe := sh.fullPipe("pipe")

			srv := sh.start("lkactor serve --log-level debug --listen " + address + " >pipe 2>&1")
			job := sh.holder("--lock a")
			if state == "closed" {
				check(t, pipe.Close())
			}
			for _, s := range []syscall.Signal{syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGPIPE} {
				srv.signal(s)
			}
			sh.run("lkactor backup file", 0, "Wrote") // admin requests are logged
			job.finish(0, "token=1")
			srv.stop()
		})
	}
}

func TestServeEnvironmentAndJSONLog(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	sh.run("LKACTOR_HISTORY_MAX_SIZE=big lkactor serve", 64, "LKACTOR_HISTORY_MAX_SIZE.*64MiB")
	sh.env = append(sh.env, "LKACTOR_LISTEN=127.0.0.1:0", "LKACTOR_TOKEN_FLOOR=7",
		"LKACTOR_LOG_FORMAT=json", "LKACTOR_LOG_LEVEL=debug")
	srv := sh.start("lkactor serve --token-floor 50")
	address := srv.await(`"serving locks","address":"(.*?)"`)
	sh.run("lkactor run --server "+address+" --lock a -- printenv LKACTOR_TOKEN", 0, "^51\n")
	sh.run("lkactor serve --listen "+address, 69, `^\{.*"level":"ERROR".*in use"\}\n$`)
	srv.stop()
	srv.await(`"level":"DEBUG"`)
	for line := range strings.Lines(srv.out.String()) {
		if !json.Valid([]byte(line)) {
			t.Errorf("not JSON: %s", line)
		}
	}
}

func TestClusterListen(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	bind := freeAddress()
	const serve = "lkactor serve --listen 127.0.0.1:0 --cluster a=127.0.0.1:1 "
	sh.run(serve+"--cluster-listen :0", 78, "--cluster-listen: .*beyond loopback")
	sh.run(serve+"--election-timeout 1ms", 78, "--election-timeout is 1ms")
	sh.writeCertificates(".", "a=locks.invalid")
	const certs = "--cluster-ca ca.pem --cluster-cert a.pem --cluster-key a.key"
	sh.run(serve+certs, 78, "other members would reject the certificate")
	sh.run(serve, 78, "lkactor.data: .*--cluster lists only this member; list all members")
	single, _ := sh.serve("")
	single.stop()
	sh.serve("--cluster a=locks.invalid:7421 --election-timeout 50ms --cluster-listen " + bind + " " + certs)
	sh.await("lkactor cluster status", `a +locks.invalid:7421 +leader`)
	await(t, "x509", func() string { return httpGet("https://" + bind) })
}

func TestHistoryRotatesAndSurvivesDeletion(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	const flags = "--data d --history-file-size 1KiB --history-max-size 4KiB"
	srv, _ := sh.serve(flags)
	first := sh.await("ls d/history", `history-\S+?\.ndjson`)
	sh.await("lkactor run --lock a -- true; ls d/history/"+first+"* || echo pruned", "pruned")
	sh.await("rm -r d/history && echo deleted", "deleted")
	sh.await("lkactor run --lock later -- true; lkactor explain d/history", `later.*granted`)
	srv.stop()
	sh.serve(flags)
}

// The file size limit makes writes fail as on a full disk.
func TestServeExitsAfterWriteFailure(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	srv, _ := sh.serve("--data d")
	sh.run("lkactor run --lock a -- true", 0, "")
	noBytes := &unix.Rlimit{Cur: 0, Max: 0}
	err := unix.Prlimit(srv.cmd.Process.Pid, unix.RLIMIT_FSIZE, noBytes, nil)
	check(t, err)
	sh.job("--lock a")
	srv.exits(1, `(?m)^lkactor: the journal has failed: .*d/wal/.*file too large`)
	sh.run("lkactor verify d", 0, "intact")
}

// poison appends an invalid entry to the log of a stopped server. Applying the entry fails.
func poison(t *testing.T, dir string) {
	journal, err := durable.Open(dir, durable.Config{})
	check(t, err)
	defer journal.Close()
	system := systemtest.New(t)
	engine, err := actors.Start(system, actors.Config{Journal: journal})
	check(t, err)
	await(t, "^ready$", func() string {
		if err := journal.Ready(); err != nil {
			return err.Error()
		}
		return "ready"
	})

	// Try each term until Append accepts the current one.
	p := &pb.Proposal{Commands: []*pb.Command{{}}}
	for {
		err := journal.Backend().Append(p)
		if !errors.Is(err, sequencer.ErrNotLogged) {
			break
		}
		p.Term++
	}
	<-engine.Done()
}

func TestRecoveryCommands(t *testing.T) {
	t.Parallel()
	sh := newShell(t)
	srv, _ := sh.serve("--data d")
	sh.run("lkactor run --lock exports --min-hold 1h -- true", 0, "")
	sh.run("lkactor backup --data d file", 1, "stop the server first")
	srv.kill()
	sh.run("lkactor verify d", 0, `intact.*term \d+, index \d+`)
	sh.run("mkdir other; touch other/file", 0, "")
	for _, path := range []string{"missing", "other", "other/file"} {
		sh.run("lkactor verify "+path, 1, "not a data directory")
	}
	logFile := sh.run("cp -r d bad; ls bad/wal/*.wal", 0, `\S+`)
	log, err := os.ReadFile(filepath.Join(sh.dir, logFile))
	check(t, err)
	sh.write(logFile, strings.ReplaceAll(string(log), "exports", "imports"))
	sh.run("lkactor verify bad", 1, "bad/wal.*: corrupt: ")

	poison(t, filepath.Join(sh.dir, "d"))
	entry := sh.run("lkactor serve --listen 127.0.0.1:0 --data d", 1, `lkactor: .*entry (\d+ with checksum \w+)`)
	sh.run("lkactor verify d", 1, entry)
	skip := " --skip-entry " + strings.Replace(entry, " with checksum ", ":", 1)
	sh.run("lkactor verify d"+skip, 0, "intact")
	sh.run("lkactor backup --data d file"+skip, 0, "Wrote")
	sh.run("lkactor restore file --data restored --token-floor 1000", 0, "")
	for _, flags := range []string{"--data d" + skip, "--data restored"} {
		sh.serve(flags)
		sh.run("lkactor run --lock exports --wait 0s -- true", 75, "minimum hold")
	}
}

func TestAnonymousConnectionsLeaveDescriptorsFree(t *testing.T) {
	t.Parallel()
	const limit = 64
	sh := newShell(t)
	srv := sh.startScript(fmt.Sprintf("ulimit -n %d; exec lkactor serve --memory --listen 127.0.0.1:0", limit))
	address := srv.await(`serves locks on (\S+) `)
	for range limit {
		conn, err := net.Dial("tcp", address)
		check(t, err)
		defer conn.Close()
	}
	sh.run("lkactor run --server "+address+" --lock a -- true", 0, "^$")
	srv.stop()
	if log := srv.out.String(); strings.Contains(log, "too many open files") {
		t.Errorf("the server ran out of descriptors:\n%s", log)
	}
}

func TestIdleConnectionsLeaveDescriptorsForTheLog(t *testing.T) {
	t.Parallel()
	const limit = 64
	sh := newShell(t)
	srv := sh.startScript(fmt.Sprintf("ulimit -n %d; exec lkactor serve --listen 127.0.0.1:0", limit))
	address := srv.await(`serves locks on (\S+) `)
	srv.await("limit of 64 open files leaves room for 16 connections, but the quotas allow 4112; raise")
	for range 2 * limit {
		idle := &http.Client{Transport: new(http.Transport), Timeout: time.Minute}
		defer idle.CloseIdleConnections()
		resp, err := idle.Post("http://"+address+"/lkactor.v1.LockService/ListLocks", "application/json",
			strings.NewReader("{}"))
		check(t, err)
		_, err = io.Copy(io.Discard, resp.Body)
		check(t, err)
		check(t, resp.Body.Close())
	}
	srv.await("others close after one call")
	sh.run("lkactor run --server "+address+" --lock a -- true", 0, "^$")
	srv.stop()
	if log := srv.out.String(); strings.Contains(log, "too many open files") {
		t.Errorf("the server ran out of descriptors:\n%s", log)
	}
}
