package fencetest

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/leasekeeper/lkactor/actors/fence"
)

// A fakeDB holds the data of a store that has at most one deliberate bug.
type fakeDB struct {
	bug string

	mu     sync.Mutex
	tokens map[string]fence.Token
	values map[[2]string]string
}

func newFakeDB(bug string) *fakeDB {
	return &fakeDB{bug: bug, tokens: map[string]fence.Token{}, values: map[[2]string]string{}}
}

// A fakeStore is one process's connection to a fakeDB.
type fakeStore struct {
	*fakeDB
	crashes bool
	steps   int // remaining before the crash
}

func (db *fakeDB) open() fence.Store {
	switch db.bug {
	case "forgets tokens on open":
		clear(db.tokens)
	case "forgets values on open":
		clear(db.values)
	case "persists as float64":
		for scope, token := range db.tokens {
			db.tokens[scope] = fence.Token(float64(token))
		}
	}
	return &fakeStore{fakeDB: db}
}

func (db *fakeDB) openCrashing(step int) fence.Store {
	return &fakeStore{fakeDB: db, crashes: db.bug != "never crashes", steps: step}
}

func (s *fakeStore) Close() error {
	if s.bug == "fails to close" {
		return errors.New("busy")
	}
	return nil
}

// step is a point at which a call can be interrupted.
func (s *fakeStore) step(ctx context.Context) error {
	if s.crashes {
		s.steps--
		if s.steps < 0 {
			return errors.New("crashed")
		}
	}
	if s.bug == "ignores the context" {
		return nil
	}
	return ctx.Err()
}

func (s *fakeStore) begin(ctx context.Context, scope, key string, token fence.Token) error {
	if s.bug == "skips validation" {
		return s.step(ctx)
	}
	stepErr := s.step(ctx)
	return errors.Join(fence.ValidateWrite(scope, token), fence.ValidateName(key), stepErr)
}

func (s *fakeStore) normalize(name string) string {
	switch s.bug {
	case "folds case":
		name = strings.ToLower(name)
	case "trims spaces":
		name = strings.TrimSpace(name)
	case "stops at NUL":
		name, _, _ = strings.Cut(name, "\x00")
	case "cleans paths":
		name = path.Clean(name)
	case "truncates names":
		name = name[:min(len(name), fence.MaxNameBytes-1)]
	}
	return name
}

// locate returns the indexes into tokens and values.
func (s *fakeStore) locate(scope, key string) (string, [2]string) {
	scope = s.normalize(scope)
	key = s.normalize(key)
	switch s.bug {
	case "has one token per key":
		return scope + "\n" + key, [2]string{scope, key}
	case "has one token for all scopes":
		return "", [2]string{scope, key}
	case "shares keys between scopes":
		return scope, [2]string{key}
	case "joins scope and key":
		return scope, [2]string{scope + "/" + key}
	}
	return scope, [2]string{scope, key}
}

func (s *fakeStore) isStale(token, accepted fence.Token, exists bool, value string) bool {
	switch s.bug {
	case "ignores tokens":
		return false
	case "off by one":
		return token < accepted-1
	case "rejects equal tokens":
		return token <= accepted
	case "compares as int32":
		return int32(token) < int32(accepted)
	case "compares as uint32":
		return uint32(token) < uint32(accepted)
	case "compares as float64":
		return float64(token) < float64(accepted)
	case "compares as text":
		return fmt.Sprint(int64(token)) < fmt.Sprint(int64(accepted))
	case "does not fence new keys":
		return token < accepted && exists
	case "does not fence large values":
		return token < accepted && len(value) < 4<<10
	}
	return token < accepted
}

func (s *fakeStore) Write(ctx context.Context, scope, key, value string, token fence.Token) error {
	if err := s.begin(ctx, scope, key, token); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	tokenAt, valueAt := s.locate(scope, key)
	accepted := s.tokens[tokenAt]
	old, exists := s.values[valueAt]
	if s.isStale(token, accepted, exists, value) {
		switch s.bug {
		case "writes before comparing":
			s.values[valueAt] = value
		case "records a stale token":
			s.tokens[tokenAt] = token
		case "returns a bare ErrStaleToken":
			return fence.ErrStaleToken
		case "reports the wrong token":
			accepted--
		}
		return &fence.StaleTokenError{Scope: scope, Token: token, Accepted: accepted}
	}

	switch {
	case s.bug == "always conflicts":
		return fence.ErrConflict
	case s.bug == "skips unchanged values" && exists && value == old:
		return nil
	case s.bug == "drops empty values" && value == "":
		return nil
	case s.bug == "keeps the first value" && exists:
		value = old
	case s.bug == "does not truncate" && len(old) > len(value):
		value += old[len(value):]
	case s.bug == "replaces invalid UTF-8":
		value = strings.ToValidUTF8(value, "?")
	case s.bug == "unlocks after comparing":
		s.mu.Unlock()
		time.Sleep(rand.N(time.Millisecond))
		s.mu.Lock()
	}

	storeToken := func() { s.tokens[tokenAt] = token }
	storeValue := func() { s.values[valueAt] = value }
	err := s.commit(ctx, storeToken, storeValue)
	if s.bug == "reports a conflict after writing" && value != old {
		return fence.ErrConflict
	}
	return err
}

// commit records the token and then the value. It can be interrupted after each.
func (s *fakeStore) commit(ctx context.Context, first, second func()) error {
	if s.bug == "writes the value first" {
		first, second = second, first
	}
	first()
	if err := s.step(ctx); err != nil {
		switch s.bug {
		case "reports interruption as success":
			return nil
		case "reports interruption as stale":
			return errors.Join(fence.ErrStaleToken, err)
		}
		return err
	}
	second()
	err := s.step(ctx)
	if err != nil && s.bug != "hides an unknown outcome" {
		return errors.Join(fence.ErrOutcomeUnknown, err)
	}
	return err
}

func (s *fakeStore) Read(ctx context.Context, scope, key string) (string, bool, error) {
	if err := s.begin(ctx, scope, key, 1); err != nil {
		return "", false, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	_, valueAt := s.locate(scope, key)
	value, ok := s.values[valueAt]
	return value, ok || s.bug == "finds missing keys", nil
}

func (s *fakeStore) Accepted(ctx context.Context, scope string) (fence.Token, error) {
	if err := s.begin(ctx, scope, "k", 1); err != nil {
		return 0, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	tokenAt, _ := s.locate(scope, "k")
	return s.tokens[tokenAt], nil
}
