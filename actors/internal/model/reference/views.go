package reference

import (
	"encoding/json"
	"fmt"
	"sort"
	"strings"
)

// This file models the inspect, status, write and read operations of a plain log.

// inspect returns a lock's holders in token order and its queue in arrival order.
func (s *Service) inspect(args []json.RawMessage) string {
	if len(args) != 1 {
		return invalidArguments
	}
	lock, ok := name(args[0])
	if !ok {
		return invalidArguments
	}
	var held []lease
	for _, l := range s.leases {
		if l.lock == lock {
			held = append(held, l)
		}
	}
	sort.Slice(held, func(a, b int) bool { return held[a].token < held[b].token })
	var holders, queue []string
	for _, l := range held {
		holder := fmt.Sprintf(`[%s,"%s",%d,%d]`, quote(l.client), l.mode, l.token, l.expiresAt)
		holders = append(holders, holder)
	}
	for _, r := range s.queue {
		if r.lock == lock {
			waiter := fmt.Sprintf(`[%s,"%s"]`, quote(r.client), r.mode)
			queue = append(queue, waiter)
		}
	}
	return fmt.Sprintf(`{"holders":[%s],"queue":[%s]}`, strings.Join(holders, ","), strings.Join(queue, ","))
}

// status returns a client's age, its leases in lock-name order and the lock it is waiting for (C3).
func (s *Service) status(args []json.RawMessage) string {
	if len(args) != 1 {
		return invalidArguments
	}
	client, ok := name(args[0])
	if !ok {
		return invalidArguments
	}

	age := "null"
	waiting := "null"
	if s.ages[client] != 0 {
		age = fmt.Sprint(s.ages[client])
	}
	if i := s.request(client); i >= 0 {
		waiting = quote(s.queue[i].lock)
	}

	var holds []string
	for _, lock := range s.locksOf(client) {
		l := s.leases[s.lease(client, lock)]
		hold := fmt.Sprintf(`[%s,"%s",%d,%d]`, quote(lock), l.mode, l.token, l.expiresAt)
		holds = append(holds, hold)
	}
	return fmt.Sprintf(`{"age":%s,"holds":[%s],"waiting":%s}`, age, strings.Join(holds, ","), waiting)
}

// locksOf returns the locks that client holds, in code-point order (O10).
func (s *Service) locksOf(client string) []string {
	var locks []string
	for _, l := range s.leases {
		if l.client == client {
			locks = append(locks, l.lock)
		}
	}
	sort.Strings(locks)
	return locks
}

// lockKey identifies a stored value (F2).
type lockKey struct{ lock, key string }

// write stores a value unless its token is stale (F1).
func (s *Service) write(args []json.RawMessage) string {
	if len(args) != 4 {
		return invalidArguments
	}
	lock, lockOK := name(args[0])
	key, keyOK := name(args[1])
	value, valueOK := name(args[2])
	if !lockOK || !keyOK || !valueOK {
		return invalidArguments
	}
	token, ok := limited(args[3])
	if !ok || token < 1 {
		return invalidArguments
	}
	if token < s.accepted[lock] {
		return staleToken
	}
	s.accepted[lock] = token
	s.stored[lockKey{lock, key}] = value
	return `"ok"`
}

// read returns a stored value, or null (F2).
func (s *Service) read(args []json.RawMessage) string {
	if len(args) != 2 {
		return invalidArguments
	}
	lock, lockOK := name(args[0])
	key, keyOK := name(args[1])
	if !lockOK || !keyOK {
		return invalidArguments
	}
	value, found := s.stored[lockKey{lock, key}]
	if !found {
		return "null"
	}
	return quote(value)
}
