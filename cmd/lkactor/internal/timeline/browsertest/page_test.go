package browsertest

import (
	"bytes"
	"image/png"
	"os"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
)

// A page asks for nothing but itself.
func TestNoNetwork(t *testing.T) {
	p := open(t, randomLog(1, shape{Locks: 5, Clients: 5, Operations: 80}))
	p.keys("?", "t")
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.requests) != 1 || !strings.HasPrefix(p.requests[0], "file://") {
		t.Errorf("the page asked for %q", p.requests)
	}
}

// Whatever names are like, they are text on the page and change nothing else.
func TestHostileNames(t *testing.T) {
	for _, title := range hostile {
		if len(title) > 1_000 {
			continue
		}
		p := open(t, hostileLog(), "--title", title)
		title = strings.ReplaceAll(escape.Message(title), "\n", " ")
		if got, want := eval[string](p, "document.title"), "Timeline: "+title; got != want {
			t.Errorf("the title is %q, want %q", got, want)
		}
		if got := p.text("h1"); got != title {
			t.Errorf("the heading is %q", got)
		}
	}
	p := open(t, hostileLog())
	before := eval[int](p, `document.querySelectorAll("body *").length`) - eval[int](p, `document.querySelectorAll("#details *").length`)
	count := eval[int](p, "timeline.notes().length")
	notes := eval[[]string](p, "timeline.notes()")
	for note := range count {
		p.point(note)
		eval[chromedp.Void](p, "timeline.choose("+itoa(note)+")")
		if got := eval[string](p, `document.getElementById("details").textContent`); !strings.Contains(got, notes[note]) {
			t.Errorf("the panel says %q, want %q", got, notes[note])
		}
	}
	after := eval[int](p, `document.querySelectorAll("body *").length`) - eval[int](p, `document.querySelectorAll("#details *").length`)
	if before != after || eval[bool](p, `document.getElementById("harm") !== null || document.title.includes("harm") || document.images.length > 0`) {
		t.Errorf("%d elements have become %d", before, after)
	}
	shown := map[string]bool{}
	for _, lock := range p.shown() {
		shown[lock] = true
	}
	for _, name := range hostile {
		if !shown[escape.Terminal(name)] {
			t.Errorf("%s is not shown", escape.Terminal(name))
		}
	}
}

// A page is light or dark as the system is, also when that changes.
func TestColours(t *testing.T) {
	p := tab(t, 1400, 900)
	p.load(write(t, incident(t)))
	for _, scheme := range []string{"light", "dark", "light"} {
		p.prefer(scheme)
		p.settle()
		picture, err := chromedp.Run(p, chromedp.CaptureScreenshot())
		if err != nil {
			t.Fatal(err)
		}
		img, err := png.Decode(bytes.NewReader(picture))
		if err != nil {
			t.Fatal(err)
		}
		for _, at := range [][2]int{{600, 800}, {1300, 800}} { // the canvas and the panel
			if r, _, _, _ := img.At(at[0], at[1]).RGBA(); (r > 0x8000) != (scheme == "light") {
				t.Errorf("at %v the page is not %s", at, scheme)
			}
		}
	}
}

// The axis has round times, as exact as the zoom asks for.
func TestAxis(t *testing.T) {
	p := open(t, `{"lkactor":2,"cluster":"0b5b8d5e-8a4e-4c55-9d7c-5b1f7a0c2f11"}
{"engine":{"clusterVersion":1}}
{"tick":{"wallTime":"2026-03-01T23:58:00.25Z"}}
{"newSessionId":"a","request":{"openSession":{"name":"a"}}}
{"request":{"acquire":{"sessionId":"a","seq":"1","lock":"L","ttl":"0.001s"}}}
{"time":"179750000000","request":{"write":{"lock":"L","key":"k","value":"v","token":"1"}}}
`)
	if got := strings.Join(p.axis(), " "); got != "23:58:30 23:59:00 23:59:30 2026-03-02 00:00:30 00:01:00" {
		t.Errorf("ticks at %s", got)
	}
	eval[chromedp.Void](p, "timeline.choose("+itoa(p.note(`granted to "a"`))+")")
	eval[chromedp.Void](p, "timeline.actions.zoom(1e6)")
	p.settle()
	for _, tick := range p.axis() {
		if !strings.HasPrefix(tick, "23:58:00.25") || len(tick) < len("23:58:00.2502") {
			t.Errorf("a tick at %s", tick)
		}
	}
}

