package reference

import (
	"encoding/json"
	"fmt"
)

// acquire grants or queues a request and resolves any deadlock (Q1, C1, C2, D).
func (s *Service) acquire(args []json.RawMessage) string {
	if len(args) != 3 && len(args) != 4 {
		return invalidArguments // O5
	}
	client, clientOK := name(args[0])
	lock, lockOK := name(args[1])
	ttl, ttlOK := integer(args[2])
	mode := "exclusive" // L1
	if len(args) == 4 {
		mode, _ = text(args[3])
	}
	modeOK := mode == "shared" || mode == "exclusive"
	namesOK := clientOK && lockOK
	if !namesOK || !ttlOK || !modeOK {
		return invalidArguments // O6
	}
	if !isTTL(ttl) {
		return invalidTTL // O7
	}

	req := request{lock: lock, client: client, mode: mode, ttl: ttl.Int64()}
	if s.lease(client, lock) >= 0 || s.request(client) >= 0 {
		return clientBusy // C1
	}
	if s.ages[client] == 0 {
		s.registered++
		s.ages[client] = s.registered // C2
	}
	if s.head(lock) < 0 && s.compatible(req) { // Q1
		s.grant(req, s.now)
		return s.acquireResult(client, lock, nil)
	}
	s.queue = append(s.queue, req)
	victims := s.resolve(client) // D2
	return s.acquireResult(client, lock, victims)
}

// acquireResult formats the state of a request after all aborts (D7).
func (s *Service) acquireResult(client, lock string, victims []string) string {
	list := quoteAll(victims)
	if len(victims) > 0 && victims[len(victims)-1] == client {
		return fmt.Sprintf(`["deadlock",%s]`, list)
	}
	extra := ""
	if len(victims) > 0 {
		extra = "," + list
	}
	if i := s.lease(client, lock); i >= 0 {
		return fmt.Sprintf(`["granted",%d,%d%s]`, s.leases[i].token, s.leases[i].expiresAt, extra)
	}

	position := 0
	for _, r := range s.queue {
		if r.lock == lock {
			position++
		}
		if r.client == client {
			break
		}
	}
	return fmt.Sprintf(`["queued",%d%s]`, position, extra)
}
