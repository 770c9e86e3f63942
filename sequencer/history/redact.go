package history

import (
	"bytes"
	"encoding/json"
	"io"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/leasekeeper/lkactor/sequencer/access"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

const (
	// corruptLine replaces a line that cannot be decoded, so that a [Reader] fails at the same place.
	// Neither that line nor the decoder's error may be passed on, because they may contain a value.
	corruptLine = "corrupt"
	// decodeCost is about how many bytes can be copied in the time that it takes to decode a line.
	decodeCost = 1 << 10
)

// Redact copies a history file, which may be compressed, and replaces each stored value in its
// snapshot and its commands with a placeholder. No rule depends on a value, so the copy replays
// with the same responses and events. It omits an incomplete last line, and ends at a corrupt one.
//
// Redact calls pace for each line, with its cost in bytes. It fails only if pace or w fails.
func Redact(w io.Writer, in io.Reader, pace func(cost int) error) error {
	r, err := readStart(in, "")
	if err != nil {
		return writeCorrupt(w)
	}
	if err := json.NewEncoder(w).Encode(r.header); err != nil {
		return err
	}

	records := uint64(1) // the remaining lines of the snapshot; the first says how many follow
	for {
		line, err := r.nextLine()
		isBeingWritten := r.incomplete && r.scanner.Err() == nil
		if err == io.EOF || isBeingWritten {
			return nil
		}
		if err != nil {
			return writeCorrupt(w)
		}
		if records == 0 && hasNoValue(line) {
			if err := pace(len(line)); err != nil {
				return err
			}
			if _, err := w.Write(append(line, '\n')); err != nil { // it overwrites the line's own end
				return err
			}
			continue
		}

		if err := pace(len(line) + decodeCost); err != nil {
			return err
		}
		var m proto.Message = new(pb.Command)
		if records > 0 {
			records--
			m = new(pb.SnapshotRecord)
		}
		if err := protojson.Unmarshal(line, m); err != nil {
			return writeCorrupt(w)
		}
		if record, ok := m.(*pb.SnapshotRecord); ok {
			records += record.GetEngine().GetSessionCount() + record.GetEngine().GetLockCount()
		}
		redactValues(m)
		if err := WriteLine(w, m); err != nil {
			return err
		}
	}
}

// hasNoValue reports whether a line is certainly a command without a stored value. It saves
// decoding the keepalives that make up most of a history. An escape could disguise a field's name.
func hasNoValue(line []byte) bool {
	for _, suspect := range []string{`"write"`, `"value`, `\u`} {
		if bytes.Contains(line, []byte(suspect)) {
			return false
		}
	}
	return line[0] == '{' && json.Valid(line)
}

func redactValues(m proto.Message) {
	switch m := m.(type) {
	case *pb.Command:
		if write := m.GetRequest().GetWrite(); write.GetValue() != "" {
			write.Value = access.Redacted
		}
	case *pb.SnapshotRecord:
		values := m.GetLock().GetValues()
		for key := range values {
			values[key] = access.Redacted
		}
	}
}

func writeCorrupt(w io.Writer) error {
	_, err := io.WriteString(w, corruptLine+"\n")
	return err
}
