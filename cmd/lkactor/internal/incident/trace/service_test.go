package trace

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// In these logs, command N is logged at hour N, and the file "a2-5" of member a covers hours 2 to
// 5. The member a is called, and has applied 12 commands.
func TestServiceReadsOtherMembersOnlyForGaps(t *testing.T) {
	const b = " b0-3 b3-6 b6-9 b9-12"
	epoch := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	hour := func(n int) time.Time { return epoch.Add(time.Duration(n) * time.Hour) }
	for _, test := range []struct {
		name, files string
		from, to    int
		want        string // the files that are fetched, and the gaps in the period
	}{
		{"no gap", "a0-4 a4-8 a8-12" + b, 0, 12, "a0-4 a4-8 a8-12"},
		{"short period", "a0-4 a4-8 a8-12" + b, 5, 6, "a4-8"},
		{"gap", "a0-4 a8-12" + b, 0, 12, "a0-4 b3-6 b6-9 a8-12"},
		{"gap outside the period", "a0-4 a8-12" + b, 1, 2, "a0-4"},
		{"period within a long gap", "a0-1 a11-12" + b, 7, 8, "a0-1 b6-9"},
		{"new member", "a8-12" + b, 4, 12, "b3-6 b6-9 a8-12"},
		{"period before a new member", "a8-12" + b, 1, 2, "b0-3"},
		{"stopped recording", "a0-7" + b, 0, 12, "a0-7 b6-9 b9-12"},
		{"never recorded", b, 10, 12, "b9-12"},
		{"two members with gaps", "a0-4 a8-12 b3-4 b9-12 c0-12", 0, 12, "a0-4 b3-4 c0-12 a8-12"},
		{"shared gap", "a0-4 a8-12 b0-5 b7-12", 0, 12, "a0-4 b0-5 b7-12 gap5-7 a8-12"},
		{"unreadable file", "a0-4 a4-0 a8-12" + b, 0, 12, "a0-4 a4-0 b3-6 b6-9 a8-12"},
	} {
		t.Run(test.name, func(t *testing.T) {
			list := &pb.ListHistoryResponse{Member: "a", Applied: 12}
			ends := make(map[*pb.HistoryFile]int)
			for name := range strings.FieldsSeq(test.files) {
				var from, to int
				if _, err := fmt.Sscanf(name[1:], "%d-%d", &from, &to); err != nil {
					t.Fatal(err)
				}
				file := &pb.HistoryFile{Member: name[:1], FirstCommand: uint64(from + 1), Start: timestamppb.New(hour(from))}
				file.EngineTime = int64(hour(from).Sub(epoch))
				list.Files = append(list.Files, file)
				ends[file] = to
			}

			var got []string
			log, err := NewService(list, func(f *pb.HistoryFile) (io.ReadCloser, error) {
				got = append(got, fmt.Sprintf("%s%d-%d", f.Member, f.FirstCommand-1, ends[f]))
				if ends[f] == 0 {
					return nil, errors.New("deleted")
				}
				text := fmt.Sprintf(`{"lkactor":3}
{"engine":{"clusterVersion":1,"epoch":"2026-03-01T00:00:00Z","applied":%d,"time":%d}}
`, f.FirstCommand-1, f.EngineTime)
				for n := int(f.FirstCommand); n <= ends[f]; n++ {
					text += fmt.Sprintf(`{"time":%d,"tick":{}}`+"\n", hour(n).Sub(epoch))
				}
				return io.NopCloser(strings.NewReader(text)), nil
			})
			if err != nil {
				t.Fatal(err)
			}
			log.From = hour(test.from)
			log.To = hour(test.to)
			err = log.Run(t.Context(), func(e *Event) error {
				if e.Expires.Wall.After(log.From) && e.At.Wall.Before(log.To) {
					got = append(got, fmt.Sprintf("gap%d-%d", e.At.Wall.Hour(), e.Expires.Wall.Hour()))
				}
				return nil
			})
			if err != nil || strings.Join(got, " ") != test.want || log.Last.Wall.Before(log.To) {
				t.Errorf("got %v up to %s and error %v, want %s", got, log.Last, err, test.want)
			}
		})
	}
}

// The file of member a is corrupt after the first of two commands.
func TestServiceKnowsWhetherItsEndIsLost(t *testing.T) {
	const (
		start = `{"lkactor":3}` + "\n" + `{"engine":{"clusterVersion":1,"epoch":"2026-03-01T00:00:00Z"}}` + "\n"
		tick  = `{"tick":{}}` + "\n"
	)
	for secondOfB, want := range map[string]bool{tick: false, "corrupt\n": true} {
		second := map[string]string{"a": "corrupt\n", "b": secondOfB}
		files := []*pb.HistoryFile{{Member: "a", FirstCommand: 1}, {Member: "b", FirstCommand: 1}}
		list := &pb.ListHistoryResponse{Member: "a", Applied: 2, Files: files}
		log, err := NewService(list, func(f *pb.HistoryFile) (io.ReadCloser, error) {
			return io.NopCloser(strings.NewReader(start + tick + second[f.Member])), nil
		})
		if err != nil {
			t.Fatal(err)
		}
		err = log.Run(t.Context(), func(*Event) error { return nil })
		if err != nil || log.EndIsLost != want {
			t.Errorf("if b has %q, got EndIsLost %v and error %v, want %v", secondOfB, log.EndIsLost, err, want)
		}
	}
}

func TestServiceNamesTheFilesThatItCannotUse(t *testing.T) {
	list := &pb.ListHistoryResponse{Member: "a", Problems: []string{`member "b" cannot read a file`}}
	fetch := func(*pb.HistoryFile) (io.ReadCloser, error) { return nil, io.ErrUnexpectedEOF }
	if _, err := NewService(list, fetch); !strings.Contains(fmt.Sprint(err), list.Problems[0]) {
		t.Errorf("got %v, want the reason why there are no files", err)
	}

	list.Files = []*pb.HistoryFile{{Member: "c", FirstCommand: 1}}
	log, err := NewService(list, fetch)
	if err != nil {
		t.Fatal(err)
	}
	_ = log.Run(t.Context(), func(*Event) error { return nil }) // only the warnings matter
	const want = "c:history-00000000000000000001.ndjson: unexpected EOF"
	if !strings.Contains(fmt.Sprint(log.Warnings), want) {
		t.Errorf("got the warnings %q, want %q", log.Warnings, want)
	}
}
