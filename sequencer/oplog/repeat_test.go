package oplog

import (
	"fmt"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/plain"
)

// repeatText returns a repeat at time 5 with a count of 3 and a step of 2.
func repeatText(template string) string { return `["repeat",5,3,2,` + template + `]` }

// repeatOf returns the decoded form of repeatText.
func repeatOf(template plain.Operation) plain.Operation {
	return plain.Operation{Kind: plain.Repeat, At: 5, Repeat: &plain.Repetition{Count: 3, Step: 2, Template: template}}
}

func TestR1_Templates(t *testing.T) {
	for text, want := range map[string]plain.Operation{
		`["acquire","job{i}","L{i%100}",60]`: {Kind: plain.Acquire, Client: "job{i}", Lock: "L{i%100}", TTL: 60},
		`["status","job\u007bi}"]`:           {Kind: plain.Status, Client: "job{i}"},
		`["write","{i}","{k}","{{i+2}}",9]`:  {Kind: plain.Write, Lock: "{i}", Key: "{k}", Value: "{{i+2}}", Token: 9},
	} {
		checkEntries(t, []entry{{repeatText(text), repeatOf(want)}})
	}
}

func TestR3_InvalidRepeats(t *testing.T) {
	var bad []string
	for _, template := range []string{
		`null`, `"status"`, `{}`, `5`, `[]`, `[ ]`,
		`[5,"c"]`, `[null]`, `[["status"],"c"]`, `["\ud800","c"]`, "[\"\xff\"]",
		`["repeat",1,1,["status","c"]]`, `["repeat"]`, `["rep\u0065at"]`,
		`["status","{i%0}"]`, `["status","{i%000}"]`, `["status","a{i}{i+1%0}b"]`,
		`["status","{i+1234567890123456789}"]`, `["status","{i%1234567890123456789}"]`,
		`["status","{i+0000000000000000001}"]`,
		`["status","c","{i%0}"]`,                   // in an extra argument
		`["status",1,2,3,4,5,6,7,8,"{i%0}"]`,       // beyond maxElements
		`["acquire","c","l","{i%0}"]`,              // as the ttl
		`["acquire","c","l",60,"{i%0}"]`,           // as the mode
		`["nonsense","{i%0}"]`,                     // in an unknown operation
		`["","{i%0}"]`,                             // with an empty name
		`["status",5,"\u007b\u0069\u0025\u0030}"]`, // escaped
	} {
		bad = append(bad, repeatText(template))
	}
	bad = append(bad,
		`["repeat",5]`, `["repeat",5,3,2]`, `["repeat",5,3,2,["status","c"],0]`,
		`["repeat",5,0,2,["status","c"]]`, `["repeat",5,-1,2,["status","c"]]`, `["repeat",5,100001,2,["status","c"]]`,
		`["repeat",5,1.0,2,["status","c"]]`, `["repeat",5,"1",2,["status","c"]]`, `["repeat",5,null,2,["status","c"]]`,
		`["repeat",5,3,-1,["status","c"]]`, `["repeat",5,3,2.0,["status","c"]]`, `["repeat",5,3,"2",["status","c"]]`,
	)
	checkEntries(t, allDecodeTo(invalidAt(5), bad...))
}

func TestR3_TemplateMayBeInvalidOperation(t *testing.T) {
	fails := func(code plain.Code) plain.Operation { return repeatOf(plain.Operation{Code: code}) }
	entries := []entry{
		{repeatText(`["status"]`), fails(plain.InvalidArguments)},
		{repeatText(`["status",""]`), fails(plain.InvalidArguments)},
		{repeatText(`["status","\ud800{i%0}"]`), fails(plain.InvalidArguments)}, // invalid strings have no placeholders
		{repeatText(`["status",["{i%0}"]]`), fails(plain.InvalidArguments)},     // inside a nested list
		{repeatText(`["status",{"{i%0}":"{i%0}"}]`), fails(plain.InvalidArguments)},
		{repeatText(`["acquire","c","l","{i}"]`), fails(plain.InvalidArguments)}, // still a string (R1)
		{repeatText(`["acquire","c","l",60,"{i}"]`), fails(plain.InvalidArguments)},
		{repeatText(`["acquire","c","l",0,null]`), fails(plain.InvalidArguments)},
		{repeatText(`["acquire","c{i}","l",0]`), fails(plain.InvalidTTL)},
		{repeatText(`["renew","c{i}","l",1` + strings.Repeat("0", 30) + `]`), fails(plain.InvalidTTL)},
		{repeatText(`["write","l","k","v","{i+1}"]`), fails(plain.InvalidArguments)},
	}
	for _, name := range []string{`"nonsense"`, `""`, `"{i%0}"`, `"Acquire"`, `"tick"`} {
		entries = append(entries, entry{repeatText(`[` + name + `,"c"]`), repeatOf(unknown)})
	}
	checkEntries(t, entries)
}

func TestR3_MaxCount(t *testing.T) {
	op := repeatOf(plain.Operation{Kind: plain.Status, Client: "c"})
	op.Repeat.Count = plain.MaxRepeatCount
	checkEntries(t, []entry{{fmt.Sprintf(`["repeat",5,%d,2,["status","c"]]`, plain.MaxRepeatCount), op}})
}
