package sqlfence

import (
	"context"
	"database/sql"
	"encoding/hex"
	"strconv"
	"strings"
)

// maxLiteralBytes limits text that becomes a literal, which doubles its size. Only a ledger's lists
// of locks and of jobs can be longer.
const maxLiteralBytes = 4096

// A statement is SQL with the arguments of its placeholders.
type statement struct {
	query string
	args  []any
}

// replacePlaceholders replaces the placeholders of any dialect, given their positions from 1. Our
// queries have no other ? or $, and no $10.
func replacePlaceholders(query string, with func(position int) string) string {
	var replaced strings.Builder
	for position := 1; ; position++ {
		i := strings.IndexAny(query, "?$")
		if i < 0 {
			return replaced.String() + query
		}
		replaced.WriteString(query[:i])
		if query[i] == '$' {
			i++
			position = int(query[i] - '0')
		}
		replaced.WriteString(with(position))
		query = query[i+1:]
	}
}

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
	return statement{query: replacePlaceholders(query, func(position int) string { return literals[position-1] })}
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
		return "decode('" + hex.EncodeToString([]byte(data)) + "', 'hex')", true
	case isBeyondASCII(data):
		// The server may convert a parameter to the connection's character set, but never converts
		// a literal, which would then miss the scope's existing row.
		return "", false
	}
	return "X'" + hex.EncodeToString([]byte(data)) + "'", true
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

// forQuery returns the statement for one of the package's queries. In PostgreSQL, it numbers any
// question marks, and keeps the parameters, because pgx would prepare and cache each distinct text.
func (d Dialect) forQuery(query string, args []any) statement {
	if d != PostgreSQL {
		return d.bind(query, args...)
	}
	return statement{replacePlaceholders(query, func(position int) string { return "$" + strconv.Itoa(position) }), args}
}

// queryRow runs one of the package's queries.
func (f *Fence) queryRow(ctx context.Context, q querier, query string, args ...any) *sql.Row {
	s := f.dialect.forQuery(query, args)
	return q.QueryRowContext(ctx, s.query, s.args...)
}

// queryTexts runs one of the package's queries that has one column.
func (f *Fence) queryTexts(ctx context.Context, db database, query string, args ...any) (texts []string, _ error) {
	s := f.dialect.forQuery(query, args)
	rows, err := db.QueryContext(ctx, s.query, s.args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var text string
		if err := rows.Scan(&text); err != nil {
			return nil, err
		}
		texts = append(texts, text)
	}
	return texts, rows.Err()
}

// withList ends a query that has one parameter with a list of further ones, which must not be empty.
func withList(query, first string, list []string) (_ string, args []any) {
	args = append(make([]any, 0, 1+len(list)), first)
	for _, item := range list {
		args = append(args, item)
	}
	return query + `(?` + strings.Repeat(", ?", len(list)-1) + `)`, args
}
