package cli

import (
	"errors"
	"math/big"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// UseDecimalFlags makes the integer flags of cmd and its subcommands decimal. By default, pflag
// follows Go's syntax, in which 010 is 8.
func UseDecimalFlags(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if strings.HasPrefix(strings.TrimPrefix(f.Value.Type(), "u"), "int") {
			f.Value = decimal{f.Value}
		}
	})
	for _, sub := range cmd.Commands() {
		UseDecimalFlags(sub)
	}
}

// A decimal wraps the value of an integer flag, which still checks the range.
type decimal struct{ pflag.Value }

// Set implements [pflag.Value].
func (d decimal) Set(text string) error {
	n, ok := new(big.Int).SetString(text, 10)
	if !ok {
		return errors.New("want a decimal integer")
	}
	return d.Value.Set(n.String())
}
