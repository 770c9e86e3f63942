//go:build integration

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

	"github.com/leasekeeper/lkactor/actors/internal/model/randomlog"
	"github.com/leasekeeper/lkactor/actors/internal/model/reference"
)

const logsPerProfile = 200

// A tally counts the features of logs and their results by label.
type tally map[string]int

// allResults lists the labels that the profiles must cover between them.
var allResults = []string{
	"granted", "queued", "renewed", "released", "withdrawn", "inspect", "status", "ok", "value read", "null", "repeat",
	"granted with a victim", "granted with victims", "queued with a victim", "queued with victims",
	"deadlock with a victim", "deadlock with victims",
	"error: invalid arguments", "error: unknown operation", "error: invalid ttl", "error: client busy",
	"error: not holder", "error: stale token",
}

// TestStatistics checks that each profile often produces the situations that it was designed for.
func TestStatistics(t *testing.T) {
	var mu sync.Mutex
	total := tally{}
	t.Run("profiles", func(t *testing.T) {
		for _, p := range randomlog.Profiles {
			t.Run(p.Name, func(t *testing.T) {
				t.Parallel()
				counts := tally{}
				for seed := range uint64(logsPerProfile) {
					count(counts, randomlog.Log(seed, p))
				}
				t.Logf("\n%s", counts)
				checkMinimums(t, counts, p)
				mu.Lock()
				defer mu.Unlock()
				for label, n := range counts {
					total[label] += n
				}
			})
		}
	})
	for _, result := range allResults {
		if total[result] < 50 {
			t.Errorf("%s: got %d across all profiles, want at least 50", result, total[result])
		}
	}
}

func checkMinimums(t *testing.T, counts tally, p randomlog.Profile) {
	t.Helper()
	want, found := minimums[p.Name]
	if !found {
		t.Error("the profile has no minimums")
	}
	for label, minimum := range want {
		if counts[label] < minimum {
			t.Errorf("%s: got %d, want at least %d", label, counts[label], minimum)
		}
	}
}

// count runs a log on the model and tallies its features.
func count(counts tally, log [][]byte) {
	service := reference.New()
	lastTime := 0.0
	lastToken := map[string]float64{}
	for i, text := range log {
		result := service.Do(text)
		counts["operations"]++
		for _, label := range textLabels(text) {
			counts[label]++
		}
		for _, label := range resultLabels(result) {
			counts[label]++
		}
		var op []any
		_ = json.Unmarshal(text, &op) // op stays empty unless text is an array
		if len(op) < 2 {
			continue
		}
		if ts, ok := op[1].(float64); ok {
			if i > 0 && ts == lastTime {
				counts["same instant"]++
			}
			if i > 0 && ts < lastTime {
				counts["time went back"]++
			}
			lastTime = ts
		}
		if op[0] == "repeat" && result == `"error: invalid arguments"` {
			counts["repeat rejected"]++
		}
		countChain(counts, lastToken, op, result)
	}
}

// textFeatures matches malformed and unusually written operations.
var textFeatures = map[string]*regexp.Regexp{
	"op: surrogate":   regexp.MustCompile(`\\ud[89a-f]`),
	"op: huge number": regexp.MustCompile(`[0-9]{18}`),
	"op: escapes":     regexp.MustCompile(`\\u00[0-9A-F]{2}`),
	"op: spaces":      regexp.MustCompile(`\[\s`),
	"op: nested":      regexp.MustCompile(`\[[^]]*[\[{]`),
}

// textLabels returns the labels that apply to the text of an operation.
func textLabels(op []byte) (found []string) {
	if !bytes.HasPrefix(op, []byte("[")) {
		found = append(found, "op: not an array")
	}
	if !utf8.Valid(op) {
		found = append(found, "op: invalid UTF-8")
	}
	for label, text := range textFeatures {
		if text.Match(op) {
			found = append(found, label)
		}
	}
	return found
}

// countChain counts an inspect that shows a chain of grants: the lock's token has grown by three or
// more since the previous inspect.
func countChain(counts tally, lastToken map[string]float64, op []any, result string) {
	if op[0] != "inspect" {
		return
	}
	var view struct{ Holders [][]any }
	err := json.Unmarshal([]byte(result), &view)
	if err != nil || len(view.Holders) == 0 {
		return
	}
	lock := op[2].(string)
	holder := view.Holders[0] // [client, mode, token, expiry]
	token := holder[2].(float64)
	if token >= lastToken[lock]+3 {
		counts["three grants between inspects"]++
	}
	lastToken[lock] = token
}

// resultLabels returns the labels that apply to a result.
func resultLabels(result string) []string {
	var value any
	if err := json.Unmarshal([]byte(result), &value); err != nil {
		return []string{"invalid JSON: " + result}
	}
	switch value := value.(type) {
	case nil:
		return []string{"null"}
	case string:
		isKeyword := value == "released" || value == "withdrawn" || value == "ok"
		if isKeyword || strings.HasPrefix(value, "error: ") {
			return []string{value}
		}
		return []string{"value read"}
	case []any:
		label := value[0].(string)
		victims, ok := value[len(value)-1].([]any)
		switch {
		case !ok:
			return []string{label}
		case len(victims) == 1:
			return []string{label + " with a victim"}
		}
		return []string{label + " with victims"}
	}
	return objectLabels(value.(map[string]any))
}

