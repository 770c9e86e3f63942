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

// Token returns the token in a version name, or 0 if name does not have the form that New returns.
func Token(name string) fence.Token {
	digits, nonce, _ := strings.Cut(name, "-")
	token, err := strconv.ParseUint(digits, 10, 63)
	if err != nil || len(nonce) != 2*nonceBytes || strings.Trim(nonce, "0123456789abcdef") != "" {
		return 0
	}
	return fence.Token(token)
}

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

// Index returns the position of version in h, or -1.
func (h History) Index(version string) int {
	return slices.IndexFunc(h, func(r Record) bool { return r.Version == version })
}

// Expired reports whether the holder of token may delete version at time now.
//
// A published version is superseded by the next publication. A version without a record may still
// be uploading, and is superseded only by a publication with a higher token, after which it cannot
// become current. Gaps in h can therefore only extend a grace period.
func (h History) Expired(version string, token fence.Token, keep fence.Retention, now time.Time) bool {
	own := Token(version)
	successor := slices.IndexFunc(h, func(r Record) bool { return Token(r.Version) > own })
	if own == 0 || own >= token || successor < 0 {
		return false
	}
	if i := h.Index(version); i >= 0 {
		if i >= len(h)-max(keep.Keep, 1) {
			return false
		}
		successor = i + 1
	}
	return keep.Grace <= 0 || now.Sub(h[successor].Published) >= keep.Grace
}
