//go:build unix

package run

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
)

func TestLimitsOfFlags(t *testing.T) {
	for args, problem := range map[string]string{
		"":                                       "--lock, --shared-lock or --semaphore is required",
		"--lock a --lock=":                       "--lock '': .* empty",
		"--lock a --shared-lock=":                "--shared-lock '': .* empty",
		"--semaphore =2":                         "--semaphore ''=2: .* empty",
		"--lock a --wait 0s":                     "",
		"--lock a --wait -1ns":                   "--wait",
		"--lock a --ttl 999ms":                   "--ttl",
		"--lock a --ttl 1s":                      "",
		"--lock a --ttl 24h":                     "",
		"--lock a --ttl 24h1ms":                  "--ttl",
		"--lock a --min-hold -1ns":               "--min-hold",
		"--lock a --min-hold 24h":                "",
		"--lock a --min-hold 24h1ms":             "--min-hold",
		"--shared-lock a --min-hold 1s":          "--min-hold",
		"--semaphore a=1 --min-hold 1s":          "--min-hold",
		"--shared-lock a --min-hold 0s":          "",
		"--semaphore a=1 --lock b --min-hold 1s": "",
		"--semaphore a=4294967295":               "",
		"--semaphore a=2,b=3":                    "--semaphore .* repeat the flag: --semaphore a=2 --semaphore b=3",
		"--semaphore year=2026,month=3=8":        "",
		"--lock a --max-queue 0":                 "--max-queue",
		"--lock a --meta team":                   "--meta",
		"--lock a --meta =etl":                   "--meta",
		"--lock a --meta team=":                  "",
		"--lock a --meta acquired-locks=10":      "--meta .* reserved",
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

func TestInvalidSemaphores(t *testing.T) {
	for _, value := range []string{"", "a", "4", "a=", "a=0", "a=-1", "a=x", "a=1.5", "a=0x2", "a=2=", "a=4294967296"} {
		_, err := parseFlags("--semaphore", value)
		wantExit(t, err, cli.ExitUsage, `^--semaphore "`+value+`" must have the form NAME=N`)
	}
}

func TestEachLockHasItsOwnMode(t *testing.T) {
	f, err := parseFlags(strings.Fields("--semaphore day=7=2 --lock z=1 --shared-lock a --semaphore day=7=02")...)
	check(t, err)
	want := lockRequests{{name: "a", shared: true}, {name: "day=7", shared: true, limit: 2}, {name: "z=1"}}
	if !slices.Equal(f.locks, want) {
		t.Errorf("locks = %v, want %v", f.locks, want)
	}
}

func TestLockNamedTwiceInDifferentWays(t *testing.T) {
	for args, ways := range map[string]string{
		"--shared-lock b --lock a --lock b":               "--lock b and as --shared-lock b",
		"--lock b --semaphore b=1":                        "--lock b and as --semaphore b=1",
		"--shared-lock b --semaphore b=2":                 "--shared-lock b and as --semaphore b=2",
		"--semaphore b=2 --semaphore b=3 --semaphore b=2": "--semaphore b=2 and as --semaphore b=3",
	} {
		_, err := parseFlags(strings.Fields(args)...)
		wantExit(t, err, cli.ExitUsage, `^"b" is named twice, as `+ways+";")
	}
}

func TestFlagsAreNormalized(t *testing.T) {
	f, err := parseFlags("--lock=b", "--lock=a,c", "--lock=b", "--reason", " backup\n", "--meta=q=x=y")
	check(t, err)
	wantEqual(t, "locks", fmt.Sprint(f.locks), "[--lock a,c --lock b]")
	wantEqual(t, "metadata", fmt.Sprint(f.metadata), "map[q:x=y reason:backup]")

	t.Setenv("CI", "true")
	f, err = parseFlags("--lock=a", "--reason", " ", "--verbose=false")
	check(t, err)
	wantEqual(t, "metadata", len(f.metadata), 0)
	wantEqual(t, "verbose", f.verbose, false)
}