// objectLabels returns the labels for a result of inspect, status or repeat.
func objectLabels(value map[string]any) []string {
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
		return []string{"status of an unknown client"}
	case value["waiting"] != nil:
		return []string{"status of a waiter"}
	case len(value["holds"].([]any)) > 1:
		return []string{"status of a holder of several"}
	}
	return []string{"status"}
}

// String returns one count per line.
func (c tally) String() string {
	var lines []string
	for label, n := range c {
		if n > 1 { // omit the many one-off values that repeats have read
			lines = append(lines, fmt.Sprintf("%7d %s", n, label))
		}
	}
	sort.Strings(lines)
	return strings.Join(lines, "\n")
}

// minimums holds the required counts for each profile. They are about half of the observed ones.
var minimums = map[string]tally{
	"tight": {
		"same instant": 3000, "three grants between inspects": 120, "granted": 1500, "queued": 780, "renewed": 420,
		"released": 340, "withdrawn": 53, "error: client busy": 830, "error: not holder": 610,
		"error: stale token": 37, "granted with a victim": 52, "queued with a victim": 10,
		"deadlock with a victim": 54, "ok": 210, "value read": 75, "null": 46, "inspect with a queue": 69,
		"status of a waiter": 26, "status of a holder of several": 20,
	},
	"transactions": {
		"granted": 1500, "queued": 1500, "released": 1200, "withdrawn": 82, "renewed": 160,
		"error: client busy": 380, "granted with a victim": 60, "granted with victims": 45,
		"queued with a victim": 26, "queued with victims": 15, "deadlock with a victim": 74,
		"deadlock with victims": 47, "status of a waiter": 67,
	},
	"readers": {
		"granted": 1800, "queued": 1000, "released": 490, "withdrawn": 82, "renewed": 300,
		"inspect with several holders": 85, "inspect with a queue": 85, "granted with victims": 31,
		"deadlock with a victim": 24, "deadlock with victims": 41,
	},
	"expiry chains": {
		"same instant": 4400, "three grants between inspects": 240, "queued": 2500, "granted": 1000, "withdrawn": 78,
		"inspect with a queue": 310, "inspect with several holders": 24, "error: not holder": 140,
		"renewed": 170, "deadlock with victims": 9, "queued with victims": 6,
	},
	"bystanders": {
		"granted": 1300, "queued": 2600, "withdrawn": 72, "granted with a victim": 18,
		"granted with victims": 91, "queued with a victim": 24, "queued with victims": 78,
		"deadlock with a victim": 45, "deadlock with victims": 130, "inspect with a queue": 71,
	},
	"sparse": {
		"granted": 2500, "queued": 280, "renewed": 280, "released": 280, "ok": 360, "value read": 250,
		"null": 160, "granted with a victim": 33, "queued with a victim": 16, "deadlock with a victim": 36,
		"error: not holder": 720,
	},
	"bad input": {
		"error: invalid arguments": 1400, "error: unknown operation": 390, "error: invalid ttl": 42,
		"error: client busy": 300, "error: not holder": 440, "error: stale token": 110, "time went back": 480,
		"granted": 810, "queued": 310, "released": 230, "withdrawn": 35, "value read": 170, "null": 110,
		"ok": 370, "inspect with a queue": 76, "op: not an array": 120, "op: invalid UTF-8": 130,
		"op: surrogate": 120, "op: huge number": 170, "op: escapes": 800, "op: spaces": 200,
		"op: nested": 270,
	},
	"repeats": {
		"repeat": 2000, "repeat rejected": 410, "repeat with victims": 16, "run: granted": 600,
		"run: queued": 390, "run: deadlock": 10, "run: error: client busy": 510, "run: error: not holder": 340,
		"run: error: stale token": 45, "run: error: invalid ttl": 7, "run: error: invalid arguments": 88,
		"run: error: unknown operation": 73, "run: ok": 140, "run: other": 500, "run: released": 34,
		"run: renewed": 25, "run: withdrawn": 21, "inspect with a queue": 110, "value read": 58,
	},
	"queries": {
		"inspect": 1300, "inspect with a queue": 68, "inspect with several holders": 8, "status": 890,
		"status of a waiter": 58, "status of a holder of several": 23, "status of an unknown client": 350,
		"granted with victims": 18, "deadlock with victims": 17, "three grants between inspects": 140, "withdrawn": 19,
	},
	"mix": {
		"granted": 1600, "queued": 1100, "released": 310, "renewed": 180, "withdrawn": 53,
		"error: client busy": 510, "error: not holder": 290, "error: invalid arguments": 180,
		"error: unknown operation": 39, "error: stale token": 21, "error: invalid ttl": 4, "repeat": 180,
		"repeat rejected": 37, "time went back": 45, "granted with a victim": 29, "granted with victims": 22,
		"queued with a victim": 22, "queued with victims": 16, "deadlock with a victim": 46,
		"deadlock with victims": 39, "value read": 51, "null": 64,
	},
}
