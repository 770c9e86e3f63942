package reference_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/internal/model/reference"
)

// checkLast runs ops on a new Service and checks the last result.
func checkLast(t *testing.T, want string, ops ...string) {
	t.Helper()
	service := reference.New()
	got := ""
	for _, op := range ops {
		got = service.Do([]byte(op))
	}
	if got != want {
		t.Errorf("%s\n got %s\nwant %s", strings.Join(ops, "\n"), got, want)
	}
}

const invalid = `"error: invalid arguments"`

// This cannot be a case in testdata, because those files are valid UTF-8.
func TestO10_InvalidUTF8(t *testing.T) {
	for _, bad := range []string{"\xff", "a\xc3", "\xed\xa0\x80", "\xc0\xaf", "\xf4\x90\x80\x80"} {
		checkLast(t, invalid, `["acquire",0,"`+bad+`","L",5]`)
		checkLast(t, invalid, `["acquire",0,"ann","`+bad+`",5]`)
		checkLast(t, invalid, `["acquire",0,"ann","L",5,"`+bad+`"]`)
		checkLast(t, invalid, `["write",0,"L","k","`+bad+`",1]`)
		checkLast(t, `"error: unknown operation"`, `["`+bad+`",0]`)
		checkLast(t, invalid, `["repeat",0,1,0,["`+bad+`"]]`)
		checkLast(t, `{"ops":1,"results":{"error: invalid arguments":1}}`,
			`["repeat",0,1,0,["inspect","`+bad+`{i%0}"]]`)
		// The name must not have been registered with U+FFFD in place of the bad bytes.
		checkLast(t, `{"age":null,"holds":[],"waiting":null}`,
			`["acquire",0,"`+bad+`","L",5]`, `["status",0,"`+strings.ToValidUTF8(bad, "\ufffd")+`"]`)
	}
}

func TestO10_UnusualValidStrings(t *testing.T) {
	for raw, want := range map[string]string{
		`\ud83d\ude00`:     "😀",
		`\uD83D\uDE00\\`:   `😀\\`,
		`\\\ud83d\ude00`:   `\\😀`,
		`\\ud83d`:          `\\ud83d`,
		`\ufffd`:           "\ufffd",
		"\ufffd":           "\ufffd",
		`\uffff`:           "\uffff",
		`\u007f\u2028<&>`:  "\u007f\u2028<&>",
		`\b\f\n\r\t\u000B`: `\b\f\n\r\t\u000b`,
		`\/`:               `/`,
	} {
		checkLast(t, `"`+want+`"`, `["write",0,"L","k","`+raw+`",1]`, `["read",0,"L","k"]`)
	}
}

func TestO9_Integers(t *testing.T) {
	const (
		ok  = `{"holders":[],"queue":[]}`
		bad = invalid
	)
	for ts, want := range map[string]string{
		"0":                            ok,
		"-0":                           ok,
		"4611686018427387904":          ok,
		"-4611686018427387904":         ok,
		"4611686018427387905":          bad,
		"-4611686018427387905":         bad,
		"1" + strings.Repeat("0", 400): bad,
		"0.0":                          bad,
		"1e0":                          bad,
		"1E0":                          bad,
		"-0.0":                         bad,
		`"1"`:                          bad,
		"true":                         bad,
		"null":                         bad,
		"[1]":                          bad,
		"{}":                           bad,
	} {
		checkLast(t, want, `["inspect",`+ts+`,"L"]`)
	}
}

func TestDoIgnoresWhiteSpace(t *testing.T) {
	checkLast(t, `["granted",1,5]`, " \n[ \"acquire\" ,\t0 , \"ann\" ,\r\n \"L\" , 5 ]\n ")
}

func TestDoRejectsMalformedJSON(t *testing.T) {
	for _, op := range []string{
		``, ` `, `[`, `["inspect",0,"L"`, `["inspect",0,"L"]]`, `["inspect",00,"L"]`, `nothing`,
	} {
		checkLast(t, invalid, op)
	}
}

func TestReplayRequiresArray(t *testing.T) {
	for _, log := range []string{``, `{}`, `5`, `null`, `[`, `[["inspect",0,"L"],]`} {
		if _, err := reference.Replay([]byte(log)); err == nil {
			t.Errorf("Replay(%q) succeeded, want an error", log)
		}
	}
}

func TestReplayMatchesDo(t *testing.T) {
	log := `[["acquire",0,"a","L",5],["acquire",1,"b","L",5],{"lkactor":1},` +
		`["repeat",2,3,2,["renew","b","L",9]],["inspect",2,"L"]]`
	var ops []json.RawMessage
	if err := json.Unmarshal([]byte(log), &ops); err != nil {
		t.Fatal(err)
	}
	results, err := reference.Replay([]byte(log))
	if err != nil {
		t.Fatal(err)
	}
	service := reference.New()
	for i, op := range ops {
		if got := service.Do(op); got != results[i] {
			t.Errorf("operation %d: Do returned %s, but Replay returned %s", i, got, results[i])
		}
	}
	if empty, err := reference.Replay([]byte(" [ ] ")); err != nil || len(empty) != 0 {
		t.Errorf("empty log: got %v, %v; want no results", empty, err)
	}
}

func TestR4_LongRepeats(t *testing.T) {
	checkLast(t, `{"ops":100000,"results":{"other":100000}}`,
		`["repeat",0,100000,1,["read","L","k"]]`)
	// The runs advance the clock past the expiry.
	checkLast(t, `{"holders":[],"queue":[]}`,
		`["acquire",0,"a","L",86400]`, `["repeat",0,8641,10,["read","L","k"]]`, `["inspect",5,"L"]`)
}
