package review

import (
	"math/bits"
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/lockactor/lease"
)

// causes is a set of things that production may have done wrong.
type causes uint64

// texts has for each cause the rule, what production did wrong, and what is right.
var texts []struct{ rule, fault, law string }

func cause(rule, fault, law string) causes {
	texts = append(texts, struct{ rule, fault, law string }{rule, fault, law})
	return 1 << (len(texts) - 1)
}

var (
	tooLong        = cause("T2", "leases lasted too long", "a lease is over as soon as its ttl has passed")
	tooShort       = cause("T2", "leases ended too early", "a lease lasts until its ttl has passed")
	lateStart      = cause("T3", "a lease began only when somebody looked at the lock", "the next lease begins at the instant at which the one before it ended")
	wrongRenewal   = cause("L2", "a renewed lease got a wrong end", "a renewed lease lasts for its new ttl, counted from the renewal")
	tokenAfterIdle = cause("Q2", "a token was given a second time after the lock had been free", "the tokens of a lock never start again")
	counterReset   = cause("Q2", "the token counter was reset", "the tokens of a lock never start again")
	tokenSkipped   = cause("Q2", "tokens were left out", "each lease gets the next token of its lock")
	lateRelease    = cause("L5", "a release was accepted after the lease had ended", "who has no lease any more can't release the lock, and the next holder keeps the lease it has")
	releaseIgnored = cause("L4", "a lock stayed taken after its release", "a release ends the lease at once")
	stranger       = cause("L3", "somebody used a lease without having one", "only the holder can renew or release a lease")
	twoHolders     = cause("L1", "two clients held a lock at once", "nobody gets a lock while another client holds it, unless both share it")
	overtaken      = cause("Q1", "a client overtook others in the queue", "who has waited longest gets the lock first")
	wrongPlace     = cause("Q1", "a client was told a wrong place in the queue", "a new request goes to the end of the queue")
	notFree        = cause("Q1", "a client didn't get a lock that was free", "a lock that nobody has or waits for is granted at once")
	requestLost    = cause("Q1", "a request was lost from the queue", "a request waits until it gets the lock, is withdrawn or is aborted")
	wrongVictim    = cause("D4", "the wrong client was aborted in a deadlock", "the youngest client on a cycle is aborted")
	noVictim       = cause("D3", "a deadlock was not resolved", "when clients wait for each other in a ring, one of them is aborted at once")
	needlessVictim = cause("D3", "a client was aborted without a deadlock", "clients are aborted only when they wait for each other in a ring")
	victimKeeps    = cause("D5", "a client that was aborted kept a lock", "who is aborted loses all its locks at once")
	sameToken      = cause("F1", "a second write with the same token was refused", "a token is good for any number of writes until a higher one was used")
	staleAccepted  = cause("F1", "a write with an old token was accepted", "a write is refused if a higher token was used before")
	goodRefused    = cause("F1", "a write with a good token was refused", "a write is accepted unless a higher token was used before")
	wrongValue     = cause("F2", "a wrong value was read", "a read gives what the last accepted write has stored")
	wrongMode      = cause("L2", "a lease was shown in the wrong mode", "a lease keeps the mode in which it was asked for")
	busy           = cause("C1", "the service was wrong about who is busy", "a client is busy while it waits for a lock, or if it has this one already")
	wrongAge       = cause("C2", "the age of a client is wrong", "clients are numbered in the order in which they first asked for a lock")
	badForm        = cause("O6", "a valid operation was refused, or an invalid one accepted", "what an operation must look like doesn't depend on any lock")
	badTTL         = cause("O7", "a valid ttl was refused, or an invalid one accepted", "a ttl is from 1 s to 24 h")
	unknownKind    = cause("O2", "a known operation was refused, or an unknown one accepted", "only the operations listed in the rules exist")
	tally          = cause("R2", "the runs of a repeat had other answers", "a repeat gives the number of each answer")
	noAnswer       = cause("O8", "an answer makes no sense for its operation", "each operation has a few possible answers")
)

// errorCauses are the causes of a difference in whether an operation is refused with that error.
var errorCauses = map[string]causes{
	lease.UnknownOperation.Error(): unknownKind, lease.InvalidArguments.Error(): badForm, lease.InvalidTTL.Error(): badTTL,
}

// consequences are the causes that a difference only seems to have if somebody else got the lock before than
// the answers have shown so far.
var consequences = tooShort | overtaken | wrongPlace | requestLost | tokenSkipped | releaseIgnored | wrongAge | busy

var clientBusy = lease.ClientBusy.Error()

// Rule names the rules that the causes are about: "T2", or "T2 or T3".
func (c causes) Rule() string {
	return c.join(" or ", func(i int) string { return texts[i].rule })
}

// Fault says what production did wrong, or may have done.
func (c causes) Fault() string {
	return c.join(", or ", func(i int) string { return texts[i].fault })
}

// Law says what is right.
func (c causes) Law() string { return c.join("; ", func(i int) string { return texts[i].law }) }

func (c causes) join(by string, text func(i int) string) string {
	var all []string
	for ; c != 0; c &= c - 1 {
		if one := text(bits.TrailingZeros64(uint64(c))); !slices.Contains(all, one) {
			all = append(all, one)
		}
	}
	return strings.Join(all, by)
}
