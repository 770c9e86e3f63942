//go:build integration

package browser

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/leasekeeper/lkactor/actors/testutil/envtest"
)

const repository = "../../../.."

// An explainBrowser is a Chromium and the lkactor binary that renders its pages.
type explainBrowser struct {
	ctx    context.Context
	binary string
}

// startExplainBrowser builds lkactor and starts Chromium for the duration of t.
func startExplainBrowser(t *testing.T) explainBrowser {
	binary := filepath.Join(t.TempDir(), "lkactor")
	build := exec.Command("go", "build", "-C", repository, "-o", binary, "./cmd/lkactor")
	build.Env = envtest.WithProxy()
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.NoSandbox, chromedp.DisableGPU)
	allocator, stop := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(stop)
	ctx, cancel := chromedp.NewContext(allocator)
	t.Cleanup(cancel)
	if err := chromedp.Do(ctx); err != nil {
		t.Fatalf("cannot start Chromium (Debian package chromium): %v", err)
	}
	return explainBrowser{ctx, binary}
}

// An explainPage is the output of "lkactor explain --format html" in a browser tab.
type explainPage struct {
	ctx context.Context
	t   *testing.T
}

// openExplainPage opens the timeline of a log. The test fails if the page throws an exception or
// requests anything but itself.
func openExplainPage(t *testing.T, browser explainBrowser, log string, args ...string) *explainPage {
	t.Helper()
	file := filepath.Join(t.TempDir(), "timeline.html")
	cmd := exec.CommandContext(t.Context(), browser.binary, append([]string{"explain", "-", "-o", file}, args...)...)
	cmd.Stdin = strings.NewReader(log)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("lkactor explain: %v\n%s", err, out)
	}

	ctx, closeTab := chromedp.NewContext(browser.ctx)
	t.Cleanup(closeTab)
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	t.Cleanup(cancel)
	var mu sync.Mutex
	var violations []string
	err := chromedp.Listen(ctx, func(event any) {
		mu.Lock()
		defer mu.Unlock()
		switch event := event.(type) {
		case *network.EventRequestWillBeSent:
			if event.Request.URL != "file://"+file {
				violations = append(violations, "request for "+event.Request.URL)
			}
		case *runtime.EventExceptionThrown:
			violations = append(violations, event.ExceptionDetails.Exception.Description)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	_, err = chromedp.Call(ctx, network.Enable, network.EnableParams{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		mu.Lock()
		defer mu.Unlock()
		if len(violations) > 0 {
			t.Errorf("the page misbehaved: %q", violations)
		}
	})
	p := &explainPage{ctx, t}
	p.do(chromedp.EmulateViewport(1200, 700), chromedp.Navigate("file://"+file))
	return p
}

func readExplainExample(t *testing.T, name string) string {
	text, err := os.ReadFile(filepath.Join(repository, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func (p *explainPage) do(actions ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	if err := chromedp.Do(p.ctx, actions...); err != nil {
		p.t.Fatal(err)
	}
}

func (p *explainPage) press(keys ...string) {
	p.t.Helper()
	for _, key := range keys {
		p.do(chromedp.KeyEvent(key))
	}
}

// eval returns the value of a JavaScript expression as a string, after pending renders.
func (p *explainPage) eval(expression string) string {
	p.t.Helper()
	script := `new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(done)))
		.then(() => String(` + expression + `))`
	value, err := chromedp.Run(p.ctx, chromedp.Evaluate[string](script, chromedp.EvalAwaitPromise))
	if err != nil {
		p.t.Fatalf("%s: %v", expression, err)
	}
	return value
}

// text returns the text of the elements that match selector, one per line.
func (p *explainPage) text(selector string) string {
	p.t.Helper()
	return p.eval(fmt.Sprintf(`[...document.querySelectorAll(%q)].map((e) => e.textContent).join("\n")`, selector))
}

func (p *explainPage) wantText(selector, want string) {
	p.t.Helper()
	if got := p.text(selector); !strings.Contains(got, want) {
		p.t.Errorf("%s is %q, want it to contain %q", selector, got, want)
	}
}

// click clicks the center of the first element that matches selector.
func (p *explainPage) click(selector string) {
	p.t.Helper()
	var x, y float64
	center := p.eval(fmt.Sprintf(`(({x, y, width, height}) => (x + width / 2) + " " + (y + height / 2))(
		document.querySelector(%q).getBoundingClientRect())`, selector))
	if _, err := fmt.Sscan(center, &x, &y); err != nil {
		p.t.Fatal(err)
	}
	p.do(chromedp.MouseClickXY(x, y))
}
