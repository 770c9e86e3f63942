//go:build integration

package browser

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"

	"github.com/leasekeeper/lkactor/actors/testutil/envtest"
)

const (
	// waitTimeout is generous, because only a failing test waits that long.
	waitTimeout  = 30 * time.Second
	desktopWidth = 1280
	phoneWidth   = 390
)

var stopConsoleBrowser = func() {}

// newBrowser returns the context of a Chromium, which starts with its first action.
func newBrowser(extra ...chromedp.ExecAllocatorOption) (ctx context.Context, stop func()) {
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.DisableGPU)
	options = append(options, extra...)
	if os.Geteuid() == 0 {
		options = append(options, chromedp.NoSandbox)
	}
	allocator, cancel := chromedp.NewExecAllocator(context.Background(), options...)
	ctx, _ = chromedp.NewContext(allocator)
	return ctx, func() {
		_ = chromedp.Cancel(ctx)
		cancel()
	}
}

// consoleBrowser starts the Chromium that the console's tests share.
var consoleBrowser = sync.OnceValues(func() (context.Context, error) {
	ctx, stop := newBrowser()
	stopConsoleBrowser = stop
	return ctx, chromedp.Do(ctx)
})

func TestMain(m *testing.M) {
	envtest.Clear()
	defer func() { stopConsoleBrowser() }()
	m.Run()
}

// A consoleTab is a browser tab with its own storage. An uncaught exception or a violation of the
// content security policy fails its test.
type consoleTab struct {
	ctx context.Context
	t   *testing.T
	url string
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// openConsole opens the page with the given fragment, without waiting for its data.
func openConsole(t *testing.T, url, fragment string) *consoleTab {
	t.Helper()
	browser, err := consoleBrowser()
	if err != nil {
		t.Fatalf("cannot start Chromium: %v", err)
	}
	return openTab(browser, t, url, fragment, chromedp.WithNewBrowserContext())
}

// newTab opens the console again, in the same browser profile.
func (p *consoleTab) newTab() *consoleTab { return openTab(p.ctx, p.t, p.url, "") }

func openTab(parent context.Context, t *testing.T, url, fragment string, opts ...chromedp.ContextOption) *consoleTab {
	t.Helper()
	ctx, cancel := chromedp.NewContext(parent, opts...)
	var mu sync.Mutex
	var failures []string
	t.Cleanup(func() {
		cancel()
		mu.Lock()
		defer mu.Unlock()
		for _, failure := range failures {
			t.Error(failure)
		}
	})
	must(t, chromedp.Listen(ctx, func(event any) {
		mu.Lock()
		defer mu.Unlock()
		switch e := event.(type) {
		case *runtime.EventExceptionThrown:
			failures = append(failures, e.ExceptionDetails.Exception.Description)
		case *log.EventEntryAdded:
			if e.Entry.Source == "security" {
				failures = append(failures, e.Entry.Text)
			}
		}
	}))
	p := &consoleTab{ctx: ctx, t: t, url: url}
	// Only one tab is in front, but each must behave as if it were.
	focus := emulation.SetFocusEmulationEnabledParams{Enabled: true}
	_, err := chromedp.Call(ctx, emulation.SetFocusEmulationEnabled, focus)
	must(t, err)
	p.emulate("light", desktopWidth)
	p.do(chromedp.Navigate(url + fragment))
	return p
}

func (p *consoleTab) do(actions ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, waitTimeout)
	defer cancel()
	must(p.t, chromedp.Do(ctx, actions...))
}

func (p *consoleTab) emulate(scheme string, width int64) {
	p.t.Helper()
	features := []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}
	_, err := chromedp.Call(p.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: features})
	must(p.t, err)
	p.do(chromedp.EmulateViewport(width, 800))
}

// tryEval returns the value of a JavaScript expression as a string. It awaits a promise.
func (p *consoleTab) tryEval(expression string) (string, error) {
	script := "(async () => String(await (" + expression + ")))()"
	return chromedp.Run(p.ctx, chromedp.Evaluate[string](script, chromedp.EvalAwaitPromise))
}

// eval is like tryEval, but formats the expression, and fails the test after an error.
func (p *consoleTab) eval(format string, args ...any) string {
	p.t.Helper()
	expression := fmt.Sprintf(format, args...)
	value, err := p.tryEval(expression)
	if err != nil {
		p.t.Fatalf("%.200s: %v", expression, err)
	}
	return value
}

// await waits until the page has loaded and a JavaScript expression is true. It retries after an
// error, because loading another page interrupts a script.
func (p *consoleTab) await(format string, args ...any) {
	p.t.Helper()
	expression := fmt.Sprintf(format, args...)
	for start := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		value, err := p.tryEval(`document.readyState === "complete" && (` + expression + `)`)
		if value == "true" {
			return
		}
		if time.Since(start) > waitTimeout {
			p.t.Fatalf("timed out waiting for %s (error: %v) on:\n%.3000s", expression, err, p.text("body"))
		}
	}
}

