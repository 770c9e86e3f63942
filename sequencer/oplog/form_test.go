package oplog

import (
	"strings"
	"testing"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

func TestFormOf(t *testing.T) {
	for _, test := range []struct {
		text string
		want lease.Form
	}{
		{`["acquire",0,"a","L",5]`, lease.Form{}},
		{`{"op":1}`, lease.Form{Rule: "O1", Part: "the operation", Given: `{"op":1}`, Fault: "is not an array"}},
		{`["acquire"]`, lease.Form{Rule: "O1", Part: "the operation", Given: `["acquire"]`, Fault: "does not begin with a name and a timestamp"}},
		{`[]`, lease.Form{Rule: "O1", Part: "the operation", Given: `[]`, Fault: "does not begin with a name and a timestamp"}},
		{`["fetch",0]`, lease.Form{Rule: "O2", Part: "the name", Given: `"fetch"`, Fault: "is not a known operation"}},
		{`[5,0]`, lease.Form{Rule: "O2", Part: "the name", Given: "5", Fault: "is not a string"}},
		{`["tick",0]`, lease.Form{Rule: "O2", Part: "the name", Given: `"tick"`, Fault: "is not a known operation"}},
		{`["status",1.5,"a"]`, lease.Form{Rule: "O3", Kind: lease.Status, Client: "a", Part: "the timestamp", Given: "1.5", Fault: "is not an integer: it has a fraction or an exponent"}},
		{`["status",1e2,"a"]`, lease.Form{Rule: "O3", Kind: lease.Status, Client: "a", Part: "the timestamp", Given: "1e2", Fault: "is not an integer: it has a fraction or an exponent"}},
		{`["status","1","a"]`, lease.Form{Rule: "O3", Kind: lease.Status, Client: "a", Part: "the timestamp", Given: `"1"`, Fault: "is not an integer"}},
		{`["status",9223372036854775807,"a"]`, lease.Form{Rule: "O3", Kind: lease.Status, Client: "a", Part: "the timestamp", Given: "9223372036854775807", Fault: "is not from -4611686018427387904 to 4611686018427387904"}},
		{`["status",1]`, lease.Form{Rule: "O5", Kind: lease.Status, Part: "the list of arguments", Fault: "has 0, and status takes exactly 1"}},
		{`["status",1,"a","b"]`, lease.Form{Rule: "O5", Kind: lease.Status, Client: "a", Part: "the list of arguments", Fault: "has 2, and status takes exactly 1"}},
		{`["acquire",0,"a","L",5,"shared",1]`, lease.Form{Rule: "O5", Kind: lease.Acquire, Client: "a", Lock: "L", Part: "the list of arguments", Fault: "has 5, and acquire takes 3 to 4"}},
		{`["acquire",0,"a","L"]`, lease.Form{Rule: "O5", Kind: lease.Acquire, Client: "a", Lock: "L", Part: "the list of arguments", Fault: "has 2, and acquire takes 3 to 4"}},
		{`["acquire",0,"a","L",5,null]`, lease.Form{Rule: "O6", Kind: lease.Acquire, Client: "a", Lock: "L", Part: "the mode", Given: "null", Fault: "is not a string"}},
		{`["acquire",0,"a","L",5,"odd"]`, lease.Form{Rule: "O6", Kind: lease.Acquire, Client: "a", Lock: "L", Part: "the mode", Given: `"odd"`, Fault: `is neither "exclusive" nor "shared"`}},
		{`["acquire",0,"a","L",30.0]`, lease.Form{Rule: "O6", Kind: lease.Acquire, Client: "a", Lock: "L", Part: "the ttl", Given: "30.0", Fault: "is not an integer: it has a fraction or an exponent"}},
		{`["acquire",0,"","L",0]`, lease.Form{Rule: "O6", Kind: lease.Acquire, Lock: "L", Part: "the client", Given: `""`, Fault: "is empty"}},
		{`["acquire",0,"\ud800","L",5]`, lease.Form{Rule: "O6", Kind: lease.Acquire, Lock: "L", Part: "the client", Given: `"\ud800"`, Fault: "is not valid Unicode"}},
		{`["write",1,"L","k","v",0]`, lease.Form{Rule: "O6", Kind: lease.Write, Lock: "L", Part: "the token", Given: "0", Fault: "is not from 1 to 4611686018427387904"}},
		{`["acquire",0,"a","L",0]`, lease.Form{Rule: "O7", Kind: lease.Acquire, Client: "a", Lock: "L", Part: "the ttl", Given: "0", Fault: "is not from 1 to 86400"}},
		{`["repeat",0,0,1,["read","L","k"]]`, lease.Form{Rule: "R3", Kind: lease.Repeat, Part: "the count", Given: "0", Fault: "is not from 1 to 100000"}},
		{`["repeat",0,1,-1,["read","L","k"]]`, lease.Form{Rule: "R3", Kind: lease.Repeat, Part: "the step", Given: "-1", Fault: "is not from 0 to 4611686018427387904"}},
		{`["repeat",0,1,1,["read","{i%0}","k"]]`, lease.Form{Rule: "R3", Kind: lease.Repeat, Part: "the template", Given: `["read","{i%0}","k"]`, Fault: "cannot be repeated"}},
		{`["repeat",0,1,["read","L","k"]]`, lease.Form{Rule: "O5", Kind: lease.Repeat, Part: "the list of arguments", Fault: "has 2, and repeat takes exactly 3"}},
		{`["repeat",0,2,1,["acquire","c{i}","L",0]]`, lease.Form{Rule: "O7", Kind: lease.Acquire, Part: "the ttl", Given: "0", Fault: "is not from 1 to 86400"}},
		{`["repeat",0,2,1,["fetch"]]`, lease.Form{Rule: "O2", Part: "the name", Given: `"fetch"`, Fault: "is not a known operation"}},
		{`["drain",0,"a","L",1]`, lease.Form{Rule: "O2", Part: "the name", Given: `"drain"`, Fault: "is not a known operation"}},
		{`["acquire",0,"a","L",5000000,{"id":"x"}]`, lease.Form{Rule: "O6", Kind: lease.Acquire, Client: "a", Lock: "L", Part: "the mode", Given: `{"id":"x"}`, Fault: "is not a string"}},
	} {
		var op lease.Operation
		ParseOperation(test.text, &op)
		var got lease.Form
		if f := FormOf(&op, test.text); f != nil {
			got = *f
		}
		if got != test.want {
			t.Errorf("%s: %+v,\nwant %+v", test.text, got, test.want)
		}
	}
}

// Whatever is refused for its form has a form that says so, and nothing else has one.
func FuzzFormOf(f *testing.F) {
	for _, text := range []string{`["acquire",0,"a","L",5]`, `["repeat",0,2,1,["acquire","c","L",0]]`, `["release",1,"a","L",{"id":"x","token":2}]`, `[[]]`,
		`["acquire",1,"a","L",5000000,{"places":0,"again":true,"keep":"lease"}]`, `["renew",1,"a","L",5000000,{"keep":"place"}]`, `["evict",1,"a","L",{"by":""}]`,
		`["keepalive",1,"a",5,{}]`, `["drain",1,"a","L",0]`, `["tick",1,"2026-02-30T08:30:00Z",{"by":"x"}]`, `"x"`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if !jsontext.Value(text).IsValid(jsontext.AllowInvalidUTF8(true), jsontext.AllowDuplicateNames(true)) {
			return
		}
		var op lease.Operation
		ParseOperation(strings.TrimSpace(text), &op)
		form := FormOf(&op, strings.TrimSpace(text))
		refused := op.Kind == lease.Refused || op.Kind == lease.Repeat && op.Repeat.Template.Op.Kind == lease.Refused
		if refused != (form != nil) {
			t.Fatalf("%s: %+v of %+v", text, form, op)
		}
		if form != nil && (form.Rule == "" || form.Part == "" || form.Fault == "" || form.Part == "an argument") {
			t.Fatalf("%s: %+v", text, form)
		}
	})
}
