// Package oplog is the part of the engine that reads plain operation logs and encodes their
// results. The package is plumbing, with no compatibility promise.
//
// A log is a sequence of JSON operations such as ["acquire", 0, "etl-a", "exports/daily", 30], laid
// out as an [Array] or as [Lines]. A [Decoder] streams, so a log may be larger than memory. One
// operation may be up to 16 MiB long and nested 10,000 levels deep. [AppendResult] encodes a
// result.
//
// Bad input comes in two kinds. Text that is not JSON ends the log with a [SyntaxError]. A JSON
// value that is not a valid operation (rules O1 to O7 and R3 in docs/reference/rules.md) is decoded
// as a [plain.Invalid] operation, which has a result like any other.
//
// The history files of a live engine have a different format; see package history.
package oplog

// A Format is the layout of a log and of its results.
type Format string

const (
	// Array is a single JSON array. Results are written with one element per line.
	Array Format = "array"
	// Lines has one JSON value per line. Blank lines are skipped.
	Lines Format = "lines"
)
