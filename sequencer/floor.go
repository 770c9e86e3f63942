package sequencer

import (
	"time"

	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
)

// This file interprets the token floor setting. A store remembers the highest token that it has
// seen, so a service that replaces one whose state was lost must not start again from 1.

// checkTokenFloor returns an error unless [Config.TokenFloor] is valid.
func (c *Config) checkTokenFloor() error {
	setting := c.TokenFloor
	if setting == machine.AutoTokenFloor {
		if c.Journal != nil {
			return nil // existing state needs no clock, and chooseTokenFloor checks it for new state
		}
		_, err := machine.ClockTokenFloor(time.Now())
		return err
	}
	// Returning the result directly would turn a nil *pb.Error into an error that is not nil.
	if err := machine.CheckTokenFloor(setting); err != nil {
		return err
	}
	return nil
}

// chooseTokenFloor returns the floor that a new leader must establish before it logs a request
// (E4). It logs what that means for the next tokens.
func (c *Config) chooseTokenFloor(stats machine.Stats) (lease.Token, error) {
	// Until a session has been opened, no token has been issued. The setting auto applies only
	// then, or every new leader would make the tokens jump to its own clock.
	isNew := stats.SessionsOpened == 0
	floor := c.TokenFloor
	if floor == machine.AutoTokenFloor {
		if !isNew {
			return 0, nil
		}
		var err error
		floor, err = machine.ClockTokenFloor(time.Now())
		if err != nil {
			return 0, err
		}
		c.Logger.Info("taking the token floor from the clock", "token_floor", floor,
			"date", time.UnixMicro(int64(floor)).UTC().Format(time.RFC3339))
	}

	if stats.Applied == 0 {
		firstToken := max(floor, stats.TokenFloor) + 1
		c.Logger.Warn("starting with new state; if this replaces a service that lost its state, "+
			"the first token must be higher than all of that service's", "first_token", firstToken)
	} else if floor > stats.ConfiguredFloor {
		c.Logger.Info("raising the token floor", "token_floor", floor)
	}
	return floor, nil
}
