package main

import (
	"log/slog"
	"strings"
	"testing"
)

func TestLogHasOnlyJobsAndSessions(t *testing.T) {
	var out strings.Builder
	log := slog.New(jobsOnly{slog.NewTextHandler(&out, nil)}).With("lib", "Proto.Actor")
	log.Warn("dropped", "member", "b")
	log.WithGroup("gossip").Warn("dropped")
	log.Warn("kept", "job", "a")
	log.Warn("kept", "aborts", 10, "session", "a")
	if got := out.String(); strings.Count(got, "kept") != 2 || strings.Contains(got, "dropped") {
		t.Errorf("the log is:\n%s", got)
	}
}
