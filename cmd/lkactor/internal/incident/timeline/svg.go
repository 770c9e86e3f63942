package timeline

import (
	"bytes"
	"fmt"
	"html"
	"io"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// This file draws a chart as a static SVG picture. Time runs from left to right, and each lock has
// a horizontal lane, with bars for its leases and waits and markers for its other events.

// Limits of a static picture.
const (
	maxSVGLanes  = 100
	maxSVGEvents = 2000
	maxLabelRows = 8 // per lane; further markers are drawn without their labels
	maxCycles    = 5 // deadlocks whose cycles are listed
)

// Sizes in pixels.
const (
	svgWidth  = 900.0
	margin    = 16.0
	plotLeft  = 140.0 // lock names are to the left of this
	plotRight = svgWidth - margin
	plotTop   = 90.0
	rowHeight = 22.0
	fontSize  = 13.0
)

// A canvas accumulates the elements of a picture.
type canvas struct {
	bytes.Buffer
	*layout
}

// WriteSVG writes the chart as a picture that follows the viewer's light or dark theme. It writes
// nothing if it returns [ErrEmpty] or [ErrTooLarge].
func (c *Chart) WriteSVG(w io.Writer) error {
	l, err := c.layout()
	if err != nil {
		return err
	}
	if len(c.lanes) > maxSVGLanes || c.summary.Events > maxSVGEvents {
		return fmt.Errorf("%w: the limit for SVG is %d events on %d locks, and HTML allows more",
			ErrTooLarge, maxSVGEvents, maxSVGLanes)
	}

	// The grid lies between the backgrounds and the lanes, but its height depends on the lanes.
	back := &canvas{layout: l}
	front := &canvas{layout: l}
	y := plotTop
	for i, lane := range l.Lanes {
		bottom := front.drawLane(lane, y)
		if i%2 == 0 {
			back.printf(`<rect class="lane" y="%.0f" width="%.0f" height="%.0f"/>`, y, svgWidth, bottom-y)
		}
		y = bottom
	}

	back.text(margin, 24, "title", truncate(l.Title, svgWidth*2/3))
	back.text(margin, 48, "dim", l.Scope)
	back.drawAxis(y)
	y = front.drawLegend(y + rowHeight)
	y = front.drawCycles(y)
	height := y + rowHeight

	_, err = fmt.Fprintf(w, svgTemplate, svgWidth, height, html.EscapeString(l.Title),
		svgStyle(), back.Bytes(), front.Bytes())
	return err
}

const svgTemplate = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %.0f %.0f" width="%.0[1]f"
 role="img" aria-label="%[3]s">
<style>%s</style>
<rect class="background" width="100%%" height="100%%"/>
%s%s</svg>
`

// svgStyle returns the chart's style sheet without CSS variables, because renderers such as librsvg
// lack them and would draw everything in black. Those renderers also ignore the media query, so
// they show the light theme.
func svgStyle() string {
	const darkQuery = "@media (prefers-color-scheme: dark)"
	light, dark, _ := strings.Cut(asset("colors.css"), darkQuery)
	rules := asset("chart.css")
	return fmt.Sprintf("%s%s {\n%s}\n", expandVariables(rules, light), darkQuery, expandVariables(rules, dark))
}

var variableDefinition = regexp.MustCompile(`(--\w+): ([^;]+);`)

// expandVariables replaces the CSS variables in rules with the values that theme defines.
func expandVariables(rules, theme string) string {
	for _, match := range variableDefinition.FindAllStringSubmatch(theme, -1) {
		name, value := match[1], match[2]
		rules = strings.ReplaceAll(rules, "var("+name+")", value)
	}
	return rules
}

// drawLane draws a lane that starts at top, and returns where it ends.
func (c *canvas) drawLane(l *lane, top float64) float64 {
	center := func(row int) float64 { return top + 6 + (float64(row)+0.5)*rowHeight }
	c.text(margin, center(0), "name", truncate(l.Name, plotLeft-margin-10))
	for _, b := range l.Bars {
		c.drawBar(b, center(b.Row))
	}
	var rowEnds []float64 // where the last label in each row below the bars ends
	for _, m := range l.Markers {
		x := c.x(m.At)
		row := m.Row
		if m.bar == nil {
			// The label goes to the right of the marker, or to the left if it doesn't fit there.
			width := textWidth(m.Label) + 12
			from := x - 8
			to := x + width
			textX := x + 10
			class := string(m.Kind) + "-label"
			if to > plotRight {
				from = x - width
				to = x + 8
				textX = x - 10
				class += " end"
			}
			free := slices.IndexFunc(rowEnds, func(end float64) bool { return end <= from })
			if free < 0 && len(rowEnds) < maxLabelRows {
				free = len(rowEnds)
				rowEnds = append(rowEnds, 0)
			}
			if free >= 0 {
				row += free
				rowEnds[free] = to
				c.text(textX, center(row), class, m.Label)
			}
		}
		s, _ := symbolFor(m.Kind)
		c.drawSymbol(s, x, center(row), m.Text)
	}
	return center(l.Rows+len(rowEnds)) - rowHeight/2 + 6
}

func (c *canvas) drawBar(b *bar, y float64) {
	class := fmt.Sprintf("bar color%d", b.Color)
	if b.Wait {
		class += " wait"
	}
	if b.Shared {
		class += " shared"
	}
	if b.Outage {
		class += " stalled"
	}
	if b.Size {
		class += " size"
	}
	x := c.x(b.From)
	width := max(c.x(b.To)-c.x(b.From), 1)
	c.printf(`<rect class="%s" x="%.1f" y="%.1f" width="%.1f" height="%.0f" rx="3"><title>%s</title></rect>`,
		class, x, y-rowHeight/2+1, width, rowHeight-2, html.EscapeString(strings.Join(b.Events, "\n")))
	for _, text := range []string{b.Label, b.Client} {
		if textWidth(text)+12 <= width {
			c.text(x+7, y, "", text)
			return
		}
	}
}

func (c *canvas) drawSymbol(s symbol, x, y float64, tooltip string) {
	c.printf(`<path class="symbol %s" transform="translate(%.1f %.1f)" d="%s"><title>%s</title></path>`,
		s.Kind, x, y, s.Path, html.EscapeString(tooltip))
}

// drawAxis draws up to ten grid lines at round times.
func (c *canvas) drawAxis(bottom float64) {
	step := tickStep((c.To-c.From)/10, c.Wall)
	offset := 0.0
	if c.Wall {
		offset = float64(c.Zones[0].Offset)
		c.text(margin, plotTop-16, "dim", c.zoneNames())
	}
	for i := range 11 {
		at := (math.Ceil((c.From+offset)/step)+float64(i))*step - offset
		if at > c.To {
			break
		}
		label := strconv.FormatFloat(at+0, 'f', 0, 64) // adding 0 normalizes -0
		if c.Wall {
			format := "15:04:05.999999"
			if step >= 6*3600 {
				format = "Jan 2 15h"
			}
			micros := int64(math.Round(at * 1e6))
			label = time.UnixMicro(micros).In(c.location).Format(format)
		}
		c.printf(`<path class="grid" d="M%.1f %.0fV%.0f"/>`, c.x(at), plotTop-6, bottom)
		center := min(c.x(at), svgWidth-textWidth(label)/2)
		c.text(center, plotTop-16, "dim middle", label)
	}
}

// zoneNames returns the name of the first zone, and that of the last if it differs.
func (c *canvas) zoneNames() string {
	names := []string{c.Zones[0].Name, c.Zones[len(c.Zones)-1].Name}
	return strings.Join(slices.Compact(names), "/")
}

// tickStep returns a round number of seconds that is at least atLeast.
func tickStep(atLeast float64, wall bool) float64 {
	unit := 1.0
	switch {
	case wall && atLeast < 1:
		unit = 1e-6
	case wall:
		for _, step := range []float64{2, 5, 15, 30, 60, 300, 900, 3600, 3 * 3600, 6 * 3600} {
			if step >= atLeast {
				return step
			}
		}
		unit = 24 * 3600
	}
	for ; ; unit *= 10 {
		for _, step := range []float64{unit, 2 * unit, 5 * unit} {
			if step >= atLeast {
				return step
			}
		}
	}
}

// drawLegend draws the legend for the symbols in use, starting at y. It returns the y coordinate of
// its last line.
func (c *canvas) drawLegend(y float64) float64 {
	x := margin
	for _, s := range c.Symbols {
		if x+24+textWidth(s.Legend) > plotRight {
			x = margin
			y += rowHeight
		}
		c.drawSymbol(s, x+8, y, s.Legend)
		c.text(x+22, y, "dim", s.Legend)
		x += 36 + textWidth(s.Legend)
	}
	return y
}

// drawCycles lists the waits of the first deadlocks below y. It returns the y coordinate of its
// last line.
func (c *canvas) drawCycles(y float64) float64 {
	listed := 0
	for _, l := range c.Lanes {
		for _, m := range l.Markers {
			if len(m.Cycle) == 0 || listed == maxCycles {
				continue
			}
			listed++
			y += rowHeight + 6
			c.text(margin, y, "deadlock-label", truncate(m.Text, plotRight-margin))
			for _, wait := range m.Cycle {
				y += rowHeight - 3
				c.text(2*margin, y, "dim", truncate(wait, plotRight-2*margin))
			}
		}
	}
	return y
}

func (c *canvas) printf(format string, args ...any) { fmt.Fprintf(c, format+"\n", args...) }

// text draws a line of text that is vertically centered on y.
func (c *canvas) text(x, y float64, class, text string) {
	if text != "" {
		c.printf(`<text x="%.1f" y="%.1f" class="%s">%s</text>`, x, y+4.5, class, html.EscapeString(text))
	}
}

// x returns the horizontal position of a time, clamped to the plot.
func (c *canvas) x(at float64) float64 {
	fraction := (at - c.From) / (c.To - c.From)
	fraction = min(max(fraction, 0), 1)
	return plotLeft + fraction*(plotRight-plotLeft)
}

// textWidth estimates the width of text. The font is unknown, so it errs on the high side.
func textWidth(text string) (width float64) {
	for _, r := range text {
		switch {
		case r >= 0x1100: // mostly full-width scripts
			width += fontSize
		case r >= 'A' && r <= 'Z', r == 'm', r == 'w':
			width += 0.78 * fontSize
		default:
			width += 0.56 * fontSize
		}
	}
	return width
}

// truncate shortens text to the given width.
func truncate(text string, width float64) string {
	for i, r := range text {
		width -= textWidth(string(r))
		if width < 0 {
			return text[:i] + "…"
		}
	}
	return text
}
