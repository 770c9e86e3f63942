package report

import (
	"fmt"
	"html"
	"strings"
)

// A Chart draws a group of horizontal bars for each row of a [Result].
type Chart struct {
	Title   string
	Columns []int // the indexes of up to three numeric columns with the same unit
}

// The layout of a chart, in pixels.
const (
	chartWidth  = 760
	labelWidth  = 230
	barsWidth   = 470
	legendWidth = 170
	barsTop     = 60
	barHeight   = 14
	rowGap      = 8
)

var colors = [...]string{"#0072b2", "#e69f00", "#009e73"} // distinguishable with color blindness

// svg renders the chart. r must have been decoded from JSON, because svg expects all numbers to be
// float64.
func (r *Result) svg() string {
	var b strings.Builder
	text := func(x, y int, attributes, s string) {
		fmt.Fprintf(&b, `<text x="%d" y="%d" dy="4"%s>%s</text>`+"\n", x, y, attributes, html.EscapeString(s))
	}
	bar := func(x, y, width int, color, label string) {
		fmt.Fprintf(&b, `<rect x="%d" y="%d" width="%d" height="%d" fill="%s"/>`, x, y, width, barHeight-1, color)
		text(x+width+4, y+barHeight/2, "", label)
	}

	text(labelWidth, barHeight, ` font-weight="bold"`, r.Chart.Title)
	longest := 1.0
	for i, column := range r.Chart.Columns {
		bar(labelWidth+i*legendWidth, barsTop/2, barHeight, colors[i], r.Columns[column])
		for _, row := range r.Rows {
			longest = max(longest, row[column].(float64))
		}
	}

	y := barsTop
	for _, row := range r.Rows {
		text(labelWidth-rowGap, y+len(r.Chart.Columns)*barHeight/2, ` text-anchor="end"`, format(row[0]))
		for i, column := range r.Chart.Columns {
			width := int(row[column].(float64) / longest * barsWidth)
			bar(labelWidth, y, width, colors[i], format(row[column]))
			y += barHeight
		}
		y += rowGap
	}
	return fmt.Sprintf(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" style="font: 12px sans-serif">
<rect width="100%%" height="100%%" fill="white"/>
%s</svg>
`, chartWidth, y, &b)
}
