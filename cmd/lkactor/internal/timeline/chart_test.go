package timeline

import (
	"bytes"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/leasekeeper/lkactor/actors/story"
	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/wording"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/oplog"
)

// draw gives the chart of a log, one operation on each line, from an instant on.
func draw(t testing.TB, log string, from lease.Instant) (*Chart, *story.State) {
	t.Helper()
	d := oplog.NewDecoder(strings.NewReader(log), "log", oplog.Lines)
	b := NewBuilder(nil)
	s := story.New(func(e *story.Event) {
		if err := b.Add(e, true, e.At < from); err != nil {
			t.Fatal(err)
		}
	})
	for {
		var op lease.Operation
		if err := d.Next(&op); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		s.Do(&op)
	}
	c, err := b.Chart("log")
	if err != nil {
		t.Fatal(err)
	}
	return c, s.State()
}

// Scripts in testdata: a log, one operation on each line, and its chart. After a change that is meant, go test -rewrite
// writes them anew; read the difference.
func TestScripts(t *testing.T) {
	datadriven.Walk(t, "testdata/scripts", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			from := int64(lease.MinInstant)
			d.MaybeScanArgs(t, "from", &from)
			c, _ := draw(t, d.Input, lease.Instant(from))
			return describe(c)
		})
	})
}

// describe writes a chart as text.
func describe(c *Chart) string {
	var b strings.Builder
	fmt.Fprintf(&b, "from %d to %d, the last at %d\n", c.From, c.To, c.Last)
	for lane, name := range c.Lanes {
		fmt.Fprintf(&b, "%s\n", name)
		for _, bar := range c.Bars {
			if bar.Lane == lane {
				fmt.Fprintf(&b, "  [%d, %d) row %d: %s, token %d, open %v, shared %v\n", bar.From, bar.To, bar.Row, c.Clients[bar.Client].Name, bar.Token, bar.Open, bar.Shared)
			}
		}
		for _, e := range c.Events {
			if e.Lane == lane {
				fmt.Fprintf(&b, "  %s %s: %s\n", e.When, looks[e.Sign].Name, e.Text)
			}
		}
	}
	return b.String()
}

// randomLog is a log of a few jobs on a few locks.
func randomLog(seed uint64) string {
	rng, now := rand.New(rand.NewPCG(seed, 1)), 0
	var b strings.Builder
	for range 150 {
		now += rng.IntN(3)
		client, lock, ttl := rng.IntN(8), rng.IntN(3), 5+rng.IntN(40)
		switch rng.IntN(5) {
		case 0:
			fmt.Fprintf(&b, `["acquire",%d,"c%d","L%d",%d,"shared"]`+"\n", now, client, lock, ttl)
		case 1:
			fmt.Fprintf(&b, `["release",%d,"c%d","L%d"]`+"\n", now, client, lock)
		case 2:
			fmt.Fprintf(&b, `["write",%d,"L%d","k","v",%d]`+"\n", now, lock, client)
		default:
			fmt.Fprintf(&b, `["acquire",%d,"c%d","L%d",%d]`+"\n", now, client, lock, ttl)
		}
	}
	return b.String()
}

// What is open at the end of a chart is what is held and awaited, and no two bars are one on the other.
func TestChartsTellTheStory(t *testing.T) {
	for seed := range uint64(60) {
		c, state := draw(t, randomLog(seed), lease.MinInstant)
		open, until := map[string]int{}, map[string]lease.Instant{}
		for _, bar := range c.Bars {
			row := fmt.Sprint(bar.Lane, bar.Wait, bar.Row)
			if bar.From < until[row] {
				t.Errorf("seed %d: a bar begins at %d in a row that is taken until %d", seed, bar.From, until[row])
			}
			if until[row] = bar.To; bar.Open {
				open[fmt.Sprint(c.Lanes[bar.Lane], c.Clients[bar.Client].Name, bar.Token)]++
			}
		}
		n := 0
		for _, lock := range state.Locks() {
			for _, claim := range append(state.Holders(lock), state.Queue(lock)...) {
				if n++; open[fmt.Sprint(lock, claim.Client, claim.Token)] != 1 {
					t.Errorf("seed %d: %s has no open bar on %s", seed, claim.Client, lock)
				}
			}
		}
		if n != len(open) {
			t.Errorf("seed %d: %d open bars, want %d", seed, len(open), n)
		}
	}
}

