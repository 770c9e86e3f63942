// Command replicas runs a job every second, in only one of its processes at a time. They take turns
// through the PostgreSQL database in DATABASE_URL.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/asynkron/protoactor-go/actor"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/client"
	"github.com/leasekeeper/lkactor/actors/fence/sqlfence"
)

func main() {
	system, url := actor.NewActorSystem(), os.Getenv("DATABASE_URL")
	if url == "" {
		log.Fatal("set DATABASE_URL to a PostgreSQL database")
	}
	drain, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	election := sqlfence.Election{Driver: "pgx", DSN: url, Dialect: sqlfence.PostgreSQL, Name: "warehouse"}
	err := actors.Lead(drain, system, actors.Config{}, election, func(ctx context.Context, c *client.Client) error {
		// Only one replica is in here at a time. Return once ctx is done and the jobs have ended.
		return serve(ctx, c)
	})
	if err != nil && drain.Err() == nil { // after SIGTERM, a standby's error is no failure
		log.Fatal(err)
	}
}

// serve runs jobs until ctx is done. A job that has begun then finishes, unless the lead is lost.
func serve(ctx context.Context, c *client.Client) error {
	export := client.Job{Name: "export", Locks: []client.Claim{client.Lock("exports")}, WaitContext: ctx}
	for ctx.Err() == nil {
		result, err := c.Run(context.WithoutCancel(ctx), export, func(ctx context.Context, g *client.Group) error {
			fmt.Println("exporting with token", g.Lease("exports").Token())
			select {
			case <-time.After(time.Second):
				return nil
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		})
		if err != nil && result.Outcome != client.Drained {
			return err
		}
	}
	return nil
}
