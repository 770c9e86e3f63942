package randomlog_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"regexp"
	"sort"
	"strings"
	"sync"
	"testing"
	"unicode/utf8"

	"github.com/leasekeeper/lkactor/actors/internal/randomlog"
	"github.com/leasekeeper/lkactor/actors/internal/reference"
)

// logsPerProfile is how many logs the statistics look at, for each profile.
const logsPerProfile = 200

// tally counts what happened in the logs of a profile, under the kinds below.
type tally map[string]int

// everyResult lists all results that an operation can have, those with victims
// apart. Each must occur often, whatever the profile.
var everyResult = []string{
	"granted", "queued", "renewed", "released", "withdrawn", "inspect", "status", "ok", "value read", "null", "repeat",
	"granted with a victim", "granted with victims", "queued with a victim", "queued with victims",
	"deadlock with a victim", "deadlock with victims",
	"error: invalid arguments", "error: unknown operation", "error: invalid ttl", "error: client busy",
	"error: not holder", "error: stale token",
}

// TestStatistics keeps the random logs honest: whatever a profile is for must
// happen in its logs, and happen often. The minimums are about half of what was
// counted when they were set.
func TestStatistics(t *testing.T) {
	var mu sync.Mutex
	total := tally{}
	t.Run("profiles", func(t *testing.T) {
		for _, p := range randomlog.Profiles {
			t.Run(p.Name, func(t *testing.T) {
				t.Parallel()
				counts := tally{}
				for seed := range uint64(logsPerProfile / slowdown) {
					count(counts, randomlog.Log(seed, p))
				}
				t.Logf("\n%s", counts)
				checkMinimums(t, counts, p)
				mu.Lock()
				defer mu.Unlock()
				for kind, n := range counts {
					total[kind] += n
				}
			})
		}
	})
	for _, result := range everyResult {
		if total[result] < 50/slowdown {
			t.Errorf("%s: %d in all profiles together", result, total[result])
		}
	}
}

// checkMinimums compares what was counted with what a profile must have.
func checkMinimums(t *testing.T, counts tally, p randomlog.Profile) {
	t.Helper()
	least, found := minimums[p.Name]
	if !found {
		t.Error("no minimums are set for this profile")
	}
	for kind, minimum := range least {
		minimum /= slowdown * slowdown // the fewer logs, the more their counts differ
		if counts[kind] < minimum {
			t.Errorf("%s: %d, want at least %d", kind, counts[kind], minimum)
		}
	}
}

// count runs a log and counts its results.
func count(counts tally, log [][]byte) {
	service := reference.New()
	lastTs, lastToken := 0.0, map[string]float64{}
	for i, text := range log {
		result := service.Do(text)
		counts["operations"]++
		for _, kind := range textKinds(text) {
			counts[kind]++
		}
		for _, kind := range kinds(result) {
			counts[kind]++
		}
		var op []any
		_ = json.Unmarshal(text, &op) // what is no list has nothing to look at
		if len(op) < 2 {
			continue
		}
		if ts, ok := op[1].(float64); ok {
			if i > 0 && ts == lastTs {
				counts["same instant"]++
			}
			if i > 0 && ts < lastTs {
				counts["time went back"]++
			}
			lastTs = ts
		}
		if op[0] == "repeat" && result == `"error: invalid arguments"` {
			counts["repeat refused"]++
		}
		countChain(counts, lastToken, op, result)
	}
}

// strange finds what only malformed or oddly written operations have.
var strange = map[string]*regexp.Regexp{
	"op: surrogate":         regexp.MustCompile(`\\ud[89a-f]`),
	"op: huge number":       regexp.MustCompile(`[0-9]{18}`),
	"op: spelt differently": regexp.MustCompile(`\\u00[0-9A-F]{2}`),
	"op: spaces":            regexp.MustCompile(`\[\s`),
	"op: nested":            regexp.MustCompile(`\[[^]]*[\[{]`),
}

// textKinds says what is strange about the text of an operation.
func textKinds(op []byte) (found []string) {
	if !bytes.HasPrefix(op, []byte("[")) {
		found = append(found, "op: no list")
	}
	if !utf8.Valid(op) {
		found = append(found, "op: invalid UTF-8")
	}
	for kind, text := range strange {
		if text.Match(op) {
			found = append(found, kind)
		}
	}
	return found
}

// countChain counts the inspects that find a lock three grants or more further
// than the inspect before.
func countChain(counts tally, lastToken map[string]float64, op []any, result string) {
	var view struct{ Holders [][]any }
	if op[0] != "inspect" || json.Unmarshal([]byte(result), &view) != nil || len(view.Holders) == 0 {
		return
	}
	lock, token := op[2].(string), view.Holders[0][2].(float64)
	if token >= lastToken[lock]+3 {
		counts["three grants on"]++
	}
	lastToken[lock] = token
}

// kinds says what a result shows.
func kinds(result string) []string {
	var value any
	if err := json.Unmarshal([]byte(result), &value); err != nil {
		return []string{"no JSON: " + result}
	}
	switch value := value.(type) {
	case nil:
		return []string{"null"}
	case string:
		switch {
		case strings.HasPrefix(value, "error: "), value == "released", value == "withdrawn", value == "ok":
			return []string{value}
		}
		return []string{"value read"}
	case []any:
		kind := value[0].(string)
		victims, ok := value[len(value)-1].([]any)
		switch {
		case !ok:
			return []string{kind}
		case len(victims) == 1:
			return []string{kind + " with a victim"}
		}
		return []string{kind + " with victims"}
	}
	return objectKinds(value.(map[string]any))
}

// objectKinds is kinds for the results of inspect, status and repeat.
func objectKinds(value map[string]any) []string {
	if queue, ok := value["queue"].([]any); ok {
		found := []string{"inspect"}
		if len(queue) > 0 {
			found = append(found, "inspect with a queue")
		}
		if len(value["holders"].([]any)) > 1 {
			found = append(found, "inspect with several holders")
		}
		return found
	}
	if results, ok := value["results"].(map[string]any); ok {
		found := []string{"repeat"}
		if value["aborted"] != nil {
			found = append(found, "repeat with victims")
		}
		for label := range results {
			found = append(found, "run: "+label)
		}
		return found
	}
	switch {
	case value["age"] == nil:
		return []string{"status of a stranger"}
	case value["waiting"] != nil:
		return []string{"status of a waiter"}
	case len(value["holds"].([]any)) > 1:
		return []string{"status of a holder of several"}
	}
	return []string{"status"}
}

// String lists the counts, one a line.
func (c tally) String() string {
	var lines []string
	for kind, n := range c {
		if n > 1 { // labels of runs may be values that were read
			lines = append(lines, fmt.Sprintf("%7d %s", n, kind))
		}
	}
	sort.Strings(lines)
	return strings.Join(lines, "\n")
}
