package timeline

import (
	"encoding/xml"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
)

func chartOf(t *testing.T, text string) *Chart {
	t.Helper()
	log, err := trace.NewLog(strings.NewReader(text), "log")
	if err != nil {
		t.Fatal(err)
	}
	c := new(Chart)
	add := func(e *trace.Event) error { return c.Add(e, true) }
	if err := log.Run(t.Context(), add); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestLayout(t *testing.T) {
	l, err := chartOf(t, `[["acquire",0,"r1","L",10,"shared"], ["acquire",1,"r2","L",3,"shared"],
		["acquire",2,"w","L",500], ["renew",3,"r1","L",13], ["write",16,"L","k","v",3]]`).layout()
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, b := range l.Lanes[0].Bars {
		got = append(got, fmt.Sprintf("%s: %v to %v, row %d", b.Label, b.From, b.To, b.Row))
	}
	for _, m := range l.Lanes[0].Markers {
		got = append(got, fmt.Sprintf("%s at %v, row %d", m.Kind, m.At, m.Row))
	}
	want := []string{
		"r1 holds token 1: 0 to 16, row 0",
		"r2 holds token 2: 1 to 4, row 1",
		"w waits: 2 to 16, row 2",
		"w holds token 3: 16 to 18, row 0", // still open, and cut off
		"renewed at 3, row 0",
		"expired at 4, row 1",
		"expired at 16, row 0",
		"wrote at 16, row 3",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLanesWithTheMostWaitingComeFirst(t *testing.T) {
	l, err := chartOf(t, `[["acquire",0,"h","a",50], ["acquire",0,"h","b",50], ["acquire",0,"h","d",50],
		["acquire",0,"g","c",5], ["acquire",1,"w1","c",9], ["acquire",2,"w2","d",9], ["release",20,"h","d"]]`).layout()
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, lane := range l.Lanes {
		got = append(got, lane.Name)
	}
	if want := []string{"d", "c", "a", "b"}; !slices.Equal(got, want) {
		t.Errorf("got the lanes %q, want %q", got, want)
	}
}

func TestLegendExplainsSharedLeases(t *testing.T) {
	for log, want := range map[string]bool{
		`[["acquire",0,"r","L",5,"shared"]]`:                          true,
		`[["acquire",0,"w","L",5], ["acquire",1,"r","L",5,"shared"]]`: false, // the reader only waits
	} {
		var svg strings.Builder
		if err := chartOf(t, log).WriteSVG(&svg); err != nil {
			t.Fatal(err)
		}
		if got := strings.Contains(svg.String(), "holds a shared lease"); got != want {
			t.Errorf("%s: the legend has the shared lease: %v, want %v", log, got, want)
		}
	}
}

func TestSVGIsWellFormed(t *testing.T) {
	for _, log := range []string{
		`[["acquire",0,"<script>&\u0000\uffff","]]></svg>",5], ["write",1,"]]></svg>","\"><script>","v",1]]`,
		`[["acquire",-4611686018427387904,"a","L",5], ["acquire",4611686018427387904,"b","L",5]]`,
		`[["acquire",4611686018427387904,"a","L",5]]`,
	} {
		c := chartOf(t, log)
		c.Title = `"><script>`
		var svg strings.Builder
		if err := c.WriteSVG(&svg); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(svg.String(), "<script") || strings.Contains(svg.String(), "NaN") {
			t.Errorf("%s:\n%s", log, &svg)
		}
		d := xml.NewDecoder(strings.NewReader(svg.String()))
		for {
			_, err := d.Token()
			if err == io.EOF {
				break
			}
			if err != nil {
				t.Fatalf("%s: %v", log, err)
			}
		}
	}
}

// Renderers other than browsers draw a color that is a CSS variable in black.
func TestSVGHasLiteralColorsForBothThemes(t *testing.T) {
	var svg strings.Builder
	if err := chartOf(t, `[["acquire",0,"a","L",5]]`).WriteSVG(&svg); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(svg.String(), "var(") {
		t.Errorf("the picture uses a CSS variable:\n%s", &svg)
	}
	light, dark, _ := strings.Cut(svg.String(), "@media (prefers-color-scheme: dark)")
	hasLight := strings.Contains(light, ".background { fill: #fff; }")
	hasDark := strings.Contains(dark, ".background { fill: #12161b; }")
	if !hasLight || !hasDark {
		t.Errorf("want a light background, and a dark one under a media query:\n%s", &svg)
	}
}

func TestHTMLEscapesData(t *testing.T) {
	var page strings.Builder
	if err := chartOf(t, `[["acquire",0,"</script><b>","{{script}}",5]]`).WriteHTML(&page); err != nil {
		t.Fatal(err)
	}
	if strings.Count(page.String(), "</script>") != 3 || !strings.Contains(page.String(), "{{script}}") {
		t.Error("a name was interpreted as markup or as a placeholder")
	}
}
