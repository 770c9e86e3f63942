package replay

import (
	"encoding/json/jsontext"
	"fmt"
	"io"
	"sync"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/incident/trace"
	"github.com/leasekeeper/lkactor/sequencer/oplog"
	"github.com/leasekeeper/lkactor/sequencer/plain"
)

// operationWidth is the width of the column of operations on a terminal.
const operationWidth = 56

// A pairWriter prints each operation next to its result. read and Write may run concurrently.
type pairWriter struct {
	decoder *oplog.Decoder
	out     io.Writer
	// oneByOne keeps the decoder from waiting for a full batch of an array that arrives slowly.
	oneByOne bool

	mu      sync.Mutex
	pending []entry // those that were read, and have no result yet
}

// An entry is the text of an operation, with the reason to print if it fails.
type entry struct{ text, reason string }

func (p *pairWriter) read(ops []plain.Operation) (int, error) {
	if p.oneByOne {
		ops = ops[:1]
	}
	texts := make([]string, len(ops))
	n, err := p.decoder.ReadTexts(ops, texts)
	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range n {
		p.pending = append(p.pending, entry{texts[i], trace.InvalidReason(&ops[i])})
	}
	return n, err
}

func (p *pairWriter) Write(results []plain.Result) error {
	p.mu.Lock()
	entries := p.pending[:len(results)]
	p.pending = p.pending[len(results):]
	p.mu.Unlock()

	var lines []byte
	for i, e := range entries {
		operation, result := jsontext.Value(e.text), jsontext.Value(oplog.AppendResult(nil, &results[i]))
		// Compact cannot fail, because both values are valid JSON.
		_ = operation.Compact()
		_ = result.Compact()
		lines = fmt.Appendf(lines, "%-*s -> %s", operationWidth, []byte(operation), []byte(result))
		if results[i].Outcome == plain.Failed && e.reason != "" {
			lines = append(lines, "  "+e.reason...)
		}
		lines = append(lines, '\n')
	}
	_, err := p.out.Write(lines)
	return err
}

func (*pairWriter) Abort() error { return nil }
func (*pairWriter) Close() error { return nil }
