package cli

import (
	"fmt"
	"strconv"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/lockactor/lease"
	"github.com/leasekeeper/lkactor/sequencer/machine"
)

// A TokenFloor is the value of --token-floor. It is a number, or "auto" for the Unix time in
// microseconds.
type TokenFloor lease.Token

// Type implements [pflag.Value].
func (*TokenFloor) Type() string { return "floor" }

func (f *TokenFloor) String() string {
	if lease.Token(*f) == actors.AutoTokenFloor {
		return "auto"
	}
	return strconv.FormatInt(int64(*f), 10)
}

// Set implements [pflag.Value].
func (f *TokenFloor) Set(text string) error {
	if text == "auto" {
		*f = TokenFloor(actors.AutoTokenFloor)
		return nil
	}
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || machine.CheckTokenFloor(lease.Token(n)) != nil {
		return fmt.Errorf("want auto, or a number between 0 and %d", int64(lease.MaxTokenFloor))
	}
	*f = TokenFloor(n)
	return nil
}
