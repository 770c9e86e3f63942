package trace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/escape"
	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// NewService returns the log that consists of the listed files. It reads those of the member that
// made the list, and the others' only for what that member lacks. fetch returns a file's content.
// If it fails, the file is skipped with a warning.
func NewService(list *pb.ListHistoryResponse, fetch func(*pb.HistoryFile) (io.ReadCloser, error)) (*Log, error) {
	l := &Log{Name: "the service", applied: list.Applied}
	for _, problem := range list.Problems {
		l.Warnings = append(l.Warnings, escape.Message(problem))
	}
	if len(list.Files) == 0 && len(l.Warnings) > 0 {
		return nil, fmt.Errorf("no member can provide a history: %s", strings.Join(l.Warnings, "; "))
	}
	if len(list.Files) == 0 {
		return nil, errors.New("no member has a history; start the servers without --history=false")
	}
	preferred := list.Member
	if !slices.ContainsFunc(list.Files, func(f *pb.HistoryFile) bool { return f.Member == preferred }) {
		preferred = list.Files[0].Member
	}
	for _, listed := range list.Files {
		name := escape.Terminal(listed.Member) + ":" + history.FileName(listed.FirstCommand)
		file := newHistoryFile(name, listed, func() (io.ReadCloser, error) {
			content, err := fetch(listed)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			return content, nil
		})
		if file.member == preferred {
			l.files = append(l.files, file)
		} else {
			l.spares = append(l.spares, file)
		}
	}
	return l, nil
}

// fillGap continues the tracer h, which may be nil, with other members' files until it has applied
// the given number of commands or has left the period of interest. It returns the next tracer.
func (l *Log) fillGap(ctx context.Context, h *historyTracer, until uint64, emit func(*Event)) *historyTracer {
	for ctx.Err() == nil {
		if h != nil && (h.applied() >= until || l.isPast(h.now().Wall)) {
			break
		}
		spare := l.chooseSpare(h, until)
		if spare == nil {
			break
		}
		l.planned++
		h = l.read(ctx, h, spare, emit)
	}
	return h
}

// chooseSpare returns the unread file of another member that best continues h, or nil. A list does
// not say where a file ends, so the result may turn out to add nothing.
func (l *Log) chooseSpare(h *historyTracer, until uint64) *historyFile {
	var skipTo, overlapping, afterGap *historyFile
	for i, f := range l.spares {
		if f.read || f.applied >= until || l.isPast(f.start) {
			continue
		}
		isAhead := h == nil || f.applied > h.applied()
		switch {
		case isAhead && l.isEarly(f.start):
			if skipTo == nil || f.applied > skipTo.applied {
				skipTo = f
			}
		case isAhead:
			if afterGap == nil || f.applied < afterGap.applied {
				afterGap = f
			}
		default:
			hasSuccessor := i+1 < len(l.spares) && l.spares[i+1].member == f.member
			if hasSuccessor && l.spares[i+1].applied <= h.applied() {
				continue
			}
			if overlapping == nil || f.applied > overlapping.applied {
				overlapping = f
			}
		}
	}
	return cmp.Or(skipTo, overlapping, afterGap)
}
