//go:build integration

package browser

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

func TestExplainPage(t *testing.T) {
	browser := startExplainBrowser(t) // starting it takes longer than most of the tests
	t.Run("Pointer", func(t *testing.T) { testExplainPointer(t, browser) })
	t.Run("Keyboard", func(t *testing.T) { testExplainKeyboard(t, browser) })
	t.Run("Deadlocks", func(t *testing.T) { testExplainDeadlocks(t, browser) })
	t.Run("Zone", func(t *testing.T) { testExplainZone(t, browser) })
	t.Run("HostileNames", func(t *testing.T) { testExplainHostileNames(t, browser) })
	t.Run("WallClock", func(t *testing.T) { testExplainWallClock(t, browser) })
	t.Run("LargeLog", func(t *testing.T) { testExplainLargeLog(t, browser) })
}

func testExplainPointer(t *testing.T, browser explainBrowser) {
	p := openExplainPage(t, browser, readExplainExample(t, "docs/examples/inc-5127.json"))
	p.wantText("#problems", "Problems (2)") // the late renewal and the stale write
	p.wantText("#problems li strong", "exports/daily")
	p.click("#chart .bar")
	p.wantText("#details", `token 1 of "etl-a" expired`)
	p.click("#chart .stale_write")
	p.wantText("#details", `stale write to "part-1"`)

	ticks := p.text(".tick")
	p.click("#zoom-in")
	if p.text(".tick") == ticks {
		t.Error("zooming in did not change the axis")
	}
	p.click("#zoom-reset")
	p.wantText(".tick", ticks)

	p.do(chromedp.EmulateViewport(390, 700))
	if p.eval("document.documentElement.scrollWidth") != "390" {
		t.Error("the page overflows a narrow screen")
	}
}

func testExplainKeyboard(t *testing.T, browser explainBrowser) {
	p := openExplainPage(t, browser, readExplainExample(t, "docs/examples/incidents/ring.ndjson"))
	p.press(kb.ArrowRight)
	p.wantText("#details", `granted to "billing"`)
	p.press(kb.ArrowDown)
	p.wantText("#details h2", "ledger")
	p.press("n")
	p.wantText("#details", `"billing" waits for "ledger", held by "payroll"`)
	p.click("#filter")
	p.press("n", "o", "n", "e")
	if got := p.text("#chart .name"); got != "" {
		t.Errorf("the filter shows %q", got)
	}
	p.press(kb.Enter)
	if got := p.eval("document.activeElement.id"); got != "viewport" {
		t.Errorf("after Enter, %q has the focus", got)
	}
	p.press(kb.Escape)
	p.wantText("#chart .name", "accounts\nledger")
}

func testExplainDeadlocks(t *testing.T, browser explainBrowser) {
	p := openExplainPage(t, browser, readExplainExample(t, "docs/examples/incidents/ring.ndjson"))
	p.wantText("#legend", "lost in a deadlock")
	for _, name := range []string{"billing", "ledger", "accounts", "payroll"} {
		p.click("#filter")
		p.press(kb.Escape, name)
		p.wantText("#problems", "closed a cycle")
	}

	p = openExplainPage(t, browser, `[["acquire",0,"old","A",60],["acquire",1,"x","B",60,"shared"],
		["acquire",1,"y","B",60,"shared"],["acquire",2,"x","A",60],["acquire",2,"y","A",60],
		["acquire",3,"old","B",60],["inspect",9,"A"]]`)
	for _, kind := range []string{"deadlock", "victim"} {
		positions := `new Set([...document.querySelectorAll("#chart .` + kind + `")].map((e) => e.getAttribute("transform")))`
		if got := p.eval(positions + ".size"); got != "2" {
			t.Errorf("two victims have %s marks of the kind %s", got, kind)
		}
	}
}

func testExplainZone(t *testing.T, browser explainBrowser) {
	history := readExplainExample(t, "docs/examples/incidents/outage.ndjson")
	utc := openExplainPage(t, browser, history, "--zone", "UTC").text(".tick")
	p := openExplainPage(t, browser, history, "--zone", "Asia/Tokyo")
	p.wantText(".unit", "JST")
	p.wantText(".tick", strings.NewReplacer("\n02:", "\n11:", "\n03:", "\n12:").Replace("\n" + utc)[1:])
	if p.text(".tick") == utc {
		t.Errorf("both zones have the ticks %q", utc)
	}
}

func testExplainHostileNames(t *testing.T, browser explainBrowser) {
	names := []string{
		`"><img id=pwned src=x>`,
		`</script></style></title><h1 id="pwned">`,
		`' onmouseover='alert(1)`,
		"<!--<script>",
		"{{script}}",
		"\x1b[31mred\a\u202eleft\nline\u2028",
		strings.Repeat("long/", 2000),
	}
	var log strings.Builder
	for i, name := range names {
		quoted, _ := json.Marshal(name)
		fmt.Fprintf(&log, `["acquire",%d,%s,%[2]s,50] ["write",%[1]d,%[2]s,%[2]s,%[2]s,2] `+
			`["write",%[1]d,%[2]s,%[2]s,%[2]s,1] `, i, quoted)
	}
	p := openExplainPage(t, browser, strings.ReplaceAll(log.String(), "] ", "]\n"), "--title", names[1])
	p.wantText("h1", names[1])
	for _, name := range names {
		p.press("n")
		// The heading escapes the name like a Go string and truncates it if it is long.
		escaped := strconv.Quote(name[:min(len(name), 40)])
		p.wantText("#details h2", escaped[1:len(escaped)-1])
	}
	if p.eval(`document.querySelectorAll("#pwned, img, [onmouseover]").length`) != "0" {
		t.Error("a name was interpreted as HTML")
	}
}

// The axis of a history file shows wall-clock time, including an outage of 45 minutes.
func testExplainWallClock(t *testing.T, browser explainBrowser) {
	p := openExplainPage(t, browser, readExplainExample(t, "docs/examples/incidents/outage.ndjson"))
	p.wantText(".tick", "02:45:00")
}

func testExplainLargeLog(t *testing.T, browser explainBrowser) {
	p := openExplainPage(t, browser, `[["repeat",0,20000,1,["acquire","c{i}","L{i%2000}",500]]]`)
	if p.eval(`document.querySelectorAll("#chart *").length < 5000`) != "true" {
		t.Error("the page renders more than what is in view")
	}
	p.eval(`document.getElementById("viewport").scrollTop = 1e9`)
	p.wantText("#chart .name", "L999")
}