// axis gives the labels of the axis.
func (p *page) axis() []string {
	p.t.Helper()
	return eval[[]string](p, "timeline.p.ticks.map((tick) => tick.label)")
}

// After an outage the axis goes on with the times of day that the log tells, and so do events.
func TestAxisAfterAnOutage(t *testing.T) {
	p := open(t, `{"lkactor":2,"cluster":"0b5b8d5e-8a4e-4c55-9d7c-5b1f7a0c2f11"}
{"engine":{"clusterVersion":1}}
{"tick":{"wallTime":"2026-03-01T12:00:00Z"}}
{"newSessionId":"a","request":{"openSession":{"name":"a"}}}
{"request":{"acquire":{"sessionId":"a","seq":"1","lock":"L","ttl":"0.001s"}}}
{"time":"60500000000","tick":{"wallTime":"2026-03-01T15:00:30.5Z"}}
{"time":"120000000000","request":{"write":{"lock":"L","key":"k","value":"v","token":"1"}}}
`)
	if got := strings.Join(p.axis(), " "); got != "12:00:00 12:00:15 12:00:30 12:00:45 12:01:00 15:00:45 15:01:00 15:01:15 15:01:30" {
		t.Errorf("ticks at %s", got)
	}
}

// A picture is one file as well, and names in it are text.
func TestPictures(t *testing.T) {
	file := writeAs(t, "timeline.svg", hostileLog(), "--title", hostile[0])
	p := tab(t, 1200, 900)
	p.run(chromedp.Navigate("file://"+file), chromedp.WaitReady(chromedp.CSS("svg")))
	p.shoot("picture")
	if n := eval[int](p, `document.querySelectorAll("script, img, image, foreignObject, [onload], [onerror], [onmouseover]").length`); n > 0 {
		t.Errorf("%d elements do something", n)
	}
	if got := eval[string](p, `document.querySelector("text.title").textContent`); got != hostile[0] {
		t.Errorf("the title is %q", got)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.requests) != 1 {
		t.Errorf("the picture asked for %q", p.requests)
	}
}

// However much there is, a frame draws no more than the screen has room for.
func TestLargeTimelines(t *testing.T) {
	for name, log := range map[string]string{
		"many locks": randomLog(1, shape{Locks: 2_000, Clients: 3_000, Operations: 20_000, Readers: 20}),
		"one lock":   randomLog(1, shape{Locks: 1, Clients: 4, Operations: 60_000}),
		"a crowd":    randomLog(1, shape{Locks: 1, Clients: 8_000, Operations: 16_000, Readers: 100}),
	} {
		p := open(t, log)
		if n := eval[int](p, "timeline.p.hits.length"); n < 100 || n > 20_000 {
			t.Errorf("%s: %d things are drawn", name, n)
		}
	}
}

// Without scripts the page says what it lacks.
func TestWithoutScripts(t *testing.T) {
	text, err := os.ReadFile(write(t, incident(t)))
	if err != nil {
		t.Fatal(err)
	}
	wants(t, string(text), "<noscript>")
	broken := bytes.Replace(text, []byte(`id="data">`), []byte(`id="data">AAAA`), 1)
	file := t.TempDir() + "/broken.html"
	if err := os.WriteFile(file, broken, 0o600); err != nil {
		t.Fatal(err)
	}
	p := tab(t, 1400, 900)
	p.run(chromedp.Navigate("file://"+file), chromedp.WaitVisible(chromedp.ID("notice")))
	wants(t, p.text("#notice"), "This page cannot be shown")
}
