package reference_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/internal/model/reference"
)

const casesDir = "testdata/cases"

// TestCases checks the model against the hand-derived results.
func TestCases(t *testing.T) {
	cases, err := reference.Cases(casesDir)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) {
			got, err := reference.Replay(c.Log)
			if err != nil {
				t.Fatal(err)
			}
			if len(got) != len(c.Expect) {
				t.Fatalf("got %d results, want %d", len(got), len(c.Expect))
			}
			for i := range got {
				if got[i] != c.Expect[i] {
					t.Errorf("operation %d\n got %s\nwant %s\n why %s", i, got[i], c.Expect[i], c.Why)
				}
			}
		})
	}
}

const rulesWithCases = "o1 o2 o3 o4 o5 o6 o7 o8 o9 o10 o11 t1 t2 t3 l1 l2 l3 l4 l5 q1 q2 q3 " +
	"f1 f2 c1 c2 c3 d1 d2 d3 d4 d5 d6 d7 r1 r2 r3 r4 p3 p4 e1"

// otherRules cannot be demonstrated by a plain log.
const otherRules = "S P1 P2 P5 P6 P7 E2 E3 E4 E5 A1 A2 A3 A4 A5 A6 " +
	"N1 N2 N3 N4 N5 N6 N7 N8 N9 N10 N11 N12 N13 N14 N15 N16"

// TestEveryPlainRuleHasCase checks that each rule has a case named after it.
func TestEveryPlainRuleHasCase(t *testing.T) {
	cases, err := reference.Cases(casesDir)
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	rule := regexp.MustCompile(`^([a-z][0-9]+)-`)
	for _, c := range cases {
		if m := rule.FindStringSubmatch(c.Name); m != nil {
			seen[m[1]] = true
		}
	}
	for r := range strings.FieldsSeq(rulesWithCases + " w1 w2 w3 w4") { // w: worked examples
		if !seen[r] {
			t.Errorf("no case is named after %s", r)
		}
	}
}

// TestRulesDocument checks that the document defines every rule and cites only existing cases.
func TestRulesDocument(t *testing.T) {
	text, err := os.ReadFile("../../../../docs/reference/rules.md")
	if err != nil {
		t.Fatal(err)
	}
	for r := range strings.FieldsSeq(otherRules + " " + strings.ToUpper(rulesWithCases)) {
		inBold := strings.Contains(string(text), "**"+r+"**")
		inHeading := strings.Contains(string(text), "\n## "+r+". ")
		if !inBold && !inHeading {
			t.Errorf("rule %s is missing", r)
		}
	}
	examples := regexp.MustCompile("`([a-z][0-9]+-[a-z0-9-]+)`").FindAllStringSubmatch(string(text), -1)
	if len(examples) == 0 {
		t.Error("the document cites no cases")
	}
	for _, e := range examples {
		if _, err := os.Stat(filepath.Join(casesDir, e[1]+".json")); err != nil {
			t.Error(err)
		}
	}
}

func TestCasesRejectsBadFiles(t *testing.T) {
	if _, err := reference.Cases(t.TempDir()); err == nil {
		t.Error("an empty directory was accepted")
	}
	for name, text := range map[string]string{
		"not JSON":        `{`,
		"ops is a number": `{"ops": 5, "expect": []}`,
		"missing result":  `{"ops": [["inspect", 0, "L"]], "expect": []}`,
		"missing ops":     `{"expect": ["ok"]}`,
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "x.json"), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := reference.Cases(dir); err == nil {
			t.Errorf("%s: the file was accepted", name)
		}
	}
}
