// Package report stores benchmark results in bench/results, and generates the tables and charts of
// docs/internals/performance.md from them.
package report

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

const document = "docs/internals/performance.md"

// section matches a generated part of the document and captures the name of its result.
var section = regexp.MustCompile(`(?s)<!-- result: (\S+) -->\n.*?<!-- end -->`)

// A Result is the table that one benchmark produces.
type Result struct {
	Name        string // names the result's file, chart and document section
	Environment string
	Setup       string // a sentence about the parameters of the run
	Columns     []string
	Rows        [][]any // of strings and numbers; the first cell labels the row
	Chart       *Chart  `json:",omitempty"`

	// KeyColumns, if positive, is the number of leading cells that identify a row. Save then keeps
	// the saved rows that the result lacks, and sorts all rows by those cells.
	KeyColumns int `json:",omitempty"`
	// Environments has the Environment of each such row, by its key. Save sets it.
	Environments map[string]string `json:",omitempty"`
}

// Add appends a row.
func (r *Result) Add(cells ...any) { r.Rows = append(r.Rows, cells) }

// Table returns the result in Markdown.
func (r *Result) Table() string {
	var b strings.Builder
	fmt.Fprintf(&b, "| %s |\n|---|%s\n", strings.Join(r.Columns, " | "), strings.Repeat("--:|", len(r.Columns)-1))
	for _, row := range r.Rows {
		for _, cell := range row {
			fmt.Fprintf(&b, "| %s ", format(cell))
		}
		b.WriteString("|\n")
	}
	fmt.Fprintf(&b, "\n%s\n%s\n", r.Setup, r.Environment)
	return b.String()
}

// format rounds a number to the precision that a benchmark can support.
func format(cell any) string {
	v, ok := cell.(float64)
	switch {
	case !ok:
		return fmt.Sprint(cell)
	case v >= 10 || v == math.Trunc(v):
		return strconv.FormatFloat(v, 'f', 0, 64)
	default:
		return strconv.FormatFloat(v, 'f', 2, 64)
	}
}

// Save writes the result file into the repository at root and regenerates the document.
func (r *Result) Save(root string) error {
	if r.KeyColumns > 0 {
		saved, err := load(os.DirFS(root), r.Name)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		r.merge(saved)
	}
	data, err := json.MarshalIndent(r, "", "\t")
	if err != nil {
		return err
	}
	path := filepath.Join(root, resultFile(r.Name))
	if err := os.WriteFile(path, append(data, '\n'), 0o644); err != nil {
		return err
	}
	files, err := generate(os.DirFS(root))
	for name, text := range files {
		writeErr := os.WriteFile(filepath.Join(root, name), []byte(text), 0o644)
		err = errors.Join(err, writeErr)
	}
	return err
}

// merge adds the rows of saved that r lacks. Afterwards, Environment covers all rows.
func (r *Result) merge(saved Result) {
	key := func(row []any) string { return fmt.Sprint(row[:r.KeyColumns]) }
	r.Environments = make(map[string]string)
	for _, row := range r.Rows {
		r.Environments[key(row)] = r.Environment
	}
	for _, row := range saved.Rows {
		if _, measured := r.Environments[key(row)]; !measured {
			r.Add(row...)
			r.Environments[key(row)] = saved.Environments[key(row)]
		}
	}
	slices.SortFunc(r.Rows, func(a, b []any) int { return cmp.Compare(key(a), key(b)) })
	environments := slices.Sorted(maps.Values(r.Environments))
	r.Environment = strings.Join(slices.Compact(environments), "\n")
}

func load(repository fs.FS, name string) (r Result, err error) {
	data, err := fs.ReadFile(repository, resultFile(name))
	if err != nil {
		return r, err
	}
	if err := json.Unmarshal(data, &r); err != nil {
		return r, fmt.Errorf("%s: %w", resultFile(name), err)
	}
	return r, nil
}

func resultFile(name string) string { return "bench/results/" + name + ".json" }

// generate returns the document and its charts by path. It skips sections without a result file.
func generate(repository fs.FS) (map[string]string, error) {
	text, err := fs.ReadFile(repository, document)
	if err != nil {
		return nil, err
	}
	files := map[string]string{document: string(text)}
	for _, match := range section.FindAllStringSubmatch(string(text), -1) {
		name := match[1]
		r, err := load(repository, name)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		body := r.Table()
		if r.Chart != nil {
			picture := "pictures/bench-" + name + ".svg"
			files["docs/"+picture] = r.svg()
			body = fmt.Sprintf("![%s](../%s)\n\n%s", r.Chart.Title, picture, body)
		}
		body = fmt.Sprintf("<!-- result: %s -->\n%s<!-- end -->", name, body)
		files[document] = strings.Replace(files[document], match[0], body, 1)
	}
	return files, nil
}

// Environment returns a sentence with the date and the kind of machine.
func Environment() string {
	date := time.Now().Format(time.DateOnly)
	return fmt.Sprintf("Measured on %s with %s on %d %s cores.", date, runtime.Version(), runtime.NumCPU(), runtime.GOARCH)
}

// Percentile returns the p-th percentile of a non-empty sample by nearest rank, for 0 < p <= 100.
func Percentile(sample []float64, p int) float64 {
	sorted := slices.Sorted(slices.Values(sample))
	return sorted[(len(sample)*p-1)/100]
}

// MillisSince returns the time since t in milliseconds.
func MillisSince(t time.Time) float64 { return time.Since(t).Seconds() * 1000 }