// hostile would do harm if it were anything but text.
const hostile = `</script></style></title><script>alert("x")</script>]]><!--` + "\u202e"

// Pictures and pages load nothing, and names in them are text.
func TestOutputsStandAlone(t *testing.T) {
	name := strings.ReplaceAll(hostile, `"`, `\"`)
	c, _ := draw(t, fmt.Sprintf("[\"acquire\",0,\"%s\",\"%[1]s\",5]\n[\"write\",1,\"%[1]s\",\"%[1]s\",\"%[1]s\",1]\n", name), lease.MinInstant)
	c.Title = hostile
	var picture, page bytes.Buffer
	if err := errors.Join(c.SVG(&picture), c.HTML(&page)); err != nil {
		t.Fatal(err)
	}
	for d := xml.NewDecoder(bytes.NewReader(picture.Bytes())); ; {
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		if e, begins := token.(xml.StartElement); begins && !strings.Contains(" svg style defs pattern path rect text title g ", " "+e.Name.Local+" ") {
			t.Errorf("the picture has an element %s", e.Name.Local)
		}
	}
	policy := regexp.MustCompile(`http-equiv="Content-Security-Policy" content="([^"]*)"`).FindStringSubmatch(page.String())
	if policy == nil || !strings.HasPrefix(policy[1], "default-src 'none'; ") || strings.Contains(policy[1], "unsafe") || strings.Contains(policy[1], "http") {
		t.Fatalf("policy %q", policy)
	}
	parts := regexp.MustCompile(`(?s)<(script|style)>(.*?)</(?:script|style)>`).FindAllStringSubmatch(page.String(), -1)
	if len(parts) != 3 {
		t.Fatalf("%d scripts and styles", len(parts))
	}
	for _, part := range parts {
		if !strings.Contains(policy[1], hash(part[2])) {
			t.Errorf("the policy does not know a %s of %d bytes", part[1], len(part[2]))
		}
	}
}

// What is too much for a picture is an error that says what to do.
func TestPicturesHaveLimits(t *testing.T) {
	var log strings.Builder
	for i := range mostDrawn {
		fmt.Fprintf(&log, "[\"acquire\",%d,\"c\",\"L\",1]\n", i)
	}
	c, _ := draw(t, log.String(), lease.MinInstant)
	if err := c.SVG(io.Discard); err == nil || !strings.Contains(err.Error(), "write a page (-o FILE.html), or choose a part with --lock") {
		t.Errorf("%v", err)
	}
}

// Every file of D3 carries the notice of its licence.
func TestLicences(t *testing.T) {
	for _, name := range libraries {
		banner := regexp.MustCompile(`^// https://d3js.org/d3-` + name + `/ v\d+\.\d+\.\d+ Copyright .* Mike Bostock`)
		if text := pageText("vendor/d3-" + name + ".min.js"); !banner.MatchString(text) {
			t.Errorf("d3-%s begins with %.60q", name, text)
		}
	}
}

// The axis has round instants and times of day, also where the first one is none.
func TestTicks(t *testing.T) {
	zero := time.Date(2026, 3, 1, 23, 58, 0, 250e6, time.UTC)
	for _, test := range []struct {
		clock    *wording.Clock
		from, to lease.Instant
		want     string
	}{
		{nil, 0, 65, "0 10 20 30 40 50 60"}, {nil, -7, 13, "-6 -4 -2 0 2 4 6 8 10 12"}, {nil, 5, 5, "5"},
		{nil, -1 << 62, 1<<62 - 1, "-4000000000000000000 -3000000000000000000 -2000000000000000000 -1000000000000000000 0 1000000000000000000 2000000000000000000 3000000000000000000 4000000000000000000"},
		{wording.NewClock(zero), 0, 60e9, "23:58:15 23:58:30 23:58:45 23:59:00"},
	} {
		var got []string
		ticks(test.clock, test.from, test.to, func(_ lease.Instant, label string) { got = append(got, label) })
		if strings.Join(got, " ") != test.want {
			t.Errorf("from %d to %d: %q", test.from, test.to, got)
		}
	}
}
