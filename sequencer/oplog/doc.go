// Package oplog reads plain operation logs and writes their results, streaming both ways.
//
// It defines the layout of a log ([Format]) and the limits on its text, performs the checks that
// concern an operation's form (O1 to O3, O5, O6, O9, O10 and R3), and reports the position of a
// [SyntaxError]. It never opens a file or looks at the state of a lock. The history files of a
// live engine have a different format; see package history.
//
// # Choice of the parser
//
// JSON is read by jsontext, the token layer of encoding/json/v2, which becomes a
// part of the standard library with Go 1.27; until then its module is a mirror of
// it. It is strict, it streams, it says where it is, and it hands out the text
// of a value unchanged, which O9 (integers of any size) and O10 (strings that
// are not Unicode) need: what has been through a float64 or had its invalid
// bytes replaced cannot be judged any more. Nothing here parses JSON itself:
// list.go, which finds the elements of an operation, only ever sees text that
// has passed jsontext.
//
// Reading a log of 20,000 operations of 43 bytes, in ns per operation: the best
// of twenty runs on a machine of two cores that was busy with other things,
// go1.26:
//
//	encoding/json tokens                   4900
//	encoding/json into []any, UseNumber    1350
//	goccy/go-json into []any                670
//	bytedance/sonic into []any              650
//	encoding/json, a RawMessage each        450
//	bytedance/sonic, stream of messages     360
//	go-faster/jx, pulled                    280
//	jsontext tokens                         122
//	jsontext, a value each                   90
//	this decoder, all checks included       270
//	AppendResult                             24
//
// The benchmarks of this package give the lines that concern it.
package oplog
