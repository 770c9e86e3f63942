package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strings"
	"time"

	"github.com/leasekeeper/lkactor/actors/graph"
)

const usage = `Usage: graph [FLAGS] [COMMAND]

Without a command, graph runs the service. Write days as YYYY-MM-DD.

  check             fail if a day has failed, or if yesterday is not done
  cancel DAY...     stop these days, and let later days pass them
  resume DAY...     continue failed or canceled days now
  redo DAY [TASK]   repeat a day, or only TASK and the tasks after it
  withdraw DAY...   take back a redo that has not begun
  prune DATE        delete the records of the runs that ended before DATE;
                    their output stays, but they can never be redone
`

// operate executes an operator's command. It needs only the database, and not the service.
func operate(ctx context.Context, runs *graph.Runs, command string, args []string) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	switch {
	case command == "check" && len(args) == 0:
		return checkDays(ctx, runs)
	case command == "cancel" && len(args) > 0:
		return change(ctx, runs, args, runs.Cancel)
	case command == "resume" && len(args) > 0:
		return change(ctx, runs, args, runs.Resume)
	case command == "withdraw" && len(args) > 0:
		return change(ctx, runs, args, runs.Withdraw)
	case command == "redo" && (len(args) == 1 || len(args) == 2):
		task := strings.Join(args[1:], "")
		redo := func(ctx context.Context, days ...string) error { return runs.Redo(ctx, days[0], task) }
		return change(ctx, runs, args[:1], redo)
	case command == "prune" && len(args) == 1:
		return prune(ctx, runs, args[0])
	}
	return fmt.Errorf("invalid command %q\n%s", strings.Join(append([]string{command}, args...), " "), usage)
}

// change applies a method of runs to days. It logs their states afterwards, because a call can
// succeed without an effect, as when it cancels a day that is done.
func change(ctx context.Context, runs *graph.Runs, days []string, apply func(context.Context, ...string) error) error {
	for _, day := range days {
		if _, err := parseDay(day); err != nil {
			return err
		}
	}
	if err := apply(ctx, days...); errors.Is(err, graph.ErrUnknownRun) {
		return fmt.Errorf("%w; the service submits the days from %s until yesterday", err, firstDay.Format(time.DateOnly))
	} else if err != nil {
		return err
	}
	for _, day := range days {
		info, err := runs.Status(ctx, day)
		if err != nil {
			return fmt.Errorf("the change is stored, but its result is unknown: %w", err)
		}
		log.Print(describe(info))
	}
	return nil
}

func prune(ctx context.Context, runs *graph.Runs, date string) error {
	endedBefore, err := parseDay(date)
	if err != nil {
		return err
	}
	if endedBefore.After(time.Now()) { // a mistyped year would prune every run
		return fmt.Errorf("%s is in the future; give today's date or an earlier date", date)
	}
	if err := runs.Prune(ctx, endedBefore); err != nil {
		return fmt.Errorf("%w; repeat the command to prune the remaining runs", err)
	}
	log.Print("pruned the finished runs that ended before ", date)
	return nil
}

// checkDays fails if a day has failed, or if yesterday is not done. It accepts an earlier day that
// is canceled, because an operator has decided that.
func checkDays(ctx context.Context, runs *graph.Runs) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	summary, err := runs.Summary(ctx)
	if err != nil {
		return err
	}
	oldest := summary.Oldest
	if oldest != nil && oldest.HoldsUp {
		return fmt.Errorf("%s; it blocks the later days, so fix the cause and resume it, or cancel it", describe(*oldest))
	}

	// This also finds a failed day that is being retried.
	failed, err := runs.List(ctx, graph.Query{State: graph.RunFailed, OmitTasks: true})
	if err != nil {
		return err
	}
	var errs []error
	for _, info := range failed {
		errs = append(errs, fmt.Errorf("%s; the service's log has the error of its last failure", describe(info)))
	}

	// A day that has lost records, as in a restore, is still stored as done. Finding it takes a read
	// of its records, so only the latest days are checked.
	done, err := runs.List(ctx, graph.Query{State: graph.RunDone, Limit: 31})
	errs = append(errs, err)
	yesterday := time.Now().In(zone).AddDate(0, 0, -1).Format(time.DateOnly)
	for _, info := range done {
		if info.LostRecords && info.ID != yesterday { // yesterday is reported below
			errs = append(errs, errors.New(describe(info)))
		}
	}

	info, err := runs.Status(ctx, yesterday)
	switch {
	case errors.Is(err, graph.ErrUnknownRun):
		err = fmt.Errorf("%s was not submitted; check that the service is running", yesterday)
	case err == nil && info.State == graph.RunWanted && oldest != nil && oldest.ID != yesterday:
		err = fmt.Errorf("%s is queued behind %s; %s", yesterday, oldest.ID, describe(*oldest))
	case err == nil && info.State != graph.RunDone:
		err = errors.New(describe(info))
	}
	return errors.Join(append(errs, err)...)
}

func parseDay(text string) (time.Time, error) {
	day, err := time.ParseInLocation(time.DateOnly, text, zone)
	if err != nil {
		return day, fmt.Errorf("invalid date %q; write it as YYYY-MM-DD, such as 2027-01-05", text)
	}
	return day, nil
}

// describe returns a run's state in the words of the page.
func describe(info graph.RunInfo) string {
	text := info.ID + " is " + string(info.State)
	switch info.State {
	case graph.RunWanted:
		text = info.ID + " is queued"
	case graph.RunBegun:
		text = info.ID + " is running"
	case graph.RunFailed:
		text = info.ID + " has failed"
	}
	if info.Reason != "" {
		text += " (" + info.Reason + ")"
	}
	switch {
	case info.Silent && info.DueAt.IsZero():
		since := info.HeardAt.In(zone).Format("2006-01-02 15:04:05 MST")
		return info.ID + " has had no heartbeat since " + since + "; check that the service is alive"
	case info.Silent:
		return text + " and is overdue; check that the service is alive"
	}
	return text
}
