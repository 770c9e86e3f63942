package authfile

import (
	"slices"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/sequencer/access"
)

func TestDeleteKey(t *testing.T) {
	keys, err := ListKeys([]byte(example))
	id := func(key string) string { return hashKey(key)[len("sha256:"):][:12] }
	if want := []Key{{User: "etl", ID: id("old")}, {User: "etl", ID: id("new")}}; !slices.Equal(keys, want) {
		t.Fatalf("got %v, %v, want %v", keys, err, want)
	}
	if _, err := ListKeys([]byte(example + "    unknown: 1")); err == nil {
		t.Error("listed the keys of an invalid file")
	}
	for _, c := range []struct{ user, id string }{
		{"etl", ""}, {"etl", "secret"}, {"etl", keys[0].ID[:6]}, {"web", ""}, {"web", keys[0].ID},
	} {
		_, _, err := DeleteKey([]byte(example), c.user, c.id)
		if err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%+v: got %v, want an error that omits the ID", c, err)
		}
	}
	_, text, err := DeleteKey([]byte(example), "etl", keys[0].ID)
	if err != nil || !strings.Contains(string(text), "# the front end") {
		t.Fatalf("got error %v and file:\n%s", err, text)
	}
	f, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	for key, want := range map[string]bool{"old": false, "new": true} {
		if _, err := f.Authenticate(request("Bearer "+key, "")); (err == nil) != want {
			t.Errorf("key %q: got %v", key, err)
		}
	}
}

func TestFileWithoutKeys(t *testing.T) {
	key, full, err := AddKey(nil, "ops", map[string]access.Role{"": access.RoleAdmin})
	if err != nil {
		t.Fatal(err)
	}
	deleted, byCommand, err := DeleteKey(full, "ops", "")
	if err != nil || deleted.Created.IsZero() {
		t.Fatalf("got %+v, %v", deleted, err)
	}
	for _, text := range []string{
		string(byCommand),
		"users: {}",
		"users: {ops: {keys: []}}",
		"users:\n  ops:\n    keys:\n    roles: {a: user}",
	} {
		f, err := Parse([]byte(text))
		if err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		if _, err := f.Authenticate(request("Bearer "+key, "")); err == nil {
			t.Errorf("%q: the deleted key works", text)
		}
	}

	for _, text := range []string{
		"users:\n  ops:\n    roles: {a: user}\n",
		"users:\n  ops:\n    roles: {a: user}\n    keys:\n",
	} {
		if _, err := Parse([]byte(text)); err == nil {
			t.Errorf("the half-written file %q is valid", text)
		}
	}

	hashEnd := strings.Index(string(full), " # created")
	for length := range hashEnd {
		if _, err := Parse(full[:length]); err == nil {
			t.Errorf("the half-written file %q is valid", full[:length])
		}
	}
}

func TestDeleteKeyNeverLeavesAnInvalidFile(t *testing.T) {
	// Without its only key, this file would look half written.
	text := "users: {a: {keys: ['" + hashKey("a") + "']}, b: {roles: {x: user}}}"
	if _, updated, err := DeleteKey([]byte(text), "a", ""); err == nil {
		t.Errorf("got the file:\n%s", updated)
	}
}
