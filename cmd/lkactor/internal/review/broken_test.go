package review

import (
	"slices"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// broken is a lock service with one fault.
type broken struct {
	name string
	says string // a regular expression that the first line of the summary matches
	make func(*service) func(*lease.Operation, *lease.Result)
}

var faults = []broken{
	{"expiry is a second late", "^T2.*lasted too long", aSecondMore},
	{"expiry is a second late, and the answers hide it", "^T2.*lasted too long", func(s *service) func(*lease.Operation, *lease.Result) {
		do := aSecondMore(s)
		return func(op *lease.Operation, result *lease.Result) {
			do(op, result)
			switch result.Outcome {
			case lease.Granted, lease.Renewed:
				result.ExpiresAt--
			case lease.Inspected:
				for i := range result.Detail.Lock.Holders {
					result.Detail.Lock.Holders[i].ExpiresAt--
				}
			case lease.Reported:
				for i := range result.Detail.Client.Holds {
					result.Detail.Client.Holds[i].ExpiresAt--
				}
			}
		}
	}},
	{"expiry is a second early, and the answers hide it", "^T2.*ended too early", func(s *service) func(*lease.Operation, *lease.Result) {
		return func(op *lease.Operation, result *lease.Result) {
			for _, name := range []string{"L0", "L1", "L2", "L3"} {
				for _, h := range s.holders(name) {
					if h.expiresAt == op.At+1 {
						s.Do(&lease.Operation{Kind: lease.Release, At: op.At, Client: h.client, Lock: name}, new(lease.Result))
					}
				}
			}
			s.Do(op, result)
		}
	}},
	{"a lease begins when somebody looks", "T3.*when somebody looked", func(s *service) func(*lease.Operation, *lease.Result) {
		s.onChange = func(c change) {
			if c.fromQueue {
				s.setExpiry(c.claim, s.now.Add(c.ttl))
			}
		}
		return s.Do
	}},
	{"tokens start again on an idle lock", "^Q2.*second time after the lock had been free", func(s *service) func(*lease.Operation, *lease.Result) {
		return func(op *lease.Operation, result *lease.Result) {
			if op.Kind == lease.Acquire && len(s.claims(op.Lock)) == 0 {
				s.change(op.Lock, func(l *lockImage) { l.counter = 0 })
			}
			s.Do(op, result)
		}
	}},
	{"all counters are reset once", "^Q2.*counter was reset", func(s *service) func(*lease.Operation, *lease.Result) {
		n := 0
		return func(op *lease.Operation, result *lease.Result) {
			if n++; n == 41 {
				for _, name := range []string{"L0", "L1", "L2", "L3"} {
					s.change(name, func(l *lockImage) { l.counter = 0 })
				}
			}
			s.Do(op, result)
		}
	}},
	{"a late release hands the lock over once more", "L5.*a release was accepted after the lease had ended", func(s *service) func(*lease.Operation, *lease.Result) {
		lapsed := map[pair]bool{}
		s.onChange = func(c change) { lapsed[c.pair] = c.cause == lease.CauseExpired }
		return func(op *lease.Operation, result *lease.Result) {
			s.Do(op, result)
			if op.Kind != lease.Release || result.Outcome != lease.Failed || !lapsed[pair{op.Lock, op.Client}] {
				return
			}
			*result = lease.Result{Outcome: lease.Released}
			s.change(op.Lock, func(l *lockImage) {
				if len(l.claims) > 0 && l.claims[0].token != 0 {
					l.counter++
					l.claims[0].token, l.claims[0].expiresAt = l.counter, s.now+lease.Instant(l.claims[0].ttl)
				}
			})
		}
	}},
	{"the newest request is served first", "Q1.*overtook", func(s *service) func(*lease.Operation, *lease.Result) {
		return func(op *lease.Operation, result *lease.Result) {
			s.Do(op, result)
			if result.Outcome == lease.Queued && result.Position > 1 {
				s.change(op.Lock, func(l *lockImage) {
					first := slices.IndexFunc(l.claims, func(c claim) bool { return c.token == 0 })
					last := l.claims[len(l.claims)-1]
					l.claims = slices.Insert(l.claims[:len(l.claims)-1], first, last)
				})
			}
		}
	}},
	{"the requester is always the victim", "D4.*wrong client", func(s *service) func(*lease.Operation, *lease.Result) {
		s.findVictims = func(r *clientState) []*clientState {
			if s.youngestOnCycles(r) == nil {
				return nil
			}
			return []*clientState{r}
		}
		return s.Do
	}},
	{"a victim keeps a lock", "D5.*kept a lock", func(s *service) func(*lease.Operation, *lease.Result) {
		kept := false
		s.abort = func(c *claim) {
			if c.granted() && !kept {
				kept = true
				return
			}
			s.abortClaim(c)
		}
		return func(op *lease.Operation, result *lease.Result) {
			kept = false
			s.Do(op, result)
		}
	}},
	{"the store wants a higher token each time", "^F1.*second write with the same token", func(s *service) func(*lease.Operation, *lease.Result) {
		highest := map[string]lease.Token{}
		return func(op *lease.Operation, result *lease.Result) {
			if op.Kind == lease.Write && op.Token <= highest[op.Lock] {
				*result = lease.Fail(lease.StaleToken)
				return
			}
			if s.Do(op, result); op.Kind == lease.Write && result.Outcome == lease.Written {
				highest[op.Lock] = op.Token
			}
		}
	}},
	{"a token is given again after idle", "^Q2.*second time", func(s *service) func(*lease.Operation, *lease.Result) {
		return func(op *lease.Operation, result *lease.Result) {
			if op.Kind == lease.Acquire && len(s.claims(op.Lock)) == 0 {
				s.change(op.Lock, func(l *lockImage) { l.counter = max(l.counter-1, 0) })
			}
			s.Do(op, result)
		}
	}},
	{"readers overtake writers", "Q1.*overtook", func(s *service) func(*lease.Operation, *lease.Result) {
		return func(op *lease.Operation, result *lease.Result) {
			l := s.lock(op.Lock)
			if op.Kind == lease.Acquire && op.Mode == lease.Shared && l.queue.Len() > 0 && l.heldIn(lease.Shared) {
				if c := s.client(op.Client); c.waiting == nil && c.held[op.Lock] == nil {
					var queue []claim
					s.change(op.Lock, func(l *lockImage) {
						i := slices.IndexFunc(l.claims, func(c claim) bool { return c.token == 0 })
						queue = slices.Clone(l.claims[i:])
						l.claims = l.claims[:i]
					})
					s.Do(op, result)
					s.change(op.Lock, func(l *lockImage) { l.claims = append(l.claims, queue...) })
					return
				}
			}
			s.Do(op, result)
		}
	}},
	{"the holder is always the victim", "D4.*wrong client", func(s *service) func(*lease.Operation, *lease.Result) {
		s.findVictims = func(r *clientState) []*clientState {
			if s.youngestOnCycles(r) == nil {
				return nil
			}
			holders := s.holders(r.waiting.lock)
			i := slices.IndexFunc(holders, func(h *claim) bool { return s.client(h.client).waiting != nil })
			return []*clientState{s.client(holders[i].client)}
		}
		return s.Do
	}},
	{"a late release takes the lock from its holder", "L5.*a release was accepted after the lease had ended", func(s *service) func(*lease.Operation, *lease.Result) {
		lapsed := map[pair]bool{}
		s.onChange = func(c change) { lapsed[c.pair] = c.cause == lease.CauseExpired }
		return func(op *lease.Operation, result *lease.Result) {
			s.Do(op, result)
			if op.Kind != lease.Release || result.Outcome != lease.Failed || !lapsed[pair{op.Lock, op.Client}] {
				return
			}
			if h := s.holders(op.Lock); len(h) > 0 {
				s.Do(&lease.Operation{Kind: lease.Release, At: s.now, Client: h[0].client, Lock: op.Lock}, new(lease.Result))
			}
			*result = lease.Result{Outcome: lease.Released}
		}
	}},
	{"a lease is still good at its end", "^T2.*lasted too long", func(s *service) func(*lease.Operation, *lease.Result) {
		// All times count double, so an operation can come just before the leases that end at its instant are over.
		half := func(t *lease.Instant) { *t = (*t - 1) / 2 }
		return func(op *lease.Operation, result *lease.Result) {
			o := *op
			o.At, o.TTL = op.At*2, op.TTL*2+1
			s.Do(&o, result)
			switch result.Outcome {
			case lease.Granted, lease.Renewed:
				half(&result.ExpiresAt)
			case lease.Inspected:
				for i := range result.Detail.Lock.Holders {
					half(&result.Detail.Lock.Holders[i].ExpiresAt)
				}
			case lease.Reported:
				for i := range result.Detail.Client.Holds {
					half(&result.Detail.Client.Holds[i].ExpiresAt)
				}
			}
		}
	}},
}

// change edits the state of a lock.
func (s *service) change(lock string, edit func(*lockImage)) {
	image := s.image(lock)
	edit(&image)
	s.restore(lock, image)
}

// aSecondMore makes each lease a second longer.
func aSecondMore(s *service) func(*lease.Operation, *lease.Result) {
	return func(op *lease.Operation, result *lease.Result) {
		longer := *op
		longer.TTL++
		s.Do(&longer, result)
	}
}
