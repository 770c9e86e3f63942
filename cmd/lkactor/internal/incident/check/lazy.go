package check

import (
	"regexp"
	"strings"
	"sync"
)

// The types in this file keep the package's tables from slowing down the start of every command.

// A lazyRegexp is a regular expression that is compiled on first use.
type lazyRegexp struct {
	expr string
	once sync.Once
	re   *regexp.Regexp
}

func lazy(expr string) *lazyRegexp { return &lazyRegexp{expr: expr} }

func (l *lazyRegexp) get() *regexp.Regexp {
	l.once.Do(func() { l.re = regexp.MustCompile(l.expr) })
	return l.re
}

// A wordSet is a short list of words, separated by spaces.
type wordSet string

func (s wordSet) has(word string) bool {
	if !strings.Contains(string(s), word) { // the common case, and much faster than splitting
		return false
	}
	for w := range strings.FieldsSeq(string(s)) {
		if w == word {
			return true
		}
	}
	return false
}
