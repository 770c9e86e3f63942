package reference

import (
	"encoding/json"
	"fmt"
)

// This file models the renew and release operations of a plain log.

// renew sets a lease's expiry to now + ttl (L2, L3).
func (s *Service) renew(args []json.RawMessage) string {
	if len(args) != 3 {
		return invalidArguments // O5
	}
	client, clientOK := name(args[0])
	lock, lockOK := name(args[1])
	ttl, ttlOK := integer(args[2])
	if !clientOK || !lockOK || !ttlOK {
		return invalidArguments // O6
	}
	if !isTTL(ttl) {
		return invalidTTL // O7
	}
	i := s.lease(client, lock)
	if i < 0 {
		return notHolder // L3
	}
	s.leases[i].expiresAt = s.now + ttl.Int64()
	return fmt.Sprintf(`["renewed",%d,%d]`, s.leases[i].token, s.leases[i].expiresAt)
}

// release ends a lease (L4) or withdraws a request (L5).
func (s *Service) release(args []json.RawMessage) string {
	if len(args) != 2 {
		return invalidArguments // O5
	}
	client, clientOK := name(args[0])
	lock, lockOK := name(args[1])
	if !clientOK || !lockOK {
		return invalidArguments // O6
	}
	if i := s.lease(client, lock); i >= 0 {
		s.endLease(i)
		return `"released"` // L4
	}
	if i := s.request(client); i >= 0 && s.queue[i].lock == lock {
		s.endRequest(i)
		return `"withdrawn"` // L5
	}
	return notHolder
}
