package oplog

import (
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

// An entry is the text of an operation and its expected decoding.
type entry struct {
	text string
	want plain.Operation
}

// allDecodeTo returns entries that expect the same operation for each text.
func allDecodeTo(op plain.Operation, texts ...string) (entries []entry) {
	for _, text := range texts {
		entries = append(entries, entry{text, op})
	}
	return entries
}

// checkEntries decodes all entries as one log, in both formats.
func checkEntries(t *testing.T, lists ...[]entry) {
	t.Helper()
	entries := slices.Concat(lists...)
	var texts []string
	for _, e := range entries {
		texts = append(texts, e.text)
	}
	for _, format := range formats {
		input := join(format, texts...)
		ops, err := decodeAll(strings.NewReader(input), format)
		if err != nil || len(ops) != len(entries) {
			t.Fatalf("%s: got %d operations and error %v, want %d", format, len(ops), err, len(entries))
		}
		for i, op := range withoutReasons(ops) {
			if !reflect.DeepEqual(op, entries[i].want) {
				t.Errorf("%s\n got %+v\nwant %+v", entries[i].text, op, entries[i].want)
			}
		}
	}
}

// withoutReasons clears the fields of invalid operations that serve only as an explanation.
func withoutReasons(ops []plain.Operation) []plain.Operation {
	for i := range ops {
		op := &ops[i]
		if op.Repeat != nil {
			op = &op.Repeat.Template
		}
		if op.Kind == plain.Invalid {
			op.Reason = ""
			op.Client = ""
			op.Lock = ""
		}
	}
	return ops
}

var (
	untimedInvalid = plain.Operation{Code: plain.InvalidArguments, Untimed: true}
	unknown        = plain.Operation{Code: plain.UnknownOperation, Untimed: true}
)

func invalidAt(at lease.Instant) plain.Operation {
	return plain.Operation{At: at, Code: plain.InvalidArguments}
}

func badTTLAt(at lease.Instant) plain.Operation {
	return plain.Operation{At: at, Code: plain.InvalidTTL}
}

func TestInvalidOperationsHaveReasons(t *testing.T) {
	const fraction = "is not an integer: it has a fraction or an exponent"
	long := strings.Repeat("é", 50)
	for _, test := range []struct{ text, client, lock, reason string }{
		{`{"op":1}`, "", "", `the operation {"op":1} is not an array with a name and a timestamp (O1)`},
		{`["fetch",0]`, "", "", `the name "fetch" is not a known operation (O2)`},
		{`["` + long + `",0]`, "", "", `the name "` + long[:78] + `... is not a known operation (O2)`},
		{`["status",1.5,"a"]`, "a", "", "the timestamp 1.5 " + fraction + " (O3)"},
		{`["status","1",""]`, "", "", `the timestamp "1" is not an integer (O3)`},
		{`["acquire",0,"a","L"]`, "a", "L", "the ttl is missing (O5)"},
		{`["release",0,"a","L",5]`, "a", "L", "too many arguments; release takes client, lock (O5)"},
		{`["acquire",0,"a","L",5,null]`, "a", "L", `the mode null is neither "exclusive" nor "shared" (O6)`},
		{`["acquire",0,"a","L",3e1]`, "a", "L", "the ttl 3e1 " + fraction + " (O6)"},
		{`["acquire",0,"","L",0]`, "", "L", `the client "" is empty (O6)`},
		{`["acquire",0,"\ud800",7,5]`, "", "", `the client "\ud800" is not valid Unicode (O6)`},
		{`["write",1,"L","k","v",0]`, "", "L", "the token 0 is not between 1 and 4611686018427387904 (O6)"},
		{`["acquire",0,"a","L",0]`, "a", "L", "the ttl 0 is not between 1 and 86400 (O7)"},
		{`["repeat",0,0,1,["read"]]`, "", "", "the count 0 is not between 1 and 100000 (R3)"},
		{`["repeat",0,1,1,[5]]`, "", "", "the template [5] has a name that is not a string (R3)"},
	} {
		ops, err := decodeAll(strings.NewReader(test.text), Lines)
		if err != nil {
			t.Fatal(err)
		}
		op := ops[0]
		if op.Client != test.client || op.Lock != test.lock || op.Reason != test.reason {
			t.Errorf("%s\n got %q %q %s\nwant %q %q %s",
				test.text, op.Client, op.Lock, op.Reason, test.client, test.lock, test.reason)
		}
	}
}

func TestValidOperations(t *testing.T) {
	checkEntries(t, []entry{
		{`["acquire",-3,"c","l",60]`, plain.Operation{Kind: plain.Acquire, At: -3, Client: "c", Lock: "l", TTL: 60}},
		{
			`["acquire",0,"c","l",1,"shared"]`,
			plain.Operation{Kind: plain.Acquire, Client: "c", Lock: "l", TTL: 1, Mode: lease.Shared},
		},
		{
			`["acquire",0,"c","l",86400,"exclusive"]`,
			plain.Operation{Kind: plain.Acquire, Client: "c", Lock: "l", TTL: 86400},
		},
		{`["renew",1,"c","l",2]`, plain.Operation{Kind: plain.Renew, At: 1, Client: "c", Lock: "l", TTL: 2}},
		{`["release",1,"c","l"]`, plain.Operation{Kind: plain.Release, At: 1, Client: "c", Lock: "l"}},
		{`["inspect",1,"l"]`, plain.Operation{Kind: plain.Inspect, At: 1, Lock: "l"}},
		{`["status",1,"c"]`, plain.Operation{Kind: plain.Status, At: 1, Client: "c"}},
		{
			`["write",1,"l","k","v",7]`,
			plain.Operation{Kind: plain.Write, At: 1, Lock: "l", Key: "k", Value: "v", Token: 7},
		},
		{`["read",1,"l","k"]`, plain.Operation{Kind: plain.Read, At: 1, Lock: "l", Key: "k"}},
		{" [ \"read\"\t,\r1 , \"l\",\t\t\"k\" ] ", plain.Operation{Kind: plain.Read, At: 1, Lock: "l", Key: "k"}},
	})
}

func TestO1_NotAnOperation(t *testing.T) {
	checkEntries(t, allDecodeTo(untimedInvalid,
		`"ping"`, `null`, `true`, `false`, `5`, `-0.5e7`, `""`, `{}`, `{"acquire":1}`, `{"a":1,"a":2}`,
		`[]`, `[ ]`, `["acquire"]`, `["nonsense"]`, `[null]`, `[[]]`, `[{"a":[]}]`, `[["acquire",0,"c","l",5]]`,
	))
}

func TestO2_NameIsCheckedBeforeTimestamp(t *testing.T) {
	checkEntries(t, allDecodeTo(unknown,
		`["evict",1.5]`, `["Acquire",0,"c","l",5]`, `["acquire ",0]`, `["",0]`, `["ping",null]`, `["tick",5]`,
		`["invalid",0]`,
		`[null,0]`, `[true,"x"]`, `[7,0]`, `[["acquire"],0]`,
		`[{"acquire":0},0]`, `["\ud800",0]`, `["nope",0,{"x":[[],{}]},[[]]]`,
		`["acquire\u0000",0,"c","l",5]`, `["ａcquire",0]`,
	), []entry{
		{`["acq\u0075ire",0,"c","l",5]`, plain.Operation{Kind: plain.Acquire, Client: "c", Lock: "l", TTL: 5}},
		{`["\u0072\u0065ad",0,"l","k"]`, plain.Operation{Kind: plain.Read, Lock: "l", Key: "k"}},
	})
}

func TestO3_TimestampIsInteger(t *testing.T) {
	checkEntries(t, allDecodeTo(untimedInvalid,
		`["acquire",true,"c","l",5]`, `["acquire",1.5,"c","l",5]`, `["acquire","3","c","l",5]`, `["acquire",null]`,
		`["status",[],"c"]`, `["status",{},"c"]`, `["status",[0],"c"]`, `["repeat",1.0,1,1,["status","c"]]`,
	))
}

func TestO4_LaterFailuresKeepTimestamp(t *testing.T) {
	checkEntries(t, allDecodeTo(invalidAt(9), `["acquire",9]`, `["repeat",9]`, `["write",9,"l","k","v",0]`),
		allDecodeTo(badTTLAt(-9), `["acquire",-9,"c","l",0]`))
}

func TestO5_NumberOfArguments(t *testing.T) {
	checkEntries(t, allDecodeTo(invalidAt(0),
		`["acquire",0]`, `["acquire",0,"c","l"]`, `["acquire",0,"c","l",5,"shared","x"]`,
		`["renew",0,"c","l"]`, `["renew",0,"c","l",5,"shared"]`,
		`["release",0,"c"]`, `["release",0,"c","l",5]`,
		`["inspect",0]`, `["inspect",0,"l","x"]`, `["status",0]`, `["status",0,"c","x"]`,
		`["write",0,"l","k","v"]`, `["write",0,"l","k","v",1,1]`,
		`["read",0,"l"]`, `["read",0,"l","k",null]`,
		`["acquire",0,"c","l",0,"shared","x"]`, // O5 precedes O7
	))
}

func TestO6_Types(t *testing.T) {
	var wrong []string
	for _, bad := range []string{`""`, `7`, `null`, `true`, `["c"]`, `{"c":"c"}`, `"\ud83d"`, "\"\xc3\""} {
		wrong = append(wrong,
			`["acquire",0,`+bad+`,"l",5]`, `["acquire",0,"c",`+bad+`,5]`, `["acquire",0,"c","l",5,`+bad+`]`,
			`["renew",0,`+bad+`,"l",5]`, `["renew",0,"c",`+bad+`,5]`,
			`["release",0,`+bad+`,"l"]`, `["release",0,"c",`+bad+`]`,
			`["inspect",0,`+bad+`]`, `["status",0,`+bad+`]`,
			`["write",0,`+bad+`,"k","v",1]`, `["write",0,"l",`+bad+`,"v",1]`, `["write",0,"l","k",`+bad+`,1]`,
			`["read",0,`+bad+`,"k"]`, `["read",0,"l",`+bad+`]`,
		)
	}
	for _, bad := range []string{`"5"`, `5.0`, `5e0`, `null`, `true`, `[5]`, `{}`} {
		wrong = append(wrong,
			`["acquire",0,"c","l",`+bad+`]`,
			`["renew",0,"c","l",`+bad+`]`,
			`["write",0,"l","k","v",`+bad+`]`,
		)
	}
	for _, bad := range []string{`"read"`, `"Shared"`, `"shared "`, `"{i}"`, `0`} {
		wrong = append(wrong, `["acquire",0,"c","l",5,`+bad+`]`)
	}
	wrong = append(wrong, `["write",0,"l","k","v",0]`, `["write",0,"l","k","v",-1]`)
	checkEntries(t, allDecodeTo(invalidAt(0), wrong...))
}

func TestO6_TypesComeBeforeRanges(t *testing.T) {
	checkEntries(t, allDecodeTo(invalidAt(0),
		`["acquire",0,"c","l",0,"read"]`, `["acquire",0,"c","l",0,null]`,
		`["acquire",0,"","l",0]`, `["acquire",0,"c",7,0]`,
		`["renew",0,"c",null,86401]`, "[\"renew\",0,\"\xff\",\"l\",0]",
	))
}

func TestO7_TTLRange(t *testing.T) {
	var wrong []string
	for _, bad := range []string{
		`0`,
		`-0`,
		`-1`,
		`86401`,
		`9223372036854775807`,
		`9223372036854775808`,
		`-9223372036854775809`,
		`1` + strings.Repeat("0", 30),
		`-1` + strings.Repeat("0", 30),
		strings.Repeat("9", 5000),
	} {
		wrong = append(wrong,
			`["acquire",0,"c","l",`+bad+`]`,
			`["acquire",0,"c","l",`+bad+`,"shared"]`,
			`["renew",0,"c","l",`+bad+`]`,
		)
	}
	checkEntries(t, allDecodeTo(badTTLAt(0), wrong...))
}

func TestO9_IntegersOfAnySize(t *testing.T) {
	tests := []struct {
		text string
		want int64
		ok   bool
	}{
		{"0", 0, true}, {"-0", 0, true}, {"7", 7, true}, {"-7", -7, true},
		{"9007199254740993", 9007199254740993, true}, // not exact as a float64
		{"999999999999999999", 999999999999999999, true},
		{"-999999999999999999", -999999999999999999, true},
		{"9223372036854775806", math.MaxInt64 - 1, true},
		{"9223372036854775807", math.MaxInt64, true},
		{"9223372036854775808", math.MaxInt64, true},
		{"-9223372036854775807", -math.MaxInt64, true},
		{"-9223372036854775808", math.MinInt64, true},
		{"1" + strings.Repeat("0", 30), math.MaxInt64, true},
		{"-" + strings.Repeat("9", 400), math.MinInt64, true},
		{"5.0", 0, false}, {"1e3", 0, false}, {"1E3", 0, false}, {"-0.0", 0, false}, {"0e0", 0, false},
		{strings.Repeat("9", 400) + ".5", 0, false}, {strings.Repeat("9", 400) + "e1", 0, false},
		{"true", 0, false}, {"null", 0, false}, {`"5"`, 0, false}, {`[5]`, 0, false}, {`{}`, 0, false},
	}
	for _, test := range tests {
		var n int64
		problem := setInteger(&n, test.text, math.MinInt64, math.MaxInt64)
		ok := problem == ""
		if n != test.want || ok != test.ok {
			t.Errorf("%s: got %d, %v; want %d, %v", test.text, n, ok, test.want, test.ok)
		}
	}
}

func TestO9_MagnitudeLimit(t *testing.T) {
	const limit = lease.MaxMagnitude
	write := func(token int64) plain.Operation {
		return plain.Operation{Kind: plain.Write, Lock: "l", Key: "k", Value: "v", Token: lease.Token(token)}
	}
	repeat := func(step int64) plain.Operation {
		template := plain.Operation{Kind: plain.Status, Client: "c"}
		repetition := &plain.Repetition{Count: 1, Step: lease.Duration(step), Template: template}
		return plain.Operation{Kind: plain.Repeat, Repeat: repetition}
	}
	checkEntries(t, []entry{
		{fmt.Sprintf(`["status",%d,"c"]`, int64(limit)), plain.Operation{Kind: plain.Status, At: limit, Client: "c"}},
		{fmt.Sprintf(`["status",%d,"c"]`, int64(-limit)), plain.Operation{Kind: plain.Status, At: -limit, Client: "c"}},
		{`["status",-0,"c"]`, plain.Operation{Kind: plain.Status, Client: "c"}},
		{fmt.Sprintf(`["write",0,"l","k","v",%d]`, int64(limit)), write(limit)},
		{`["write",0,"l","k","v",9007199254740993]`, write(9007199254740993)},
		{fmt.Sprintf(`["repeat",0,1,%d,["status","c"]]`, int64(limit)), repeat(limit)},
		{`["repeat",0,1,-0,["status","c"]]`, repeat(0)},
	}, allDecodeTo(untimedInvalid,
		fmt.Sprintf(`["status",%d,"c"]`, int64(limit+1)), fmt.Sprintf(`["status",%d,"c"]`, int64(-limit-1)),
		`["status",1`+strings.Repeat("0", 30)+`,"c"]`, `["status",-9223372036854775808,"c"]`,
		`["inspect",9223372036854775808,"l"]`,
	), allDecodeTo(invalidAt(0),
		fmt.Sprintf(`["write",0,"l","k","v",%d]`, int64(limit+1)),
		`["write",0,"l","k","v",1`+strings.Repeat("0", 30)+`]`,
		fmt.Sprintf(`["repeat",0,1,%d,["status","c"]]`, int64(limit+1)),
		`["repeat",0,1,1`+strings.Repeat("0", 30)+`,["status","c"]]`,
		`["repeat",0,1`+strings.Repeat("0", 30)+`,0,["status","c"]]`,
	))
}

func TestO10_StringsAreNotNormalized(t *testing.T) {
	for text, want := range map[string]string{
		`" c "`:              " c ",
		`"É"`:                "\u00c9",
		`"E\u0301"`:          "E\u0301", // not composed
		`"\u00c9"`:           "\u00c9",
		`"\n\t\"\\\/\b\f\r"`: "\n\t\"\\/\b\f\r",
		`"\u0000"`:           "\x00",
		`"\ud83d\ude00"`:     "😀",
		`"😀"`:                "😀",
		`"\ufffd"`:           "\ufffd", // an explicit U+FFFD is valid
		"\"\ufffd\"":         "\ufffd",
		"\"\ufffd\\n\"":      "\ufffd\n",
		`"{i}"`:              "{i}",
		"\"\u2028\x7f\"":     "\u2028\x7f",
		`"\uFFFF"`:           "\uffff",
	} {
		checkEntries(t, []entry{{`["status",0,` + text + `]`, plain.Operation{Kind: plain.Status, Client: want}}})
	}
}

func TestO10_InvalidUnicode(t *testing.T) {
	for _, text := range []string{
		`"\ud800"`, `"\udc00"`, `"a\ud83d"`, `"\ud83dx"`,
		`"\ud83d\n"`, `"\ud83d\ud83d"`, `"\ude00\ud83d"`, `"\ufffd\ud800"`,
		"\"\xff\"", "\"a\xc3\"", "\"\xc0\x80\"", "\"\xed\xa0\x80\"",
		"\"\xf4\x90\x80\x80\"", "\"\xe2\x82\"", "\"\\n\xff\"", "\"\ufffd\xff\"",
	} {
		// The last entry shows that decoding continues.
		checkEntries(t,
			allDecodeTo(invalidAt(4), `["status",4,`+text+`]`),
			allDecodeTo(unknown, `[`+text+`,4]`),
			[]entry{{`["status",4,"c"]`, plain.Operation{Kind: plain.Status, At: 4, Client: "c"}}})
	}
}
