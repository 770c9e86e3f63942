//go:build linux

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/bench/internal/harness"
)

// pythonJobs returns a Starter that uses the Python client. The jobs are threads of one process,
// because starting an interpreter costs more than a job. The process is killed when ctx is done.
func (w *workload) pythonJobs(ctx context.Context, endpoints []string) (harness.Starter, error) {
	root, err := harness.Root()
	if err != nil {
		return nil, err
	}
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return nil, err
	}
	defer listener.Close()
	socket, err := listener.File()
	if err != nil {
		return nil, err
	}
	defer socket.Close()

	script := filepath.Join(root, "bench/faults/jobs.py")
	cmd := harness.Command(ctx, "python3", script, strings.Join(endpoints, ","))
	cmd.Env = append(os.Environ(), "PYTHONPATH="+filepath.Join(root, "actors/client/python"))
	cmd.Stderr = os.Stderr
	cmd.ExtraFiles = []*os.File{socket}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("%w; install Python 3.10 or later", err)
	}
	w.wg.Go(func() { _ = cmd.Wait() })

	return func(ctx context.Context, lock string, ttl time.Duration) (harness.Job, error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", listener.Addr().String())
		if err != nil {
			return nil, err
		}
		j := &pythonJob{conn: conn, lines: bufio.NewReader(conn)}
		j.token, err = j.exchange(lock, ttl.Seconds())
		if err != nil {
			j.Finish()
			return nil, err
		}
		return j, nil
	}, nil
}

// A pythonJob is a connection to jobs.py. The first line names the lock and the TTL, each further
// line checks the lease, and closing the connection releases it.
type pythonJob struct {
	conn  net.Conn
	lines *bufio.Reader
	token int64
}

func (j *pythonJob) Token() int64 { return j.token }

func (j *pythonJob) Check() error {
	_, err := j.exchange()
	return err
}

func (j *pythonJob) Finish() bool {
	_ = j.conn.Close()
	return false // the client does not report whether the release was acknowledged
}

// exchange sends a line and reads the response, which is the token or an error message.
func (j *pythonJob) exchange(args ...any) (token int64, err error) {
	_, _ = fmt.Fprintln(j.conn, args...) // if this fails, so does the read
	line, err := j.lines.ReadString('\n')
	if err != nil {
		return 0, err
	}
	line = strings.TrimSpace(line)
	token, err = strconv.ParseInt(line, 10, 64)
	if err != nil {
		return 0, errors.New(line)
	}
	return token, nil
}
