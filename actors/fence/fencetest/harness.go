package fencetest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/leasekeeper/lkactor/actors/fence"
)

const (
	// maxErrors limits the errors that one check reports.
	maxErrors = 10
	// maxAttempts limits how often a write is tried while it fails with fence.ErrConflict.
	maxAttempts = 200
)

// A harness holds the state of one check.
type harness struct {
	ctx       context.Context
	openStore func() fence.Store
	prefix    string // makes scope names unique
	scopes    int
	closers   []io.Closer
	errs      []error
}

func (h *harness) errorf(format string, args ...any) {
	if len(h.errs) < maxErrors {
		h.errs = append(h.errs, fmt.Errorf(format, args...))
	}
}

// open opens the store again, as another process would.
func (h *harness) open() fence.Store {
	s := h.openStore()
	if c, ok := s.(io.Closer); ok {
		h.closers = append(h.closers, c)
	}
	return s
}

// reopen closes all stores and opens a new one.
func (h *harness) reopen() fence.Store {
	h.closeAll()
	return h.open()
}

func (h *harness) closeAll() {
	for _, c := range h.closers {
		if err := c.Close(); err != nil {
			h.errorf("Close: %w", err)
		}
	}
	h.closers = nil
}

// newScope returns an unused scope of store.
func (h *harness) newScope(store fence.Store) scope {
	h.scopes++
	return scope{harness: h, store: store, name: fmt.Sprint(h.prefix, h.scopes)}
}

// A scope makes assertions about one scope of a store.
type scope struct {
	*harness
	store fence.Store
	name  string
}

// in returns the same scope in another instance of the store.
func (s scope) in(store fence.Store) scope {
	return scope{harness: s.harness, store: store, name: s.name}
}

// write calls Write and retries conflicts.
func (s scope) write(key, value string, token fence.Token) error {
	for attempt := 1; ; attempt++ {
		err := s.store.Write(s.ctx, s.name, key, value, token)
		if !errors.Is(err, fence.ErrConflict) || attempt == maxAttempts {
			return err
		}
		time.Sleep(time.Duration(attempt) * 50 * time.Microsecond)
	}
}

func (s scope) wantAccepted(key, value string, token fence.Token) {
	if err := s.write(key, value, token); err != nil {
		s.errorf("Write(%.80q, %.20q, %.20q, %d) = %v, want nil", s.name, key, value, token, err)
	}
}

func (s scope) wantRejected(key, value string, token, accepted fence.Token) {
	err := s.write(key, value, token)
	want := &fence.StaleTokenError{Scope: s.name, Token: token, Accepted: accepted}
	if got, ok := errors.AsType[*fence.StaleTokenError](err); !ok || *got != *want {
		s.errorf("Write(%.80q, %.20q, %.20q, %d) = %v, want a *fence.StaleTokenError (%v)",
			s.name, key, value, token, err, want)
	}
}

func (s scope) wantValue(key, want string) {
	got, ok, err := s.store.Read(s.ctx, s.name, key)
	if got != want || !ok || err != nil {
		s.errorf("Read(%.80q, %.20q) = %.20q, %v, %v; want %.20q", s.name, key, got, ok, err, want)
	}
}

func (s scope) wantMissing(key string) {
	if got, ok, err := s.store.Read(s.ctx, s.name, key); ok || err != nil {
		s.errorf("Read(%.80q, %.20q) = %.20q, %v, %v; want no value", s.name, key, got, ok, err)
	}
}

func (s scope) wantToken(want fence.Token) {
	if got, err := s.store.Accepted(s.ctx, s.name); got != want || err != nil {
		s.errorf("Accepted(%.80q) = %d, %v; want %d", s.name, got, err, want)
	}
}
