package s3fence

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/leasekeeper/lkactor/actors/fence"
)

// A fakeHarness is a destination on a fakeStore. Each version is one file with a name of its own.
type fakeHarness struct {
	*testing.T
	store fakeStore
	serve transport
}

func newFakeHarness(t *testing.T) fakeHarness {
	store := fakeStore{}
	return fakeHarness{t, store, store.serve}
}

// intercept returns a harness that passes the matching requests to handle.
func (h fakeHarness) intercept(match func(request) bool, handle transport) fakeHarness {
	serve := h.serve
	h.serve = func(r request) *http.Response {
		if match(r) {
			return handle(r)
		}
		return serve(r)
	}
	return h
}

// before returns a harness that calls f before the first matching request.
func (h fakeHarness) before(match func(request) bool, f func()) fakeHarness {
	called := false
	return h.intercept(match, func(r request) *http.Response {
		if !called {
			called = true
			f()
		}
		return h.serve(r)
	})
}

func (h fakeHarness) publish(token fence.Token, name string, want error) {
	h.Helper()
	if _, err := h.serve.publisher(h.T).Publish(h.Context(), "s", token, namedSource(h.T, name)); !errors.Is(err, want) {
		h.Fatalf("publishing %q: got error %v, want %v", name, err, want)
	}
}

func (h fakeHarness) prune(token fence.Token, keep int) {
	h.Helper()
	if err := h.serve.publisher(h.T).Prune(h.Context(), "s", token, fence.Retention{Keep: keep}); err != nil {
		h.Fatal(err)
	}
}

// abandon starts a publication whose switch passes its condition and then stalls. It returns a
// function that applies the switch.
func (h fakeHarness) abandon(token fence.Token, name string) (apply func()) {
	h.Helper()
	h.intercept(request.isSwitch, func(r request) *http.Response {
		apply = func() { h.store.apply(r) }
		return nil
	}).publish(token, name, fence.ErrOutcomeUnknown)
	return apply
}

func (h fakeHarness) wantCurrent(name string) {
	h.Helper()
	current, err := h.serve.publisher(h.T).Resolve(h.Context())
	if err != nil || h.store[strings.TrimPrefix(current.Location, fakeDest+"/")] != name {
		h.Fatalf("Resolve = %q, %v; want the existing file %q", current.Location, err, name)
	}
}

func (h fakeHarness) wantManifest(name string) {
	h.Helper()
	if got := h.store[manifestKey]; !strings.Contains(got, "/"+name+`"`) {
		h.Fatalf("the manifest is %s, want it to name %q", got, name)
	}
}

// names returns the sorted base names of the objects below dir.
func (h fakeHarness) names(dir string) []string {
	var names []string
	for key := range maps.Keys(h.store) {
		if strings.HasPrefix(key, dir) {
			names = append(names, path.Base(key))
		}
	}
	slices.Sort(names)
	return names
}

func (h fakeHarness) wantVersions(want ...string) {
	h.Helper()
	if got := h.names(versionsDir); !slices.Equal(got, want) {
		h.Fatalf("the versions are %q, want %q", got, want)
	}
}

func TestP5_LateSwitchIsOverruled(t *testing.T) {
	for _, successor := range []fence.Token{2, 1} {
		synctest.Test(t, func(t *testing.T) {
			h := newFakeHarness(t)
			applyStale := h.abandon(1, "stale")
			h.publish(successor, "new", nil)
			applyStale()
			h.wantCurrent("new")
			h.prune(successor, 1)
			h.wantManifest("new")
		})
	}
}

func TestP5_StalePublisherRepairsManifest(t *testing.T) {
	h := newFakeHarness(t)
	h.intercept(request.isSwitch, h.store.apply).
		before(request.isSwitch, func() { h.publish(2, "new", nil) }).
		publish(1, "stale", fence.ErrStaleToken)
	h.wantCurrent("new")
	h.wantManifest("new")
}

func TestP5_OvertakenUploadIsRepeated(t *testing.T) {
	h := newFakeHarness(t)
	isUpload := func(r request) bool { return r.method == http.MethodPut && strings.HasPrefix(r.key, versionsDir) }
	h.before(isUpload, func() {
		h.publish(1, "first", nil)
		h.publish(1, "second", nil)
	}).publish(1, "slow", nil)
	h.wantCurrent("slow")
	h.wantVersions("first", "second", "slow")
}

func TestP5_TokenSurvivesDeletedManifest(t *testing.T) {
	h := newFakeHarness(t)
	h.publish(2, "old", nil)
	delete(h.store, manifestKey)
	if _, err := h.serve.publisher(t).Resolve(t.Context()); !errors.Is(err, fence.ErrNotPublished) {
		t.Errorf("Resolve: got %v, want ErrNotPublished", err)
	}
	h.publish(1, "stale", fence.ErrStaleToken)
	h.publish(2, "new", nil)
	h.wantCurrent("new")
}

func TestP5_NoSuccessWithoutReceipt(t *testing.T) {
	h := newFakeHarness(t)
	isReceipt := func(r request) bool { return r.method == http.MethodPut && strings.HasPrefix(r.key, receiptsDir) }
	h.intercept(isReceipt, func(request) *http.Response {
		return respondError(http.StatusBadRequest, "QuotaExceeded")
	}).publish(1, "new", fence.ErrOutcomeUnknown)
}

func TestP5_ResolveRereadsAfterReceiptIsPruned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFakeHarness(t)
		applyStale := h.abandon(1, "stale")
		h.publish(2, "old", nil)
		applyStale()
		readsReceipt := func(r request) bool { return strings.HasPrefix(r.key, receiptsDir) }
		h.before(readsReceipt, func() {
			h.publish(3, "new", nil)
			h.prune(3, 1)
		}).wantCurrent("new")
	})
}

