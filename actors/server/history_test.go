package server

import (
	"crypto/rand"
	"encoding/hex"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/leasekeeper/lkactor/actors/durable"
)

func TestStalledViewerDoesNotBlockTheHistoryForOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		journal, err := durable.Open(t.TempDir(), durable.Options{Member: "a", History: true})
		check(t, err)
		t.Cleanup(func() { _ = journal.Close() })
		l := newPipeListener()
		h := startOn(t, l, Config{Authenticate: byRole, Journal: journal})
		// Random names compress badly, so the file takes more than one message.
		for range 200 {
			name := make([]byte, 500)
			rand.Read(name)
			h.as("user").open(hex.EncodeToString(name))
		}
		synctest.Wait()

		const read = `{"member": "a", "firstCommand": 1}`
		call := rawCall("viewer stalled", "ReadHistory", len(read), read)
		var stalled []net.Conn
		for range 4 {
			stalled = append(stalled, l.send(strings.Replace(call, "LockService", "AdminService", 1)))
		}
		time.Sleep(time.Second)
		h.as("viewer").call("AdminService/ListHistory", `{}`).ok("files.0.member=a")
		h.as("viewer").call("AdminService/ReadHistory", read).ok()
		h.as("viewer stalled").call("AdminService/ListHistory", `{}`).exceeds("history_calls")
		h.as("viewer stalled").call("AdminService/ReadHistory", read).exceeds("history_calls")

		stalled[0].Close()
		synctest.Wait()
		h.as("viewer stalled").call("AdminService/ReadHistory", read).ok()
	})
}
