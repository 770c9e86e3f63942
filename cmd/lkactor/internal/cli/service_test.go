package cli

import (
	"context"
	"errors"
	"go/scanner"
	"go/token"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/plumbing/transport"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// dialError returns the client's error for an endpoint that it cannot reach. It gives the client
// more and more time, until the error has the given cause.
func dialError(t *testing.T, endpoint, cause string) (err error) {
	t.Helper()
	for timeout := 100 * time.Millisecond; timeout < time.Minute; timeout *= 2 {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		_, err = client.Dial(ctx, client.Config{Endpoints: []string{endpoint}})
		cancel()
		if regexp.MustCompile(cause).MatchString(err.Error()) {
			return err
		}
	}
	t.Fatalf("got %v, want the cause %q", err, cause)
	return nil
}

func wantHint(t *testing.T, err error, hint string) {
	t.Helper()
	err = ServiceError(err) // commands may pass an error through it again
	_, got, _ := strings.Cut(err.Error(), "\n")
	if ExitCode(err) != ExitUnavailable || !strings.HasPrefix(got, hint) || strings.Contains(got, "\n") {
		t.Errorf("got %q, want only the hint %q", err, hint)
	}
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("%q has lost its cause", err)
	}
}

func TestHintAfterARefusedConnection(t *testing.T) {
	err := dialError(t, "127.0.0.1:1", "dial tcp")
	wantHint(t, connectError(err, []string{transport.DefaultServer}), "Start a server with 'lkactor serve'")
	wantHint(t, connectError(err, []string{"127.0.0.1:1"}), "Check --server and --ca")
	wantHint(t, connectError(err, []string{transport.DefaultServer, "127.0.0.1:1"}), "Check --server and --ca")
	// A server that is silent or rejects the user has been started.
	if err := connectError(client.ErrPermissionDenied, []string{transport.DefaultServer}); ExitCode(err) != ExitForbidden {
		t.Errorf("got %q after a rejection", err)
	}
	wantHint(t, connectError(context.DeadlineExceeded, []string{transport.DefaultServer}), "Check --server and --ca")
}

// The hint about a proxy is tested in package e2e, because a process reads HTTPS_PROXY only once.
func TestHintAfterADNSFailure(t *testing.T) {
	defer func(r *net.Resolver) { net.DefaultResolver = r }(net.DefaultResolver)
	for name, answer := range map[string]func(context.Context) error{
		"failed": func(context.Context) error { return errors.New("no name server") },
		"slow":   func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
	} {
		t.Run(name, func(t *testing.T) {
			dial := func(ctx context.Context, _, _ string) (net.Conn, error) { return nil, answer(ctx) }
			net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: dial}
			err := dialError(t, "locks.test:1", `last attempt: .*locks\.test.*locks\.test`)
			wantHint(t, ServiceError(err), "Check the spelling")
		})
	}
}

func TestFlagNamesLeavePathsIntact(t *testing.T) {
	for text, want := range map[string]string{
		"durable: open: /lib/durable: not empty":     "open: /lib/durable: not empty",
		"starting: durable: open: my-durable: empty": "starting: open: my-durable: empty",
		"durable: verify durable: empty":             "verify durable: empty",
		"durable: one\ndurable: two":                 "one\ntwo",
	} {
		if got := WithFlagNames(errors.New(text)).Error(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// goIdentifier matches a field such as Config.Skip, and a name such as AddMember.
var goIdentifier = regexp.MustCompile(`\b[A-Za-z]+\.[A-Z]\w*|\b[A-Z][a-z]+[A-Z][a-z]\w*`)

// The test reads every sentence in the source of package durable and its parts, so that it also
// covers the errors that are hard to provoke.
func TestNoGoIdentifierReachesTheUser(t *testing.T) {
	sentences := 0
	check(t, filepath.WalkDir("../../../../actors/durable", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		for _, text := range stringLiterals(t, path) {
			if !strings.Contains(text, " ") {
				continue
			}
			sentences++
			shown := WithFlagNames(errors.New(text)).Error()
			if name := goIdentifier.FindString(shown); name != "" {
				t.Errorf("%s: the user would see %s in %q", path, name, shown)
			}
		}
		return nil
	}))
	if sentences == 0 {
		t.Error("the source has no messages")
	}
}

func stringLiterals(t *testing.T, path string) (literals []string) {
	source, err := os.ReadFile(path)
	check(t, err)
	var s scanner.Scanner
	s.Init(token.NewFileSet().AddFile(path, -1, len(source)), source, nil, 0)
	for {
		switch _, kind, literal := s.Scan(); kind {
		case token.EOF:
			return literals
		case token.STRING:
			text, err := strconv.Unquote(literal)
			check(t, err)
			literals = append(literals, text)
		}
	}
}
