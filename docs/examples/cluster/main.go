// Command cluster runs one member of an embedded three-member cluster, and a job that repeatedly
// acquires a lock. Start each member in its own terminal:
//
//	go run -C docs/examples ./cluster a
//	go run -C docs/examples ./cluster b
//	go run -C docs/examples ./cluster c
//
// The jobs take turns. Stop any member with Ctrl-C, and the others continue with higher tokens.
package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"
	"time"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/durable"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: cluster a|b|c")
		os.Exit(2)
	}
	members := map[string]string{"a": "127.0.0.1:7421", "b": "127.0.0.1:7422", "c": "127.0.0.1:7423"}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	dir := filepath.Join(os.TempDir(), "lkactor-cluster")
	if err := run(ctx, os.Args[1], dir, members, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// run runs one member until ctx ends.
func run(ctx context.Context, name, dir string, members map[string]string, out io.Writer) error {
	journal, err := durable.Open(filepath.Join(dir, name), durable.Options{
		Member:  name,
		Cluster: &durable.Cluster{Members: members},
	})
	if err != nil {
		return err
	}
	defer journal.Close()

	quiet := slog.New(slog.DiscardHandler)
	newLogger := func(*actor.ActorSystem) *slog.Logger { return quiet }
	system := actor.NewActorSystem(actor.WithLoggerFactory(newLogger))
	defer system.Shutdown()
	engine, err := actors.Start(system, actors.Config{Journal: journal})
	if err != nil {
		return err
	}

	locks := engine.Client()
	for ctx.Err() == nil && engine.Err() == nil {
		err := locks.WithLock(ctx, "exports/daily", func(ctx context.Context, l *client.Lease) error {
			fmt.Fprintf(out, "%s: working with token %d\n", name, l.Token())
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
			}
			return nil
		})
		if err != nil && ctx.Err() == nil {
			fmt.Fprintf(out, "%s: %v\n", name, err)
		}
	}
	return engine.Stop(context.Background())
}