// textOf is the JavaScript for the visible text of the elements that match a selector.
func textOf(selector string) string {
	const script = `[...document.querySelectorAll(%q)].map((e) => e.innerText).join(" ").replace(/\s+/g, " ")`
	return fmt.Sprintf(script, selector)
}

func (p *consoleTab) text(selector string) string { return p.eval("%s", textOf(selector)) }

func (p *consoleTab) awaitText(selector, text string) {
	p.t.Helper()
	p.await("%s.includes(%q)", textOf(selector), text)
}

func (p *consoleTab) wantText(selector string, texts ...string) {
	p.t.Helper()
	got := p.text(selector)
	for _, text := range texts {
		if !strings.Contains(got, text) {
			p.t.Errorf("%s does not contain %q: %.2000s", selector, text, got)
		}
	}
}

func (p *consoleTab) wantCount(selector string, want int) {
	p.t.Helper()
	if got := p.eval("document.querySelectorAll(%q).length", selector); got != fmt.Sprint(want) {
		p.t.Errorf("%s matches %s elements, want %d", selector, got, want)
	}
}

// visit goes to another page, and waits until the console has left the current one.
func (p *consoleTab) visit(fragment string) {
	p.t.Helper()
	p.eval(`new Promise((done) => {
		const before = location.href;
		addEventListener("hashchange", done, { once: true });
		location.hash = %q;
		if (location.href === before) done();
	})`, fragment)
}

// aim is the JavaScript that returns the center of an element. It discards the next click if that
// misses the element. window.missed is true until a click has reached the element.
const aim = `((find) => {
	const element = find();
	if (!element) return "";
	window.missed = true;
	addEventListener("click", (event) => {
		window.missed = !find()?.contains(event.target);
		if (!window.missed) return;
		event.preventDefault();
		event.stopImmediatePropagation();
	}, { capture: true, once: true });
	element.scrollIntoView({ block: "center" });
	const box = element.getClientRects()[0];
	return (box.left + box.right) / 2 + " " + (box.top + box.bottom) / 2;
})(() => %s)`

// click clicks with the mouse on the first element that matches selector and contains text. It aims
// again if new data has moved the element away from the pointer.
func (p *consoleTab) click(selector, text string) {
	p.t.Helper()
	element := fmt.Sprintf("[...document.querySelectorAll(%q)].find((e) => e.innerText.includes(%q))", selector, text)
	for start := time.Now(); time.Since(start) < waitTimeout; {
		p.await("%s !== undefined", element)
		var x, y float64
		if _, err := fmt.Sscan(p.eval(aim, element), &x, &y); err != nil {
			continue // the element is gone again
		}
		p.do(chromedp.MouseClickXY(x, y))
		// An error means that the click has loaded another page.
		if missed, _ := p.tryEval("window.missed"); missed != "true" {
			return
		}
	}
	p.t.Fatalf("no click reaches %s", element)
}

func (p *consoleTab) press(keys string) {
	p.t.Helper()
	p.do(chromedp.KeyEvent(keys))
}

// tabTo presses Tab until the focus is visibly on a control with the given text.
func (p *consoleTab) tabTo(text string) {
	p.t.Helper()
	const focused = `((e) => e.matches("a, button") && e.innerText.trim() === %q &&
		getComputedStyle(e).outlineStyle !== "none")`
	for range 40 {
		p.press("\t")
		if p.eval(focused+"(document.activeElement)", text) == "true" {
			return
		}
	}
	p.t.Fatalf("Tab does not reach %q", text)
}

// refresh makes the page poll now, as it does when its tab comes to the front.
func (p *consoleTab) refresh() { p.eval(`document.dispatchEvent(new Event("visibilitychange"))`) }

func (p *consoleTab) signIn(key string) {
	p.t.Helper()
	p.await(`document.activeElement.id === "key"`)
	p.press(key + "\r")
}

func TestClickFollowsAnElementThatMoves(t *testing.T) {
	t.Parallel()
	p := openConsole(t, "about:blank", "")
	p.eval(`(() => {
		document.body.innerHTML = '<p><a href="#hit">target</a></p><p><a href="#miss">a late row</a></p>';
		const [target, late] = document.links;
		late.onclick = () => { throw new Error("a click has reached the wrong link"); };
		target.getClientRects = () => {
			const before = target.getBoundingClientRect();
			document.body.prepend(late.parentNode);
			return [before];
		};
	})()`)
	p.click("a", "target")
	p.await(`location.hash === "#hit"`)
}

func TestClickIsRepeatedIfItNeverArrives(t *testing.T) {
	t.Parallel()
	p := openConsole(t, "about:blank", "")
	p.eval(`(() => {
		document.body.innerHTML = '<a href="#hit">target</a>';
		addEventListener("click", (event) => {
			event.preventDefault();
			event.stopImmediatePropagation();
		}, { capture: true, once: true });
	})()`)
	p.click("a", "target")
	p.await(`location.hash === "#hit"`)
}
