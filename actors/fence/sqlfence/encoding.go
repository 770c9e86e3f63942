package sqlfence

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/leasekeeper/lkactor/actors/fence"
)

// All clients must store a name in the same way, or they miss each other's tokens and records. Go's
// drivers send UTF-8, and some connections make the server convert that as if it were something else.

// These queries return whether text arrives intact, and the connection's character set.
const (
	selectEncodingOnPostgreSQL = `SELECT pg_client_encoding() = 'UTF8' OR pg_client_encoding() = 'SQL_ASCII'
		AND getdatabaseencoding() IN ('UTF8', 'SQL_ASCII'), pg_client_encoding()`
	selectEncodingOnMySQL = `SELECT @@character_set_connection IN (@@character_set_client, 'binary')
		OR @@character_set_connection = 'utf8mb4' AND @@character_set_client LIKE 'utf8%', @@character_set_connection`
)

// wideCharsets are those of MySQL that change even ASCII.
var wideCharsets = []string{"ucs2", "utf16", "utf16le", "utf32"}

func isBeyondASCII(text string) bool {
	return strings.ContainsFunc(text, func(r rune) bool { return r > unicode.MaxASCII })
}

// checkTexts refuses a connection that would change one of texts. It asks the database only for text
// beyond ASCII, and only until one connection has passed. It must not be called in a transaction.
func (f *Fence) checkTexts(ctx context.Context, texts ...string) error {
	return f.checkTextsIn(ctx, f.db, texts)
}

func (f *Fence) checkTextsIn(ctx context.Context, q querier, texts []string) error {
	if f.dialect == SQLite || f.keepsText.Load() || !slices.ContainsFunc(texts, isBeyondASCII) {
		return nil
	}
	query := selectEncodingOnPostgreSQL
	if f.dialect == MySQL {
		query = selectEncodingOnMySQL
	}
	var intact bool
	var charset string
	if err := q.QueryRowContext(ctx, query).Scan(&intact, &charset); err != nil {
		return f.wrapError(ctx, "read the character set", err)
	}
	if !intact {
		return f.encodingError(charset)
	}
	f.keepsText.Store(true)
	return nil
}

// checkBytes is like checkTexts for scopes and keys, which only MySQL converts.
func (f *Fence) checkBytes(ctx context.Context, names ...string) error {
	if f.dialect != MySQL {
		return nil
	}
	return f.checkTexts(ctx, names...)
}

func (f *Fence) encodingError(charset string) error {
	setting := "client_encoding=UTF8"
	if f.dialect == MySQL {
		setting = "charset=utf8mb4, and no character_set_connection,"
	}
	return fmt.Errorf("sqlfence: %w: the connection's character set %s would store names that other clients miss; "+
		"put %s in the connection string, and convert any rows that such connections have written "+
		"(see docs/reference/ledger.md#character-sets)", fence.ErrInvalid, charset, setting)
}
