package history_test

import (
	"fmt"
	"io"
	"log"
	"strings"

	"github.com/leasekeeper/lkactor/sequencer/history"
)

// Applying a file's commands to its snapshot reproduces the events.
func Example() {
	const file = `{"lkactor":3}
{"engine":{"clusterVersion":1}}
{"time":"1","newSessionId":"s1","request":{"openSession":{"name":"etl-a"}}}
{"time":"2","request":{"acquire":{"sessionId":"s1","seq":"1","lock":"exports/daily"}}}
`
	reader, machine, err := history.NewReader(strings.NewReader(file), "history.ndjson")
	if err != nil {
		log.Fatal(err)
	}
	for {
		cmd, err := reader.Next()
		if err == io.EOF {
			return
		}
		if err != nil {
			log.Fatal(err)
		}
		_, events := machine.ApplyWithEvents(cmd)
		for _, e := range events {
			fmt.Println(e.Type, e.Session.Name)
		}
	}
	// Output:
	// EVENT_TYPE_SESSION_OPENED etl-a
	// EVENT_TYPE_GRANTED etl-a
}
