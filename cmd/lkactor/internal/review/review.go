package review

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/wording"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/oplog"
)

// Kind is all differences that can have the same causes.
type Kind struct {
	causes // what fits all of them
	Count  int64
	First  *Finding
	by     lease.Instant // how much later leases ended than they should; zero if that varies
}

// Line gives the line of a kind in a summary: what production did wrong, how often, when first, and what is
// right.
func (r *Review) Line(k *Kind) string {
	by, times := "", fmt.Sprintf("%d times, first", k.Count)
	if k.by != 0 && k.causes&^(tooLong|tooShort) == 0 {
		by = " by " + r.Clock.Span(min(0, k.by), max(0, k.by))
	}
	if k.Count == 1 {
		times = "once,"
	}
	return fmt.Sprintf("%s  %s%s: %s at %s (#%d). The rule: %s.", k.Rule(), k.Fault(), by, times, r.Clock.Instant(k.First.At), k.First.Number, k.Law())
}

// Finding is an operation whose recorded answer is not that of the rules.
type Finding struct {
	Kind      *Kind
	Number    int64 // of the operation in the log, from 1
	At        lease.Instant
	Operation string // its text, as it stands in the log
	Recorded  string // the text of the answer that was recorded
	Expected  string // and of that of the rules
	Why       string // the facts, as they were when the operation came
}

// Review goes through a log and its recorded answers. Make one with [New].
type Review struct {
	Kinds []*Kind        // in the order of their first cases
	Clock *wording.Clock // nil, the clock of plain logs

	all     bool
	service *service
	text    []byte

	locks       map[string]*lockPast
	leases      map[pair]*leasePast     // the last lease of each client of each lock
	promoted    map[string]*leasePast   // by client: the last lease that began in the queue
	ttls        map[pair]lease.Duration // of requests in queues
	undo        map[string]lockImage    // by lock: what it was before the operation in hand aborted clients
	victims     []lease.Client          // whom it aborted, as they were
	agesUnknown bool                    // the ages of clients are not those of production any more
	number      int64                   // of the operation in hand
	off         lease.Instant           // by how much the end of a lease was last wrong in the answer to an acquire
}

type pair struct{ lock, client string }

// New returns the review of a plain log. Unless all is set, it reports only the first difference
// of each kind.
func New(all bool) *Review {
	r := &Review{
		all: all, service: newService(),
		locks: map[string]*lockPast{}, leases: map[pair]*leasePast{}, promoted: map[string]*leasePast{},
		ttls: map[pair]lease.Duration{}, undo: map[string]lockImage{},
	}
	r.service.abort, r.service.onChange = r.abortClaim, r.record
	return r
}

// Do runs the next operation, which was decoded from the text given, and compares the text
// of the recorded answer; empty if none was recorded. It gives nil where there is nothing to tell.
func (r *Review) Do(number int64, op *lease.Operation, text, recorded string) *Finding {
	clear(r.undo)
	r.victims, r.number = r.victims[:0], number
	var result lease.Result
	old, _ := r.service.lock(op.Lock).store.Read(op.Key)
	r.service.Do(op, &result)
	r.text = oplog.AppendResult(r.text[:0], &result)
	d := &difference{Review: r, op: op, old: old}
	if recorded != "" && !bytes.Equal(r.text, []byte(recorded)) {
		d.want, d.got = parse(string(r.text)), parse(recorded)
	}
	if d.want.same(&d.got) || r.agesUnknown && d.want.form == formClient && slices.Equal(d.want.claims, d.got.claims) {
		r.hear(op, result.Outcome.String())
		return nil
	}
	k := d.kind()
	k.Count++
	if op.Kind != lease.Write && op.Kind != lease.Read { // a store knows nothing of leases
		r.lock(op.Lock).lastKind, r.lock("").lastKind = k, k // a status names no lock
	}
	var f *Finding
	if r.all || k.Count == 1 {
		f = &Finding{k, number, r.service.now, text, recorded, string(r.text), d.facts()}
	}
	if k.Count == 1 {
		k.First = f
	}
	d.follow(k)
	r.hear(op, d.got.form)
	return f
}

// kind finds the kind of a difference: the first one with a cause that fits this one, too.
func (d *difference) kind() *Kind {
	fit := d.judge()
	k := d.blame
	if k == nil {
		at := slices.IndexFunc(d.Kinds, func(k *Kind) bool { return k.causes&fit != 0 })
		if before := d.lock(d.op.Lock).lastKind; at < 0 && before != nil && fit&^consequences == 0 {
			return before
		}
		if at < 0 {
			at = len(d.Kinds)
			d.Kinds = append(d.Kinds, &Kind{causes: fit, by: d.by})
		}
		k = d.Kinds[at]
		if k.causes &= fit; d.by != 0 && d.by != k.by {
			k.by = 0
		}
	}
	return k
}

func (r *Review) claim(of pair) *claim { return r.service.claim(of.lock, of.client) }
