package fence

import (
	"errors"
	"time"
)

// Errors of the filefence and s3fence publishers. Test for them with errors.Is.
var (
	// ErrWrongScope means that the destination was first published under another scope, whose
	// tokens are not comparable with the caller's. A ledger of package sqlfence returns it for work
	// that was recorded under other locks.
	ErrWrongScope = errors.New("the destination belongs to another lock")

	// ErrUnsafeStore means that the store cannot compare and write atomically.
	ErrUnsafeStore = errors.New("the store cannot enforce fencing")

	// ErrNotPublished means that the destination has no current version.
	ErrNotPublished = errors.New("nothing has been published")
)

// A Publication describes one immutable version of a published file or directory.
type Publication struct {
	// Location is the absolute path or s3:// URL of the data. It is not percent-encoded and has no
	// trailing slash.
	Location string `json:"location"`
	Scope    string `json:"scope"`
	Token    Token  `json:"token,string"`
}

// Retention specifies which versions survive pruning.
type Retention struct {
	// Keep is the number of most recent publications to keep. It includes the current one, which
	// is kept even if Keep is zero.
	Keep int
	// Grace is how long a version remains readable after it has been superseded.
	Grace time.Duration
}
