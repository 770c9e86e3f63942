package client_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/server"
)

func readDocument(t *testing.T, name string) string {
	text, err := os.ReadFile(filepath.Join("../../docs", name))
	check(t, err)
	return string(text)
}

func TestProtocolTranscriptMatchesServer(t *testing.T) {
	address, _ := serve(t, startEngine(t), server.Config{})
	pattern := regexp.MustCompile(`(?m)^> (\w+) (.*)\n< (.*(?:\n .*)*)`)
	exchanges := pattern.FindAllStringSubmatch(readDocument(t, "reference/protocol.md"), -1)
	wantEqual(t, "exchanges", len(exchanges), 11)
	var id, reason string
	for _, exchange := range exchanges {
		method := exchange[1]
		body := strings.NewReader(strings.Replace(exchange[2], "ID", id, 1))
		resp, err := http.Post("http://"+address+"/lkactor.v1.LockService/"+method, "application/json", body)
		check(t, err)
		var got, want map[string]any
		err = json.NewDecoder(resp.Body).Decode(&got)
		check(t, resp.Body.Close())
		check(t, err)
		if method == "OpenSession" {
			id = fmt.Sprint(got["sessionId"])
		}
		documented := strings.Replace(exchange[3], "ID", id, 1)
		check(t, json.Unmarshal([]byte(documented), &want))
		if got["code"] != want["code"] || !includes(got, want) {
			t.Errorf("%s returned %v, want %v", method, got, want)
		}
		reason += resp.Header.Get("Lkactor-Reason")
	}
	wantEqual(t, "reason headers", reason, "REASON_SESSION_NOT_FOUND")
}

// includes reports whether the JSON value got has every field of want. Remaining times may differ.
func includes(got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		fields, _ := got.(map[string]any)
		for name, value := range want {
			if fields[name] == nil {
				return false
			}
			if name != "remaining" && !includes(fields[name], value) {
				return false
			}
		}
		return true
	case []any:
		items, _ := got.([]any)
		return slices.EqualFunc(items, want, includes)
	}
	return got == want
}

func TestEngineIsNotLinked(t *testing.T) {
	t.Parallel()
	const engine = `lkactor/(actors|sequencer|lockactor|clientactor|deadlock)\n|go\.etcd\.io|google.golang.org/grpc`
	for pkg, forbidden := range map[string]string{".": engine + "|protoactor", "../job": engine} {
		deps, err := exec.CommandContext(t.Context(), "go", "list", "-deps", pkg).Output()
		check(t, err)
		if dep := regexp.MustCompile(forbidden).Find(deps); dep != nil {
			t.Errorf("package %s depends on %s", pkg, dep)
		}
	}
}
