package oplog

import (
	"fmt"
	"math"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// FormOf says what is wrong with the form of an operation that was decoded as refused, for
// people; text is that of the operation. Of a repeat whose template is refused it says so
// of the template, which stands for all runs. It gives nil where nothing is wrong.
//
// That an operation is refused, and by which code, is decided where it is decoded; this
// looks once more for what the code leaves out.
func FormOf(op *lease.Operation, text string) *lease.Form {
	if op.Kind == lease.Repeat && op.Repeat.Template.Op.Kind == lease.Refused {
		return formOfTemplate(text, op.Repeat.Template.Op.Code)
	}
	if op.Kind != lease.Refused {
		return nil
	}
	args, isList := openList(text)
	if !isList {
		return describe("O1", "the operation", text, "is not an array")
	}
	name, _ := args.next()
	at, timed := args.next()
	if !timed {
		return describe("O1", "the operation", text, "does not begin with a name and a timestamp")
	}
	kind, form := kindOf(name)
	switch {
	case form == nil && op.Untimed:
		form = describe("O3", "the timestamp", at.text, notWithin(at, -lease.MaxMagnitude, lease.MaxMagnitude))
	case form == nil && kind == lease.Repeat:
		form = formOfRepeat(args)
	case form == nil:
		form = formOfArguments(kind, args, op.Code)
	}
	if form.Kind = kind; kind != lease.Repeat && kind != lease.Refused {
		form.Client, form.Lock = namesIn(kind, args)
	}
	return form
}

func describe(rule, part, given, fault string) *lease.Form {
	return &lease.Form{Rule: rule, Part: part, Given: given, Fault: fault}
}

// kindOf reads the name of an operation (O2); the form is nil if it is known.
func kindOf(name element) (lease.Kind, *lease.Form) {
	word, isText := content(name)
	if !isText {
		return lease.Refused, describe("O2", "the name", name.text, notText(name))
	}
	if kind, known := lease.ParseKind(word); known {
		return kind, nil
	}
	return lease.Refused, describe("O2", "the name", name.text, "is not a known operation")
}

// namesIn gives the client and the lock that the arguments of an operation name, empty where
// there is none.
func namesIn(kind lease.Kind, args list) (who, what string) {
	for _, f := range shapes[kind].fields {
		e, ok := args.next()
		switch {
		case !ok:
			return who, what
		case f == client:
			who, _ = content(e)
		case f == lock:
			what, _ = content(e)
		}
	}
	return who, what
}

// formOfRepeat says what is wrong with a repeat that is refused whole.
func formOfRepeat(args list) *lease.Form {
	given := args.all()
	if len(given) != 3 {
		return miscounted(lease.Repeat, given, "exactly 3")
	}
	if fault := notWithin(given[0], 1, lease.MaxRepeatCount); fault != "" {
		return describe("R3", "the count", given[0].text, fault)
	}
	if fault := notWithin(given[1], 0, lease.MaxMagnitude); fault != "" {
		return describe("R3", "the step", given[1].text, fault)
	}
	return describe("R3", "the template", given[2].text, "cannot be repeated")
}

// formOfTemplate says what is wrong with the template of a repeat that every run is refused
// for. It names nobody: its names may stand for others in each run.
func formOfTemplate(text string, code lease.Code) *lease.Form {
	args, _ := openList(text)
	args, _ = openList(args.all()[4].text)
	name, _ := args.next()
	kind, form := kindOf(name)
	if form == nil {
		form = formOfArguments(kind, args, code)
	}
	form.Kind = kind
	return form
}

// formOfArguments says which of the arguments of an operation is not as it has to be, or
// that there are too many or too few of them.
func formOfArguments(kind lease.Kind, args list, code lease.Code) *lease.Form {
	s := &shapes[kind]
	given := args.all()
	if len(given) < s.least || len(given) > len(s.fields) {
		takes := fmt.Sprintf("%d to %d", s.least, len(s.fields))
		if s.least == len(s.fields) {
			takes = fmt.Sprintf("exactly %d", s.least)
		}
		return miscounted(kind, given, takes)
	}
	for i, e := range given {
		if f := s.fields[i]; code == lease.InvalidTTL && f == ttl {
			return describe("O7", "the ttl", e.text, notWithin(e, lease.MinTTLSeconds, lease.MaxTTLSeconds))
		} else if fault := f.fault(e); code != lease.InvalidTTL && fault != "" {
			return describe("O6", fieldNames[f], e.text, fault)
		}
	}
	return describe("O6", "an argument", "", "is invalid") // for the sake of completeness
}

func miscounted(kind lease.Kind, given []element, takes string) *lease.Form {
	return describe("O5", "the list of arguments", "", fmt.Sprintf("has %d, and %v takes %s", len(given), kind, takes))
}

// fault says what is wrong with an argument, its range if it is a ttl aside; empty if
// nothing is.
func (f field) fault(e element) string {
	switch f {
	case ttl:
		return notWithin(e, math.MinInt64, math.MaxInt64)
	case token:
		return notWithin(e, 1, lease.MaxMagnitude)
	}
	text, isText := content(e)
	switch _, isMode := lease.ParseMode(text); {
	case !isText:
		return notText(e)
	case f == mode && !isMode:
		return `is neither "exclusive" nor "shared"`
	case text == "":
		return "is empty"
	}
	return ""
}

// notWithin says what keeps the text of a JSON value from being an integer from least to
// most; empty if nothing does.
func notWithin(e element, least, most int64) string {
	n, ok := integer(e.text)
	switch c := e.text[0]; {
	case !ok && (c == '-' || '0' <= c && c <= '9'):
		return "is not an integer: it has a fraction or an exponent"
	case !ok:
		return "is not an integer"
	case n < least || n > most:
		return fmt.Sprintf("is not from %d to %d", least, most)
	}
	return ""
}

// notText says why a JSON value is no string (O10).
func notText(e element) string {
	if e.text[0] == '"' {
		return "is not valid Unicode"
	}
	return "is not a string"
}
