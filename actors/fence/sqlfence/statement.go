package sqlfence

import (
	"context"
	"database/sql"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// maxLiteralBytes limits text that becomes a literal, which doubles its size. Only a ledger's list
// of locks can be longer.
const maxLiteralBytes = 4096

// A statement is SQL with the arguments of its placeholders.
type statement struct {
	query string
	args  []any
}

// placeholder matches the placeholders of all dialects. Our queries have no other ? or $.
var placeholder = regexp.MustCompile(`\?|\$[1-9]`)

// bind returns a statement for one of the package's queries. Each argument is an int64, a []byte or
// a string.
//
// If it can, bind replaces the placeholders with literals. Most drivers spend a round trip on
// preparing a statement that has arguments, and PostgreSQL accepts it only as a request of its own.
func (d Dialect) bind(query string, args ...any) statement {
	literals := make([]string, len(args))
	for i, arg := range args {
		var ok bool
		if literals[i], ok = d.literal(arg); !ok {
			return statement{query, args}
		}
	}
	position := 0
	return statement{query: placeholder.ReplaceAllStringFunc(query, func(match string) string {
		position++
		if match != "?" {
			position = int(match[1] - '0')
		}
		return literals[position-1]
	})}
}

// literal returns SQL that has the same value as the parameter arg, if there is any. Only digits and
// hexadecimal digits come from arg, so no SQL mode or character set can turn it into syntax.
func (d Dialect) literal(arg any) (literal string, ok bool) {
	if d == SQLite { // which has no round trips to save
		return "", false
	}
	switch arg := arg.(type) {
	case int64:
		return strconv.FormatInt(arg, 10), true
	case []byte:
		return d.bytesLiteral(string(arg))
	case string:
		literal, ok = d.bytesLiteral(arg)
		if d == PostgreSQL { // the server decodes a parameter in the same way
			literal = "convert_from(" + literal + ", pg_client_encoding())"
		}
		return literal, ok
	}
	return "", false
}

func (d Dialect) bytesLiteral(data string) (literal string, ok bool) {
	switch {
	case len(data) > maxLiteralBytes:
		return "", false
	case d == PostgreSQL:
		return fmt.Sprintf("decode('%x', 'hex')", data), true
	case strings.ContainsFunc(data, func(r rune) bool { return r > unicode.MaxASCII }):
		// The server may convert a parameter to the connection's character set, but never converts
		// a literal, which would then miss the scope's existing row.
		return "", false
	}
	return fmt.Sprintf("X'%x'", data), true
}

// exec runs statements until one fails, and returns the result of the last. In PostgreSQL, adjacent
// statements without arguments share a round trip. MySQL's driver allows that only as an option.
func (f *Fence) exec(ctx context.Context, tx transaction, statements ...statement) (result sql.Result, err error) {
	var script []string
	for i, s := range statements {
		script = append(script, s.query)
		joinsNext := f.dialect == PostgreSQL && i+1 < len(statements) && s.args == nil && statements[i+1].args == nil
		if joinsNext {
			continue
		}
		if result, err = tx.ExecContext(ctx, strings.Join(script, ";\n"), s.args...); err != nil {
			return nil, err
		}
		script = nil
	}
	return result, nil
}

// A querier is a *sql.DB or a transaction.
type querier interface {
	QueryRowContext(ctx context.Context, query string, args ...any) *sql.Row
}

// queryRow runs one of the package's queries.
func (f *Fence) queryRow(ctx context.Context, q querier, query string, args ...any) *sql.Row {
	s := statement{query, args}
	if f.dialect != PostgreSQL { // pgx would prepare and cache each distinct text
		s = f.dialect.bind(query, args...)
	}
	return q.QueryRowContext(ctx, s.query, s.args...)
}
