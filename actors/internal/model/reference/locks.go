package reference

import "slices"

// This file has the leases and queues of the [Service] model. They are flat lists for all locks,
// because a test oracle must be obvious rather than fast.

// lease is a client's hold on a lock (L1).
type lease struct {
	lock      string
	client    string
	mode      string
	token     int64
	expiresAt int64
}

// request is one queued acquire (Q1).
type request struct {
	lock   string
	client string
	mode   string
	ttl    int64
}

// endLease removes the lease at index i and advances the queue (T3, L4).
func (s *Service) endLease(i int) {
	lock := s.leases[i].lock
	s.leases = slices.Delete(s.leases, i, i+1)
	s.promote(lock, s.now)
}

// endRequest withdraws the request at index i and advances the queue (L5).
func (s *Service) endRequest(i int) {
	lock := s.queue[i].lock
	s.queue = slices.Delete(s.queue, i, i+1)
	s.promote(lock, s.now)
}

// promote grants requests from the head of the queue while they are compatible (Q3).
func (s *Service) promote(lock string, at int64) {
	for {
		i := s.head(lock)
		if i < 0 || !s.compatible(s.queue[i]) {
			return
		}
		granted := s.queue[i]
		s.queue = slices.Delete(s.queue, i, i+1)
		s.grant(granted, at)
	}
}

// grant issues the lock's next token to r, for a lease that starts at the given time (T2, Q2).
func (s *Service) grant(r request, at int64) {
	s.counters[r.lock]++
	s.leases = append(s.leases, lease{
		lock:      r.lock,
		client:    r.client,
		mode:      r.mode,
		token:     s.counters[r.lock],
		expiresAt: at + r.ttl,
	})
}

// compatible reports whether r is compatible with the current holders (L1).
func (s *Service) compatible(r request) bool {
	for _, l := range s.leases {
		if l.lock == r.lock && (l.mode != "shared" || r.mode != "shared") {
			return false
		}
	}
	return true
}

// head returns the index of the oldest request for lock, or -1.
func (s *Service) head(lock string) int {
	return slices.IndexFunc(s.queue, func(r request) bool { return r.lock == lock })
}

// request returns the index of the client's queued request, or -1.
func (s *Service) request(client string) int {
	return slices.IndexFunc(s.queue, func(r request) bool { return r.client == client })
}

// lease returns the index of the client's lease on lock, or -1.
func (s *Service) lease(client, lock string) int {
	return slices.IndexFunc(s.leases, func(l lease) bool {
		return l.client == client && l.lock == lock
	})
}
