package plan

import (
	"errors"
	"testing"
)

// The remaining task is the same in both releases, so only the missing tasks tell the offers apart.
func TestAcceptedOfferDoesNotCoverAnotherMissingTask(t *testing.T) {
	const records = "x y"
	stored := link(t, "a x y").Encode(nil)
	_, _, err := admit(t, stored, "a y", records, History{})
	offered, _ := errors.AsType[OfferError](err)
	accepted := History{Accepted: offered.Offer}

	_, _, err = admit(t, stored, "a y", records, accepted)
	wantError(t, "the same missing task", err, "")
	_, _, err = admit(t, stored, "a x", records, accepted)
	wantError(t, "another missing task", err, `"y"; after a removal or a rollback, Resume goes on`)
	_, _, err = admit(t, stored, "a", records, accepted)
	wantError(t, "a further missing task", err, `"x" and 1 more`)
}
