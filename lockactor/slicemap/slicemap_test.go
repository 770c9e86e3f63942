package slicemap

import (
	"math/rand/v2"
	"testing"
)

func TestMatchesBuiltinMap(t *testing.T) {
	const keys = 3 * maxScan
	rng := rand.New(rand.NewPCG(1, 1))
	var m Map[int, int]
	want := make(map[int]int)
	for i := range 10_000 {
		key := rng.IntN(keys)
		growing := i/200%2 == 0 // so that the size crosses maxScan in both directions
		if _, ok := want[key]; growing && !ok {
			m.Add(key, i)
			want[key] = i
		} else {
			m.Delete(key)
			delete(want, key)
		}
		for key := range keys {
			value, ok := want[key]
			got := m.Get(key)
			found := got != nil
			wrongValue := found && *got != value
			if found != ok || wrongValue || m.Len() != len(want) {
				t.Fatalf("step %d: got %v, want %v", i, m.entries, want)
			}
		}
	}
}

func TestShrinks(t *testing.T) {
	var m Map[int, int]
	for i := range 1000 {
		m.Add(i, i)
	}
	for i := range 999 {
		m.Delete(i)
	}
	if cap(m.entries) > maxScan || m.index != nil || *m.Get(999) != 999 {
		t.Errorf("got %v with capacity %d and index %v", m.entries, cap(m.entries), m.index)
	}
}
