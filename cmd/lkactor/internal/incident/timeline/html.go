package timeline

import (
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"fmt"
	"html"
	"io"
	"strings"

	"encoding/json/jsontext"
	"encoding/json/v2"
)

//go:embed page
var assets embed.FS

// d3Modules lists the vendored parts of D3, each after its dependencies. The page uses d3-zoom for
// wheel, drag and pinch gestures, and d3-scale for axis ticks.
var d3Modules = []string{
	"dispatch", "selection", "drag", "color", "interpolate", "timer", "ease", "transition", "zoom",
	"array", "format", "time", "time-format", "scale",
}

// WriteHTML writes the chart as a page with zooming and filtering. Its content security policy
// blocks all requests and any script but its own. It writes nothing if it returns [ErrEmpty].
func (c *Chart) WriteHTML(w io.Writer) error {
	l, err := c.layout()
	if err != nil {
		return err
	}
	data, err := json.Marshal(l, jsontext.EscapeForHTML(true))
	if err != nil {
		return err
	}

	var d3 strings.Builder
	for _, name := range d3Modules {
		d3.WriteString(asset("vendor/d3-"+name+".min.js") + "\n")
	}
	script := asset("timeline.js")
	style := asset("colors.css") + asset("chart.css") + asset("page.css")
	policy := fmt.Sprintf("default-src 'none'; base-uri 'none'; script-src %s %s; style-src %s",
		hashSource(d3.String()), hashSource(script), hashSource(style))

	_, err = strings.NewReplacer(
		"{{policy}}", policy,
		"{{title}}", html.EscapeString(l.Title),
		"{{license}}", asset("vendor/LICENSE"),
		"{{style}}", style,
		"{{data}}", string(data),
		"{{d3}}", d3.String(),
		"{{script}}", script,
	).WriteString(w, asset("index.html"))
	return err
}

// hashSource returns the policy expression that allows an inline script or style.
func hashSource(text string) string {
	sum := sha256.Sum256([]byte(text))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}

func asset(name string) string {
	text, err := assets.ReadFile("page/" + name)
	if err != nil {
		panic(err) // the files are embedded
	}
	return string(text)
}
