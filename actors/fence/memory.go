package fence

import (
	"context"
	"errors"
	"strings"
	"sync"

	"github.com/leasekeeper/lkactor/lockactor/cell"
)

// Memory is an in-memory [Store], mainly for tests. The zero value is an empty store. A Memory is
// safe for concurrent use and must not be copied after first use.
type Memory struct {
	mu     sync.Mutex
	scopes map[string]*cell.Cell
}

var _ Store = (*Memory)(nil)

// Write implements [Store].
func (m *Memory) Write(ctx context.Context, scope, key, value string, token Token) error {
	if err := errors.Join(ValidateWrite(scope, token), ValidateName(key), ctx.Err()); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.scopes == nil {
		m.scopes = make(map[string]*cell.Cell)
	}
	c := m.scopes[scope]
	if c == nil {
		c = new(cell.Cell)
		m.scopes[strings.Clone(scope)] = c
	}
	if !c.Write(key, value, token) {
		return &StaleTokenError{Scope: scope, Token: token, Accepted: c.Accepted()}
	}
	return nil
}

// Read implements [Store].
func (m *Memory) Read(ctx context.Context, scope, key string) (value string, ok bool, err error) {
	if err := errors.Join(ValidateName(scope), ValidateName(key), ctx.Err()); err != nil {
		return "", false, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if c := m.scopes[scope]; c != nil {
		value, ok = c.Read(key)
	}
	return value, ok, nil
}

// Accepted implements [Store].
func (m *Memory) Accepted(ctx context.Context, scope string) (accepted Token, err error) {
	if err := errors.Join(ValidateName(scope), ctx.Err()); err != nil {
		return 0, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if c := m.scopes[scope]; c != nil {
		accepted = c.Accepted()
	}
	return accepted, nil
}
