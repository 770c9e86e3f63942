package lockactor

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
)

// want runs a line of a script, and checks its output.
func (h *harness) want(line, want string) {
	h.t.Helper()
	if got := h.run(strings.Fields(line)); got != want {
		h.t.Fatalf("%s: got %s, want %s", line, got, want)
	}
}

func TestN14_LockKeepsTheLast1000Values(t *testing.T) {
	h := newHarness(t, State{Name: "L", LastToken: 1})
	for i := range 1000 {
		h.want(fmt.Sprint("0 mark-done token=1 once=", i), "ok")
	}
	h.want("0 acquire a once=0", "ok, queued a (done), withdrawn a (done)")
	h.want("0 mark-done token=1 once=0", "ok") // a repetition does not make it the newest
	h.want("0 mark-done token=1 once=1000", "ok")
	h.want("0 acquire a once=1", "ok, queued a (done), withdrawn a (done)")
	h.want("0 acquire a once=0", "ok, granted a#2")
}

func TestLoadIndexesVersionsAndValues(t *testing.T) {
	h := newHarness(t, State{Name: "L"})
	h.want("0 acquire a", "ok, granted a#1")
	h.want("1 acquire b latest=1 once=x", "ok, queued b")
	h.want("2 acquire c once=x", "ok, queued c")

	h = newHarness(t, *handle[*State](h, &GetState{}))
	h.want("3 acquire d latest=2 once=x", "ok, queued d at 1 since 1, withdrawn b (replaced) by d's version 2")
	h.want("4 mark-done once=x token=1", "ok, withdrawn d (done), withdrawn c (done)")
	if !reflect.DeepEqual(h.lock.skips, skipIndex{}) {
		t.Errorf("the index of an empty queue is %+v", h.lock.skips)
	}
}

// The test disguises the other requests as affected ones, so that a walk of the queue would find them.
func TestS_SkippingDoesNotWalkTheQueue(t *testing.T) {
	h := newHarness(t, State{Name: "L"})
	for _, request := range []string{"a", "b", "c", "old latest=1", "same once=x", "d", "e"} {
		h.run(strings.Fields("0 acquire " + request))
	}
	for _, name := range []string{"b", "c", "d", "e"} {
		n := h.lock.find(h.clients[name], 0)
		n.Latest = 1
		n.Once = "x"
	}

	h.want("1 acquire new latest=3", "ok, queued new at 3 since 0, withdrawn old (replaced) by new's version 3")
	h.want("1 acquire late latest=2", "ok, queued late (replaced), withdrawn late (replaced) by new's version 3")
	h.want("1 mark-done once=x token=1", "ok, withdrawn same (done)")
}
