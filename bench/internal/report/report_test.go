//go:build integration

package report

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestGenerate(t *testing.T) {
	files, err := generate(fstest.MapFS{
		document: {Data: []byte("before\n<!-- result: x -->\nstale\n<!-- end -->\nafter\n")},
		resultFile("x"): {Data: []byte(`{"Setup": "S.", "Environment": "E.", "Columns": ["Case", "Rate"],
			"Rows": [["a<b", 6.126], ["c", 12.252]], "Chart": {"Title": "T", "Columns": [1]}}`)},
	})
	want := "before\n<!-- result: x -->\n![T](../pictures/bench-x.svg)\n\n" +
		"| Case | Rate |\n|---|--:|\n| a<b | 6.13 |\n| c | 12 |\n\nS.\nE.\n<!-- end -->\nafter\n"
	if err != nil || files[document] != want {
		t.Errorf("got %q, %v, want %q", files[document], err, want)
	}
	for _, part := range []string{`width="235"`, `width="470"`, "a&lt;b"} {
		if svg := files["docs/pictures/bench-x.svg"]; !strings.Contains(svg, part) {
			t.Errorf("the chart lacks %s:\n%s", part, svg)
		}
	}
}

func TestMergeKeepsOtherRows(t *testing.T) {
	saved := Result{Environment: "Old.", KeyColumns: 2, Rows: [][]any{{"a", 10.0, "old"}, {"a", 20.0, "old"}}}
	saved.merge(Result{})
	r := Result{Environment: "New.", KeyColumns: 2, Columns: []string{"Case", "Size", "Age"}, Setup: "S."}
	r.Add("a", 20, "new")
	r.merge(saved)
	want := "| a | 10 | old |\n| a | 20 | new |\n\nS.\nNew.\nOld.\n"
	if got := r.Table(); !strings.HasSuffix(got, want) {
		t.Errorf("got %q, want the suffix %q", got, want)
	}
}

func TestDocumentMatchesResults(t *testing.T) {
	const root = "../../../"
	files, err := generate(os.DirFS(root))
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range files {
		if got, _ := os.ReadFile(root + name); string(got) != want {
			t.Errorf("%s does not match bench/results; run a benchmark with -save", name)
		}
	}
}

func TestPercentile(t *testing.T) {
	for p, want := range map[int]float64{1: 1, 50: 2, 51: 3, 99: 4, 100: 4} {
		if got := Percentile([]float64{4, 1, 3, 2}, p); got != want {
			t.Errorf("p%d = %v, want %v", p, got, want)
		}
	}
}
