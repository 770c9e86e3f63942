// Package versions names the versions of a published destination and decides when they expire.
// It is shared by filefence and s3fence, so that both prune by the same rule (P6).
package versions

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/actors/fence"
)

const nonceBytes = 16

// New returns a unique version name of the form TOKEN-NONCE.
func New(token fence.Token) string {
	var nonce [nonceBytes]byte
	rand.Read(nonce[:]) // never fails
	return fmt.Sprintf("%d-%x", token, nonce)
}

// NewNumbered is like New, but the first half of the nonce is number, which must be below 2^32.
// Names with the same token sort by their numbers.
func NewNumbered(token fence.Token, number int64) string {
	var nonce [nonceBytes / 2]byte
	rand.Read(nonce[:]) // never fails
	return fmt.Sprintf("%d-%016x%x", token, number, nonce)
}

// Number returns the number in a name from NewNumbered, and 0 for other names. It tells them apart
// by the number's 32 leading zero bits.
func Number(name string) int64 {
	if Token(name) == 0 {
		return 0
	}
	_, nonce, _ := strings.Cut(name, "-")
	number, err := strconv.ParseUint(nonce[:nonceBytes], 16, 32)
	if err != nil {
		return 0
	}
	return int64(number)
}

// Token returns the token in a version name, or 0 if name does not have the form that New returns.
func Token(name string) fence.Token {
	digits, nonce, _ := strings.Cut(name, "-")
	token, err := strconv.ParseUint(digits, 10, 63) // 63 bits fit in a Token, which is signed
	validNonce := len(nonce) == 2*nonceBytes && isLowerHex(nonce)
	if err != nil || !validNonce {
		return 0
	}
	return fence.Token(token)
}

// isLowerHex reports whether s contains only lowercase hexadecimal digits.
func isLowerHex(s string) bool { return strings.Trim(s, "0123456789abcdef") == "" }

// A Record states that a version was published. It is stored as the name of an empty file or
// object, so one listing returns the whole history.
type Record struct {
	Sequence  int64     // position in the order of publication
	Published time.Time // by the store's clock; not before the version became current
	Version   string
}

// Name returns the file name that encodes r.
func (r Record) Name() string {
	return fmt.Sprintf("%d_%d_%s", r.Sequence, r.Published.UnixNano(), r.Version)
}

// A History is a list of records in the order of publication. It may have gaps.
type History []Record

// ParseHistory returns the records among names and ignores all other names.
func ParseHistory(names []string) History {
	var h History
	for _, name := range names {
		var r Record
		var nanos int64
		_, err := fmt.Sscanf(name, "%d_%d_%s", &r.Sequence, &nanos, &r.Version)
		r.Published = time.Unix(0, nanos)
		if err == nil && Token(r.Version) > 0 && r.Name() == name {
			h = append(h, r)
		}
	}
	slices.SortFunc(h, func(a, b Record) int { return cmp.Compare(a.Sequence, b.Sequence) })
	return h
}

// Expired returns a function that reports whether the holder of token may delete a version at time
// now. It never allows deleting a version with a higher token.
//
// A published version is superseded by the next publication, even one with the same token. A
// version without a record may still be uploading. It is superseded only by a publication with a
// higher token, after which it cannot become current. Gaps in h can therefore only extend a grace
// period.
func (h History) Expired(token fence.Token, keep fence.Retention, now time.Time) func(version string) bool {
	positions := make(map[string]int, len(h))
	for i, r := range h {
		positions[r.Version] = i
	}
	graceHasPassed := func(successor Record) bool {
		return keep.Grace <= 0 || now.Sub(successor.Published) >= keep.Grace
	}
	return func(version string) bool {
		own := Token(version)
		if own == 0 || own > token {
			return false
		}
		if i, published := positions[version]; published {
			kept := i >= len(h)-max(keep.Keep, 1)
			return !kept && graceHasPassed(h[i+1])
		}
		successor := slices.IndexFunc(h, func(r Record) bool { return Token(r.Version) > own })
		return own < token && successor >= 0 && graceHasPassed(h[successor])
	}
}
