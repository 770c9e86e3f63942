package randomlog_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/internal/model/randomlog"
	"github.com/leasekeeper/lkactor/actors/internal/model/reference"
)

func TestShrink(t *testing.T) {
	const all = "abcdefghijklmnopqrstuvwxyz"
	cases := map[string]struct {
		fails func(string) bool
		want  string
	}{
		"one": {func(s string) bool { return strings.Contains(s, "q") }, "q"},
		"two apart": {func(s string) bool {
			return strings.Contains(s, "a") && strings.Contains(s, "z")
		}, "az"},
		"three": {func(s string) bool {
			return strings.Contains(s, "b") && strings.Contains(s, "mn")
		}, "bmn"},
		"always fails": {func(s string) bool { return true }, ""},
		"pairs":        {func(s string) bool { return len(s)%2 == 0 && strings.Contains(s, "xy") }, "xy"},
		"half":         {func(s string) bool { return len(s) >= 13 }, all[13:]},
		"never fails":  {func(s string) bool { return false }, all},
		"all":          {func(s string) bool { return len(s) == 26 }, all},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			log := []byte(all)
			got := string(randomlog.Shrink(log, func(log []byte) bool { return c.fails(string(log)) }))
			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
			if string(log) != all {
				t.Errorf("Shrink modified its argument to %q", string(log))
			}
		})
	}
}

func TestShrinkFindsMinimalDeadlock(t *testing.T) {
	deadlocks := func(log [][]byte) bool {
		results, err := reference.Replay(randomlog.Text(log))
		return err == nil && slices.ContainsFunc(results, func(r string) bool {
			return strings.HasPrefix(r, `["deadlock"`)
		})
	}
	found := 0
	for seed := range uint64(10) {
		log := randomlog.Log(seed, randomlog.Profiles[1])
		if !deadlocks(log) {
			continue
		}
		found++
		small := randomlog.Shrink(log, deadlocks)
		// A deadlock takes four acquires. Making the requester its victim may take a few more.
		if !deadlocks(small) || len(small) < 4 || len(small) > 8 {
			t.Errorf("seed %d: got %d operations, want a deadlock in 4 to 8\n%s",
				seed, len(small), randomlog.Text(small))
		}
		for i := range small {
			if deadlocks(slices.Concat(small[:i], small[i+1:])) {
				t.Errorf("seed %d: operation %d is not needed\n%s", seed, i, randomlog.Text(small))
			}
		}
	}
	if found < 3 {
		t.Errorf("only %d logs had a deadlock, want at least 3", found)
	}
}
