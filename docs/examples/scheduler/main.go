// Command scheduler runs jobs that compete for the locks of five exports. Each job is an actor. One
// job panics on its first attempt, another outlives its first lease, and a third never releases its
// lock. All of them finish.
//
// The same jobs run against any engine:
//
//	scheduler                    # embedded
//	scheduler -server HOST:PORT  # behind "lkactor serve"
//	scheduler -host 8090         # no jobs, only an engine for the next command
//	scheduler -remote 8090       # through Proto.Actor's remote package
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
	serverAddr = flag.String("server", "", "use the lkactor server at this `address`")
	jobs       = flag.Int("jobs", 30, "number of jobs")
	work       = flag.Duration("work", 20*time.Millisecond, "how long each job holds its lock")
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
	case *serverAddr != "":
		dialCtx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		if c, err = client.Dial(dialCtx, client.Config{Endpoints: []string{*serverAddr}}); err != nil {
			return err
		}
	case *remotePort != 0:
		defer startRemote(system, 0).Shutdown(false)
		engine := actor.NewPID(net.JoinHostPort(loopback, strconv.Itoa(*remotePort)), engineName)
		c = client.New(job.NewTransport(system, engine))
	default:
		if *hostPort != 0 {
			defer startRemote(system, *hostPort).Shutdown(false)
		}
		var engine *actors.Engine
		if engine, err = actors.Start(system, actors.Config{Name: engineName}); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, engine.Stop(context.Background())) }()
		if *hostPort != 0 {
			fmt.Println("hosting an engine at", system.Address())
			<-ctx.Done()
			return nil
		}
		c = engine.Client()
	}
	return errors.Join(schedule(ctx, system, c), c.Close())
}

// schedule runs the jobs until all have finished, one has failed or ctx is done.
func schedule(ctx context.Context, system *actor.ActorSystem, c *client.Client) error {
	results := make(chan error, max(*jobs, 0))
	for i := range *jobs {
		t := newTask(i, results)
		newJob := func(session *actor.PID) actor.Actor { return &exportJob{task: t, session: session} }
		pid := system.Root.Spawn(actor.PropsFromProducer(job.Producer(c, t.name, newJob, client.SessionTTL(*ttl))))
		defer func() { _ = system.Root.StopFuture(pid).Wait() }()
	}
	for range *jobs {
		select {
		case err := <-results:
			if err != nil {
				return err
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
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
