package node

import (
	"context"
	"fmt"
	"log/slog"
)

// A raftLogger implements raft.Logger. Raft's messages name members only by ID, and the journal
// logs what operators need, so all but errors go to the debug level.
type raftLogger struct{ out *slog.Logger }

func (l raftLogger) logf(level slog.Level, format string, v ...any) {
	if l.out.Enabled(context.Background(), level) {
		l.out.Log(context.Background(), level, "raft", "detail", fmt.Sprintf(format, v...))
	}
}

// Raft's own debug messages describe single entries, and are dropped.
func (raftLogger) Debug(...any)          {}
func (raftLogger) Debugf(string, ...any) {}

func (l raftLogger) Info(v ...any)                    { l.Infof("%s", fmt.Sprint(v...)) }
func (l raftLogger) Infof(format string, v ...any)    { l.logf(slog.LevelDebug, format, v...) }
func (l raftLogger) Warning(v ...any)                 { l.Info(v...) }
func (l raftLogger) Warningf(format string, v ...any) { l.Infof(format, v...) }
func (l raftLogger) Error(v ...any)                   { l.Errorf("%s", fmt.Sprint(v...)) }
func (l raftLogger) Errorf(format string, v ...any)   { l.logf(slog.LevelError, format, v...) }

// The loop turns a panic into a failure of the node.
func (raftLogger) Fatal(v ...any)                 { panic(fmt.Sprint(v...)) }
func (raftLogger) Fatalf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }
func (raftLogger) Panic(v ...any)                 { panic(fmt.Sprint(v...)) }
func (raftLogger) Panicf(format string, v ...any) { panic(fmt.Sprintf(format, v...)) }
