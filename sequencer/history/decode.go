package history

import (
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// DecodeLine returns the event on a line, or nil if the line is corrupt. It ignores the fields of
// later releases, and their events have no type. There is no error, because it would quote text
// that the user may not be allowed to see.
func DecodeLine(line []byte) *pb.Event {
	if e := decodeUsual(line); e != nil {
		return e
	}
	return decodeAny(line)
}

func decodeAny(line []byte) *pb.Event {
	e := new(pb.Event)
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true}).Unmarshal(line, e); err != nil {
		return nil
	}
	return e
}

// decodeUsual is several times faster than decodeAny, but knows only the fields of an uneventful
// job, in the layout of AppendLine and without escape sequences. It returns nil for other lines.
func decodeUsual(line []byte) *pb.Event {
	c := &cutter{rest: string(line)}
	if !utf8.Valid(line) || !c.skip(`{"command":`) {
		return nil
	}
	e := &pb.Event{Command: uint64(c.number(c.text(), 63))}
	e.Revision = uint64(c.int64(`,"revision":`))
	e.Type = pb.EventType(c.enum(`,"type":`, pb.EventType_value))
	e.Cause = pb.Cause(c.enum(`,"cause":`, pb.Cause_value))
	e.Time = c.time(`,"time":`)
	e.Since = c.time(`,"since":`)
	e.Repeated = c.skip(`,"repeated":true`)
	e.Lock = c.name(`,"lock":`)
	if c.skip(`,"session":{"id":`) {
		e.Session = c.session()
	}
	e.Mode = pb.Mode(c.enum(`,"mode":`, pb.Mode_value))
	e.Token = c.int64(`,"token":`)
	e.Limit = c.uint32(`,"limit":`)
	e.Position = c.uint32(`,"position":`)
	e.SetSize = c.uint32(`,"setSize":`)
	e.Partial = c.skip(`,"partial":true`)
	if strings.HasPrefix(c.rest, `,"slot":`) {
		e.Slot = new(c.uint32(`,"slot":`))
	}
	e.Until = c.time(`,"until":`)
	e.User = c.name(`,"user":`)
	if c.skip(`,"outcome":{"kind":"OUTCOME_KIND_SUCCEEDED"}`) {
		e.Outcome = &pb.Outcome{Kind: pb.OutcomeKind_OUTCOME_KIND_SUCCEEDED}
	}
	if c.skip(`,"locks":[`) {
		for more := true; more; more = c.skip(",") {
			e.Locks = append(e.Locks, strings.Clone(c.text()))
		}
		c.need("]")
	}
	if c.failed || c.rest != "}" {
		return nil
	}
	return e
}

// A cutter takes values from the start of JSON text. The methods with a key return a zero value if
// the text does not begin with that key. A string that is kept is cloned, or it would keep the line.
type cutter struct {
	rest   string
	failed bool
}

func (c *cutter) skip(prefix string) (found bool) {
	c.rest, found = strings.CutPrefix(c.rest, prefix)
	return found
}

func (c *cutter) need(prefix string) { c.check(c.skip(prefix)) }

func (c *cutter) check(ok bool) { c.failed = c.failed || !ok }

func (c *cutter) session() *pb.SessionInfo {
	s := &pb.SessionInfo{Id: strings.Clone(c.text())}
	s.Name = c.name(`,"name":`)
	s.User = c.name(`,"user":`)
	s.Age = c.int64(`,"age":`)
	if c.skip(`,"metadata":{`) {
		s.Metadata = make(map[string]string)
		for more := true; more; more = c.skip(",") {
			key := strings.Clone(c.text())
			_, isDuplicate := s.Metadata[key]
			c.check(!isDuplicate && c.skip(":"))
			s.Metadata[key] = strings.Clone(c.text())
		}
		c.need("}")
	}
	c.need("}")
	return s
}

func (c *cutter) text() string {
	c.need(`"`)
	end := 0
	for end < len(c.rest) && c.rest[end] >= ' ' && c.rest[end] != '"' && c.rest[end] != '\\' {
		end++
	}
	text := c.rest[:end]
	c.rest = c.rest[end:]
	c.need(`"`)
	return text
}

func (c *cutter) name(key string) string {
	if !c.skip(key) {
		return ""
	}
	return strings.Clone(c.text())
}

func (c *cutter) enum(key string, values map[string]int32) int32 {
	if !c.skip(key) {
		return 0
	}
	value, isKnown := values[c.text()]
	c.check(isKnown)
	return value
}

func (c *cutter) number(digits string, bits int) int64 {
	n, err := strconv.ParseUint(digits, 10, bits)
	c.check(err == nil && (digits[0] != '0' || digits == "0"))
	return int64(n)
}

func (c *cutter) int64(key string) int64 {
	if !c.skip(key) {
		return 0
	}
	return c.number(c.text(), 63)
}

func (c *cutter) uint32(key string) uint32 {
	if !c.skip(key) {
		return 0
	}
	digits := c.rest[:max(0, strings.IndexAny(c.rest, ",}"))]
	c.rest = c.rest[len(digits):]
	return uint32(c.number(digits, 32))
}

func (c *cutter) time(key string) *timestamppb.Timestamp {
	if !c.skip(key) {
		return nil
	}
	text := c.text()
	t, err := time.Parse(time.RFC3339, text)
	c.check(err == nil && len(text) == len(timeLayout) && t.Year() > 1)
	return timestamppb.New(t)
}
