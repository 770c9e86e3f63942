//go:build integration && linux

package s3fence_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/fence/s3fence"
	"github.com/leasekeeper/lkactor/actors/testutil/miniotest"
)

// The example needs a store, so go test does not run it on its own.
func TestExamplePublishes(t *testing.T) {
	server := miniotest.Start(t)
	for _, variable := range server.Env {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	t.Chdir(t.TempDir())
	mkdirErr := os.Mkdir("out", 0o777)
	writeErr := os.WriteFile("out/data", []byte("rows"), 0o666)
	if err := errors.Join(mkdirErr, writeErr); err != nil {
		t.Fatal(err)
	}

	ExamplePublisher_Publish()

	p, err := s3fence.New(server.Client, "s3://exports/daily")
	if err != nil {
		t.Fatal(err)
	}
	current, err := p.Resolve(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if got := server.Objects(t, current.Location)["/data"]; got != "rows" || current.Token != 7 {
		t.Errorf("published %q with token %d, want %q with token 7", got, current.Token, "rows")
	}
}
