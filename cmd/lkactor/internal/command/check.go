package command

import (
	"bufio"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	_ "time/tzdata" // --zone works on machines without a time zone database, too

	"github.com/spf13/cobra"

	logcheck "github.com/leasekeeper/lkactor/cmd/lkactor/internal/check"
)

const checkHelp = `Find out what went wrong from the log of any lock service, or of the jobs that use it:

  lkactor check service.log
  kubectl logs -l app=invoice --prefix | lkactor check --preset shedlock -
  lkactor check worker.log --map granted='~Got lock' --map released='~Released lock' \
      --map lock='~lock (\S+)$' --map owner='~(TID-\w+)' --map ttl==10s

Begin without flags. The log may be JSON lines, key=value, CSV or plain text, also in a gzip file.
The first line of the output counts what was understood. If your grants and releases aren't in it, say with
--map NAME=SOURCE where they are.

NAME is what happened:
  granted  renewed  released  lost
  refused  queued   somebody didn't get the lock, or waits for it
  tried             somebody tried to get it, and the log doesn't say whether it worked
  write             the store accepted a write (with its token)
or what is known of it:
  lock  owner  token
  ttl  ttl_ms  expires      how long the lease lasts, or when it ends
  clock                     the machine that wrote the line, if there are several
  time  holder  mode        holder: who has the lock, as a refusal says; mode: shared or exclusive
or any other name, to be used in another SOURCE.

SOURCE is where it stands:
  data.key        a field of JSON or key=value, or a column of CSV by its name or number
  '~lock (\S+)'   a regular expression for the whole line; what is in brackets counts
  'msg~granted'   the same for one field
  host+thread     two together
  =30s            the same in every line

Lines with > show the fault. "Only possible" means that one missing line could explain it.

Exit codes: 0 nothing found, 1 something found, 64 wrong flags, 65 unreadable log, or one without grants.`

// checking is check with its command line read.
type checking struct {
	maps         []string
	preset       string
	layout, zone string
	skew         time.Duration
	fifo, json   bool
}

// newCheck makes lkactor check.
func newCheck() *cobra.Command {
	var c checking
	cmd := &cobra.Command{
		Use:   "check LOG",
		Short: "Find faults in the log of any lock service",
		Long:  checkHelp,
		Args:  takes(1, "one LOG"),
		RunE:  func(cmd *cobra.Command, args []string) error { return c.run(cmd, args[0]) },
	}
	f := cmd.Flags()
	f.StringArrayVar(&c.maps, "map", nil, "where something stands in the log, as `NAME=SOURCE`; once for each")
	f.StringVar(&c.preset, "preset", "", "the mappings for `SERVICE`: "+presetNames())
	f.StringVar(&c.layout, "time", "", "how times are written, if they aren't understood: a `LAYOUT` such as %d.%m.%Y-%Hh%M, or 02.01.2006-15h04")
	f.StringVar(&c.zone, "zone", "", "the time `ZONE` of times that name none, such as Europe/Berlin (default UTC)")
	f.DurationVar(&c.skew, "skew", time.Second, "by how much the clocks of several machines may differ")
	f.BoolVar(&c.fifo, "fifo", false, "the service promises first come, first served: report who was overtaken")
	f.BoolVar(&c.json, "json", false, "one JSON object for each finding")
	return cmd
}

func presetNames() string { return strings.Join(slices.Sorted(maps.Keys(logcheck.Presets)), ", ") }

func (c *checking) run(cmd *cobra.Command, file string) error {
	preset, known := logcheck.Presets[c.preset]
	if c.preset != "" && !known {
		return flagError(cmd, "preset", fmt.Errorf("there is none for %s, but for %s", c.preset, presetNames()))
	}
	mapping, err := logcheck.NewMapping(c.maps, preset)
	if err != nil {
		return flagError(cmd, "map", err)
	}
	var zone *time.Location
	if c.zone != "" {
		if zone, err = time.LoadLocation(c.zone); err != nil {
			return flagError(cmd, "zone", err)
		}
	}
	in, err := openInput(cmd.Context(), file, cmd.InOrStdin())
	if err != nil {
		return &codeError{ExitData, err}
	}
	defer in.close()
	log := logcheck.Report{Reader: logcheck.NewReader(in, mapping, c.layout, zone), Checker: logcheck.Checker{Skew: c.skew, Fifo: c.fifo}}
	err = log.Read(cmd.Context())
	if cmd.Context().Err() != nil {
		return &interruption{"lines read", int64(log.Lines())}
	} else if err != nil {
		return &codeError{ExitData, err}
	}
	out := bufio.NewWriter(cmd.OutOrStdout())
	found, err := log.Write(out, c.json)
	if failed := out.Flush(); failed != nil {
		return &outputError{failed}
	} else if err != nil {
		return &codeError{ExitData, err}
	}
	if found {
		return &codeError{code: ExitFailed}
	}
	return nil
}
