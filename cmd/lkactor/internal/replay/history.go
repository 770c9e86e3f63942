package replay

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/asynkron/protoactor-go/actor"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/leasekeeper/lkactor/cmd/lkactor/internal/cli"
	"github.com/leasekeeper/lkactor/sequencer"
	"github.com/leasekeeper/lkactor/sequencer/history"
	"github.com/leasekeeper/lkactor/sequencer/pb"
	"github.com/leasekeeper/lkactor/sequencer/query"
)

// forEachCommand calls f for each command in a history file. An incomplete last line causes only a
// warning, because the server may still be writing it.
func forEachCommand(ctx context.Context, r *history.Reader, stderr io.Writer, f func(*pb.Command) error) error {
	for done := int64(0); ; done++ {
		cmd, err := r.Next()
		switch {
		case ctx.Err() != nil:
			return &cli.Interruption{What: "commands applied", Done: done}
		case err == io.EOF:
			return nil
		case errors.Is(err, history.ErrTruncated):
			cli.PrintLine(stderr, fmt.Sprintf("lkactor: %v and was ignored", err))
			return nil
		case err != nil:
			return cli.HistoryError{Err: err}
		}
		if err := f(cmd); err != nil {
			return err
		}
	}
}

// replayHistory writes one JSON object for each command in a history file. If paired is set, it
// writes each request next to its response instead. It runs on actors in system, or inline if
// system is nil.
func replayHistory(cmd *cobra.Command, in *cli.Input, system *actor.ActorSystem, paired bool) error {
	r, m, err := history.NewReader(in, in.Name)
	if err != nil {
		return cli.HistoryError{Err: err}
	}

	apply := func(c *pb.Command) (*pb.Response, []*pb.Event, error) {
		resp, events := query.Replay(m, c)
		return resp, events, nil
	}
	if system != nil {
		handle, err := sequencer.Spawn(system, sequencer.Config{Replay: m})
		if err != nil {
			return err
		}
		defer handle.Stop()
		apply = handle.ReplayCommand
	}

	out := bufio.NewWriter(cli.JSONOutput(cmd.OutOrStdout()))
	err = forEachCommand(cmd.Context(), r, cmd.ErrOrStderr(), func(c *pb.Command) error {
		resp, events, err := apply(c)
		if err != nil {
			return err
		}
		if paired {
			return writeExchange(out, c.GetRequest(), resp)
		}
		return writeOutcome(out, r.Line(), resp, events)
	})
	flushErr := out.Flush()
	return errors.Join(err, flushErr)
}

// writeExchange writes a request next to its response. A tick has no request and writes nothing.
func writeExchange(w io.Writer, req *pb.Request, resp *pb.Response) error {
	if req == nil {
		return nil
	}
	request, err := protojson.Marshal(req)
	if err != nil {
		return err
	}
	response, err := protojson.Marshal(resp)
	if err != nil {
		return err
	}
	return writePair(w, request, response, "")
}

// writeOutcome writes the response and events of the command on the given line.
func writeOutcome(w io.Writer, line int, resp *pb.Response, events []*pb.Event) (err error) {
	outcome := struct {
		Line     int               `json:"line"`
		Response json.RawMessage   `json:"response,omitempty"`
		Events   []json.RawMessage `json:"events,omitempty"`
	}{Line: line, Events: make([]json.RawMessage, len(events))}
	if resp != nil {
		outcome.Response, err = protojson.Marshal(resp)
		if err != nil {
			return err
		}
	}
	for i, e := range events {
		outcome.Events[i], err = protojson.Marshal(e)
		if err != nil {
			return err
		}
	}
	return json.NewEncoder(w).Encode(outcome)
}
