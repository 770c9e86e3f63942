package cli

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/durable"
	"github.com/leasekeeper/lkactor/actors/testutil/systemtest"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func TestSkipIsSuggestedAfterARealPanic(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		journal, err := durable.Open(dir, durable.Config{})
		check(t, err)
		system := systemtest.New(t)
		engine, err := actors.Start(system, actors.Config{Journal: journal})
		check(t, err)
		time.Sleep(time.Minute) // for the election
		// Reply runs while the entry is being applied.
		check(t, engine.Transport().Send(t.Context(), &sequencer.Call{
			Request: &pb.Request{Op: &pb.Request_OpenSession{OpenSession: &pb.OpenSessionRequest{Name: "a"}}},
			Reply:   func(*pb.Response) { panic("bug") },
		}))
		<-engine.Done()
		failure := JournalError(engine.Stop(t.Context()))
		check(t, journal.Close())

		// Verify rejects a checksum that does not match.
		_, value, _ := strings.Cut(failure.Error(), "--skip-entry ")
		var skip SkipList
		if err := skip.Set(value); err != nil {
			t.Fatalf("the error suggests no entry to skip: %v", failure)
		}
		_, err = durable.Verify(dir, skip)
		check(t, err)
	})
}

func TestSkipIsSuggestedOnlyAfterAPanic(t *testing.T) {
	entry := sequencer.EntryID{Index: 812, Checksum: 0x0f3c09ab}
	for cause, want := range map[error]bool{&sequencer.PanicError{Value: "bug"}: true, errors.New("no panic"): false} {
		err := JournalError(&sequencer.EntryError{Entry: entry, Err: cause})
		if strings.Contains(err.Error(), "--skip-entry 812:0f3c09ab") != want || !errors.Is(err, cause) {
			t.Errorf("got %q", err)
		}
	}
}

// Only the engine knows whether the floor applies, and existing state must start on any clock.
func TestE4_AutoFloorFlagIgnoresTheClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // in the year 2000
		if err := new(TokenFloor).Set("auto"); err != nil {
			t.Error(err)
		}
	})
}
