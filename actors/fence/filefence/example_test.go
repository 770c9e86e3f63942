package filefence_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"

	"github.com/leasekeeper/lkactor/actors/fence"
	"github.com/leasekeeper/lkactor/actors/fence/filefence"
)

func ExamplePublisher_File() {
	ctx := context.Background()
	root, err := os.MkdirTemp("", "exports")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(root)
	p := filefence.New(root)

	// Job B has taken over the lock and publishes with token 2.
	err = p.File(ctx, "exports/daily", 2, "daily.csv", func(f *os.File) error {
		_, err := f.WriteString("from B")
		return err
	})
	if err != nil {
		log.Fatal(err)
	}

	// Job A resumes and tries to publish with token 1.
	err = p.File(ctx, "exports/daily", 1, "daily.csv", func(f *os.File) error {
		_, err := f.WriteString("from A")
		return err
	})
	if stale, ok := errors.AsType[*fence.StaleTokenError](err); ok {
		fmt.Println("rejected token", stale.Token, "after token", stale.Accepted)
	}

	data, err := os.ReadFile(filepath.Join(root, "daily.csv"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(data))
	// Output:
	// rejected token 1 after token 2
	// from B
}
