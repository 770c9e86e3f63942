//go:build unix

package run

import (
	"fmt"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

func TestLimitsOfFlags(t *testing.T) {
	for args, problem := range map[string]string{
		"":                                  "--lock is required",
		"--lock a --lock=":                  "--lock is required",
		"--lock a --wait 0s":                "",
		"--lock a --wait -1ns":              "--wait",
		"--lock a --ttl 999ms":              "--ttl",
		"--lock a --ttl 1s":                 "",
		"--lock a --ttl 24h":                "",
		"--lock a --ttl 24h1ms":             "--ttl",
		"--lock a --min-hold -1ns":          "--min-hold",
		"--lock a --min-hold 24h":           "",
		"--lock a --min-hold 24h1ms":        "--min-hold",
		"--lock a --min-hold 1s --shared":   "--min-hold",
		"--lock a --min-hold 1s --limit 1":  "--min-hold",
		"--lock a --min-hold 0s --shared":   "",
		"--lock a --limit 0":                "--limit",
		"--lock a --max-queue 0":            "--max-queue",
		"--lock a --meta team":              "--meta",
		"--lock a --meta =etl":              "--meta",
		"--lock a --meta team=":             "",
		"--lock a --meta acquired-locks=10": "--meta .* reserved",
	} {
		t.Run(args, func(t *testing.T) {
			_, err := parseFlags(strings.Fields(args)...)
			if problem == "" {
				check(t, err)
				return
			}
			wantExit(t, err, cli.ExitUsage, "^"+problem)
		})
	}
}

func TestFlagsAreNormalized(t *testing.T) {
	f, err := parseFlags("--lock=b", "--lock=a,c", "--lock=b", "--reason", " backup\n", "--meta=q=x=y")
	check(t, err)
	wantEqual(t, "locks", fmt.Sprint(f.locks), "[a,c b]")
	wantEqual(t, "metadata", fmt.Sprint(f.metadata), "map[q:x=y reason:backup]")

	t.Setenv("CI", "true")
	f, err = parseFlags("--lock=a", "--reason", " ", "--verbose=false")
	check(t, err)
	wantEqual(t, "metadata", len(f.metadata), 0)
	wantEqual(t, "verbose", f.verbose, false)
}
