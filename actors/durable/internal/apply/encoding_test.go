package apply

import (
	"bytes"
	"io"
	"slices"
	"testing"

	"github.com/leasekeeper/lkactor/actors/internal/model/randomlog"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

func encode(t testing.TB, state *machine.Machine) []byte {
	var buf bytes.Buffer
	if err := WriteInitial(&buf, state); err != nil {
		t.Fatal(err)
	}
	return buf.Bytes()
}

// sortedRecords returns texts that are equal for equal states.
func sortedRecords(t testing.TB, state *machine.Machine) (texts []string) {
	snapshot := state.Snapshot()
	defer snapshot.Close()
	for {
		records, err := snapshot.Next()
		if err == io.EOF {
			slices.Sort(texts)
			return texts
		}
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range records {
			texts = append(texts, r.String())
		}
	}
}

// A snapshot, which is also the content of a backup, is either rejected or yields a usable state.
func FuzzSnapshot(f *testing.F) {
	for seed, profile := range randomlog.LiveProfiles {
		state := machine.NewLive()
		commands := randomlog.Commands(uint64(seed), profile)
		for _, cmd := range commands[:min(len(commands), 60)] {
			state.Apply(cmd)
		}
		f.Add(encode(f, state))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		_, state, err := readState(bytes.NewReader(data), 0)
		if err != nil {
			return
		}
		_, again, err := readState(bytes.NewReader(encode(t, state)), 0)
		if err != nil {
			t.Fatal(err)
		}
		got := sortedRecords(t, again)
		want := sortedRecords(t, state)
		if !slices.Equal(got, want) {
			t.Errorf("state = %v, want %v", got, want)
		}
		state.Apply(&pb.Command{Time: lease.MaxMagnitude, Kind: &pb.Command_Tick_{}}) // expires everything
	})
}