func TestP5_ResolveFailsIfListingFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFakeHarness(t)
		h.publish(1, "old", nil)
		isListing := func(r request) bool { return r.query.Get("prefix") == receiptsDir }
		busy := h.intercept(isListing, func(request) *http.Response {
			return respondError(http.StatusServiceUnavailable, "SlowDown")
		})
		if current, err := busy.serve.publisher(t).Resolve(t.Context()); err == nil {
			t.Errorf("Resolve returned %q without seeing the receipts", current.Location)
		}
	})
}

func TestOtherObjectsAmongReceiptsAreIgnored(t *testing.T) {
	h := newFakeHarness(t)
	const other = receiptsDir + ".keep" // sorts before every receipt
	h.store[other] = "other"
	h.publish(1, "old", nil)
	h.publish(2, "new", nil)
	h.prune(2, 1)
	h.wantCurrent("new")
	if h.store[other] == "" {
		t.Errorf("Prune deleted %s", other)
	}
}

func TestOnlyResolveWorksWithoutListing(t *testing.T) {
	h := newFakeHarness(t)
	h.publish(1, "old", nil)
	isListing := func(r request) bool { return r.query.Get("prefix") == ".fence/receipts/" }
	denied := h.intercept(isListing, func(request) *http.Response {
		return respondError(http.StatusForbidden, "AccessDenied")
	})
	denied.wantCurrent("old")
	if _, err := denied.serve.publisher(t).Publish(t.Context(), "s", 2, namedSource(t, "new")); err == nil {
		t.Error("Publish succeeded without seeing the receipts")
	}
}

func TestP6_PruneConfirmsCurrentVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFakeHarness(t)
		applyStale := h.abandon(1, "stale")
		applyNew := h.abandon(2, "new")
		applyNew()
		h.prune(2, 1)
		h.wantVersions("new")
		applyStale()
		h.wantCurrent("new")
	})
}

func TestP6_PruneSparesHigherRanks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newFakeHarness(t)
		applyLow := h.abandon(1, "low")
		applyHigh := h.abandon(1, "high")
		applyHigh()
		h.abandon(1, "highest") // records "high" in the history
		applyLow()
		h.prune(1, 1)
		applyHigh()
		h.wantCurrent("high")
	})
}

func TestP6_KeepCountsEachVersionOnce(t *testing.T) {
	h := newFakeHarness(t)
	for _, name := range []string{"a", "b", "c"} {
		h.publish(1, name, nil)
	}
	// A repair changes the manifest's time, so b can be recorded twice.
	sequence, rest, _ := strings.Cut(h.names(historyDir)[1], "_")
	h.store[historyDir+sequence+"_1"+rest] = ""
	h.prune(1, 3)
	h.wantVersions("a", "b", "c")
	h.prune(1, 1)
	h.wantVersions("c")
	if got := h.names(hiddenDir); len(got) != 2 {
		t.Errorf("%s contains %q, want only one receipt and the probe", hiddenDir, got)
	}
}

// Version 0.1 writes random nonces and no receipts.
func TestTakingTurnsWithV01(t *testing.T) {
	for _, digit := range []string{"1", "f"} {
		h := newFakeHarness(t)
		publishV01 := func(name string) {
			old, err := h.serve.publisher(t).readManifest(t.Context(), manifestKey)
			if err != nil {
				t.Fatal(err)
			}
			if old.Sequence > 0 {
				h.store[historyDir+old.record().Name()] = ""
			}
			// The nonces fall, so that their order cannot stand in for that of the publications.
			key := fmt.Sprintf("versions/1-%s%031x/%s", digit, 100-old.Sequence, name)
			h.store[key] = name
			h.store[manifestKey] = fmt.Sprintf(`{"format":1,"scope":"s","token":"1","sequence":%d,"path":%q}`,
				old.Sequence+1, key)
			h.wantCurrent(name)
		}
		publishV01("a")
		h.prune(1, 1)
		publishV01("b")
		h.publish(1, "c", nil)
		h.wantCurrent("c")
		publishV01("d")
		h.publish(1, "e", nil)
		h.wantCurrent("e")
		h.prune(1, 3)
		h.wantVersions("c", "d", "e")
	}
}

func TestRequestCounts(t *testing.T) {
	h := newFakeHarness(t)
	h.publish(1, "old", nil)
	var count int
	h = h.intercept(func(request) bool { return true }, func(r request) *http.Response {
		count++
		return h.store.serve(r)
	})
	h.publish(2, "new", nil)
	published := count
	h.wantCurrent("new")
	if resolved := count - published; published != 13 || resolved != 2 {
		t.Errorf("Publish made %d requests and Resolve %d, want 13 and 2", published, resolved)
	}
}

func TestFolderMarkersDoNotHideReceipts(t *testing.T) {
	for _, suffix := range []string{"/", "_$folder$", "/.keep"} {
		synctest.Test(t, func(t *testing.T) {
			h := newFakeHarness(t)
			h.publish(1, "first", nil)
			applyStale := h.abandon(2, "stale")
			h.publish(3, "newest", nil)
			for _, key := range slices.Collect(maps.Keys(h.store)) {
				for dir := path.Dir(key); dir != "."; dir = path.Dir(dir) {
					h.store[dir+suffix] = ""
				}
			}
			applyStale()
			h.wantCurrent("newest")
			h.publish(2, "late", fence.ErrStaleToken)
			h.prune(3, 1)
			h.wantCurrent("newest")
		})
	}
}
