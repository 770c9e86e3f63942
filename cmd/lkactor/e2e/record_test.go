package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/leasekeeper/lkactor/sequencer/history/historytest"
	"github.com/leasekeeper/lkactor/sequencer/pb"
)

// record writes the history of some commands to dir. Each line of text is one of these:
//
//	{…}       a pb.Command in protobuf JSON; the first one is a tick with the wall-clock time
//	N*{…}     the same command N times
//	end       finish the current file
//	compress  finish the current file, and compress it
//	stop      record nothing until the line "start", which leaves a gap
func record(dir, text string) error {
	engine := historytest.NewEngine()
	member := engine.NewMember(dir)
	for line := range strings.Lines(text) {
		switch line = strings.TrimSpace(line); line {
		case "end", "compress":
			member.Compress = line == "compress"
			member.EndFile()
		case "stop":
			_ = member.Stop() // the last call returns the error too
		case "start":
			member.Start()
		default:
			if err := applyLine(engine, line); err != nil {
				return fmt.Errorf("%s: %w", line, err)
			}
		}
	}
	return member.Stop()
}

func applyLine(engine *historytest.Engine, line string) error {
	count := 1
	prefix, rest, _ := strings.Cut(line, "*")
	if n, err := strconv.Atoi(prefix); err == nil {
		count = n
		line = rest
	}
	cmd := new(pb.Command)
	if err := protojson.Unmarshal([]byte(line), cmd); err != nil {
		return err
	}
	for range count {
		engine.Apply(cmd)
	}
	return nil
}

// cmdRecord records each file NAME.commands in the directory NAME; see record. If that yields only
// one file, it is also copied to NAME.ndjson.
func cmdRecord(ts *testscript.TestScript, neg bool, args []string) {
	checkUsage(ts, !neg && len(args) > 0, "record NAME...")
	for _, name := range args {
		dir := ts.MkAbs(name)
		ts.Check(record(dir, ts.ReadFile(name+".commands")))
		files, err := os.ReadDir(dir)
		ts.Check(err)
		if len(files) == 1 {
			content := ts.ReadFile(filepath.Join(dir, files[0].Name()))
			ts.Check(os.WriteFile(dir+".ndjson", []byte(content), 0o600))
		}
	}
}
