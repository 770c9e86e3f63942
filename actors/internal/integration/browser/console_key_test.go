//go:build integration

package browser

import (
	"fmt"
	"html"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/leasekeeper/lkactor/actors/server"
)

func TestConsoleKeyStaysWithinItsOrigin(t *testing.T) {
	t.Parallel()
	s := startServer(t, nil, server.Config{Authenticate: byRole})
	otherPort := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		credentials := r.Header.Get("Cookie") + r.Header.Get("Authorization")
		fmt.Fprintf(w, "<html><body>received [%s]", html.EscapeString(credentials))
	}))
	defer otherPort.Close()
	p := openConsole(t, s.url, "")
	p.signIn("admin")
	p.awaitText("main", "In memory")

	p.do(chromedp.Navigate(otherPort.URL))
	p.wantText("body", "received []")
	if got := p.eval("document.cookie + localStorage.length + sessionStorage.length"); got != "00" {
		t.Errorf("a page on another port can read %q", got)
	}

	p.do(chromedp.Navigate(s.url))
	p.awaitText("main", "In memory")
	p.do(chromedp.Reload())
	p.awaitText("main", "In memory")
	p.click("button", "Sign out")
	p.awaitText("h1", "Sign in")
	p.do(chromedp.Reload())
	p.awaitText("h1", "Sign in")
}

func TestConsoleTabsShareTheKey(t *testing.T) {
	t.Parallel()
	s := startServer(t, nil, server.Config{Authenticate: byRole})
	first := openConsole(t, s.url, "")
	first.signIn("viewer")
	first.awaitText("main", "In memory")

	second := first.newTab()
	second.awaitText("main", "In memory")
	second.click("button", "Sign out")
	first.awaitText("h1", "Sign in")
	first.signIn("viewer")
	second.awaitText("main", "In memory")
}

// A client certificate identifies a request only if the request has no Authorization header.
func TestConsoleSendsNoKeyBeforeSignIn(t *testing.T) {
	t.Parallel()
	s := startServer(t, nil, server.Config{Authenticate: func(r *http.Request) (*server.User, error) {
		if key, found := r.Header["Authorization"]; found {
			return nil, fmt.Errorf("unexpected key %q", key)
		}
		return &server.User{Name: "certified", Roles: map[string]server.Role{"": server.RoleViewer}}, nil
	}})
	openConsole(t, s.url, "").awaitText("header", "certified")
}

// A tab that shows another site, or that the browser has unloaded, gets no message from the others.
func TestConsoleSignOutReachesAbsentTab(t *testing.T) {
	t.Parallel()
	s := startServer(t, nil, server.Config{Authenticate: byRole})
	first := openConsole(t, s.url, "")
	first.signIn("admin")
	first.awaitText("main", "In memory")
	second := first.newTab()
	second.awaitText("main", "In memory")

	second.do(chromedp.Navigate("about:blank"))
	first.click("button", "Sign out")
	first.awaitText("h1", "Sign in")
	second.do(chromedp.Navigate(s.url))
	second.awaitText("h1", "Sign in")

	first.signIn("viewer")
	second.awaitText("main", "In memory")
	first.do(chromedp.Navigate("about:blank"))
	second.do(chromedp.Reload())
	second.awaitText("main", "In memory")
}
