package s3fence_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/s3fence"
)

// This example publishes the directory "out" and deletes old versions. It needs the bucket
// "exports" and credentials in the AWS environment variables.
func ExamplePublisher_Publish() {
	ctx := context.Background()
	client, err := s3fence.NewClient(ctx)
	if err != nil {
		log.Fatal(err)
	}
	p, err := s3fence.New(client, "s3://exports/daily")
	if err != nil {
		log.Fatal(err)
	}
	src, err := fence.NewSource("out")
	if err != nil {
		log.Fatal(err)
	}

	// A job passes the Scope and Token of its lease.
	const (
		scope = "exports/daily"
		token = 7
	)
	published, err := p.Publish(ctx, scope, token, src)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("published to", published.Location)

	if err := p.Prune(ctx, scope, token, fence.Retention{Keep: 3, Grace: time.Hour}); err != nil {
		log.Print(err) // the next call completes the work
	}
}
