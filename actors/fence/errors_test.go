package fence

import (
	"errors"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/client"
)

func TestO10_ValidateName(t *testing.T) {
	for name, want := range map[string]error{
		"a":                                 nil,
		" ":                                 nil,
		"\x00":                              nil,
		"\U0010ffff":                        nil,
		strings.Repeat("a", MaxNameBytes):   nil,
		"":                                  ErrInvalid,
		"\xff":                              ErrInvalid,
		"\xed\xa0\x80":                      ErrInvalid, // a surrogate
		strings.Repeat("a", MaxNameBytes+1): ErrInvalid,
	} {
		if err := ValidateName(name); !errors.Is(err, want) {
			t.Errorf("ValidateName(%.10q) = %v, want %v", name, err, want)
		}
	}
}

func TestO6_ValidateWrite(t *testing.T) {
	for _, c := range []struct {
		scope string
		token Token
		want  error
	}{
		{"s", 1, nil},
		{"s", 1 << 62, nil},
		{"s", 0, ErrInvalid},
		{"s", -1, ErrInvalid},
		{"s", 1<<62 + 1, ErrInvalid},
		{"", 1, ErrInvalid},
	} {
		if err := ValidateWrite(c.scope, c.token); !errors.Is(err, c.want) {
			t.Errorf("ValidateWrite(%q, %d) = %v, want %v", c.scope, c.token, err, c.want)
		}
	}
}

func TestStaleErrorMatchesTheClientsError(t *testing.T) {
	if !errors.Is(&StaleTokenError{}, client.ErrStaleToken) {
		t.Error("a StaleTokenError does not match client.ErrStaleToken")
	}
}

func TestStaleErrorMessage(t *testing.T) {
	const hint = "; if new jobs fail too, another lock service has used this store"
	for err, want := range map[StaleTokenError]string{
		{"L", 1, 2}:           `stale token 1: the store has accepted token 2 for "L"`,
		{"L", 1, 1_000_000}:   `stale token 1: the store has accepted token 1000000 for "L"`,
		{"L", 9e9, 9e9 + 1e6}: `stale token 9000000000: the store has accepted token 9001000000 for "L"` + hint,
	} {
		if got := err.Error(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
