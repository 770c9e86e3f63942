// Command scheduler runs jobs as actors, and prints what happens to them. Its exports each take two
// locks and a slot of a semaphore. Two transfers deadlock, and the victim starts over. A cleanup
// panics and is restarted. A report stalls past its lease, and the store rejects its late write; it
// is the only job that fails.
//
// Run it with "go run -C docs/examples ./scheduler". The same jobs run against any engine:
//
//	scheduler               # embedded
//	scheduler -server       # behind "lkactor serve", or wherever LKACTOR_SERVER points
//	scheduler -host 8090    # no jobs, only an engine for the next command
//	scheduler -remote 8090  # through Proto.Actor's remote package
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"strconv"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/asynkron/protoactor-go/remote"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/job"
)

const (
	engineName  = "locks"
	loopback    = "127.0.0.1" // remote has no authentication, so this example stays on one machine
	dialTimeout = 30 * time.Second
)

var (
	hostPort   = flag.Int("host", 0, "host an engine for -remote on this `port`")
	remotePort = flag.Int("remote", 0, "use the engine hosted on this `port`")
	useServer  = flag.Bool("server", false, "use the lkactor server that the LKACTOR_* variables describe")
	exports    = flag.Int("exports", 8, "number of exports")
	work       = flag.Duration("work", 20*time.Millisecond, "how long each export takes")
	ttl        = flag.Duration("ttl", 15*time.Second, "how long a frozen process keeps its locks")
)

func main() {
	flag.Parse()
	if err := run(); err != nil {
		log.Fatal(err)
	}
}

func run() (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	system := newSystem()
	defer system.Shutdown()

	var c *client.Client
	switch {
	case *useServer:
		c, err = dial(ctx)
		if err != nil {
			return err
		}
	case *remotePort != 0:
		r := startRemote(system, 0)
		defer r.Shutdown(false)
		address := net.JoinHostPort(loopback, strconv.Itoa(*remotePort))
		engine := actor.NewPID(address, engineName)
		c = client.New(job.NewTransport(system, engine))
		// The jobs would wait for an engine that is not running, so check it first.
		checkCtx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		if _, err := c.Revision(checkCtx); err != nil {
			return fmt.Errorf("no engine at %s; start one with -host: %w", engine.Address, err)
		}
	default:
		if *hostPort != 0 {
			r := startRemote(system, *hostPort)
			defer r.Shutdown(false)
		}
		var engine *actors.Engine
		engine, err = actors.Start(system, actors.Config{Name: engineName, TokenFloor: actors.AutoTokenFloor})
		if err != nil {
			return err
		}
		defer func() {
			stopErr := engine.Stop(context.Background())
			err = errors.Join(err, stopErr)
		}()
		if *hostPort != 0 {
			fmt.Println("hosting an engine at", system.Address())
			<-ctx.Done()
			return nil
		}
		c = engine.Client()
	}

	w := &workload{store: new(fence.Memory), work: *work}
	err = schedule(ctx, system, c, *ttl, w.tasks(*exports))
	return errors.Join(err, c.Close())
}

func newSystem() *actor.ActorSystem {
	return actor.NewActorSystem(actor.WithLoggerFactory(func(*actor.ActorSystem) *slog.Logger {
		return slog.New(slog.DiscardHandler)
	}))
}

// startRemote connects system to other processes. Port 0 selects a free port.
func startRemote(system *actor.ActorSystem, port int) *remote.Remote {
	r := remote.NewRemote(system, remote.Configure(loopback, port))
	r.Start()
	return r
}

// dial connects to a server or cluster with the same settings as the lkactor commands.
func dial(ctx context.Context) (*client.Client, error) {
	config, err := client.ConfigFromEnv()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	return client.Dial(ctx, config)
}
