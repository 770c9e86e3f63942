package runpage_test

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/graph"
	"github.com/leasekeeper/lkactor/actors/graph/runpage"
	"github.com/leasekeeper/lkactor/actors/locktest"
)

func TestFiltersLinkToTheStoredStates(t *testing.T) {
	w := httptest.NewRecorder()
	runpage.New(graph.RunsOf(new(locktest.Ledger[int]), "g")).ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
	for _, link := range []string{`href="?state=wanted" >queued<`, `href="?state=begun" >running<`} {
		if !strings.Contains(w.Body.String(), link) {
			t.Errorf("the page lacks %s", link)
		}
	}
}
