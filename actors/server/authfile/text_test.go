package authfile_test

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/actors/server/authfile"
	"github.com/leasekeeper/lkactor/actors/testutil/texttest"
)

func TestAmbiguousNumberIsRejected(t *testing.T) {
	const file = "users:\n  etl:\n    certificate: etl\n    quota:\n      sessions: "
	for _, number := range []string{"5.000", "0100", "+0100", "0_100", "089", "1.5", "15e-1", "5,000"} {
		_, err := authfile.Parse([]byte(file + number))
		if err == nil || !strings.Contains(err.Error(), strconv.Quote(number)) {
			t.Errorf("%s: got error %v, want one with the value", number, err)
		}
	}
	for _, number := range []string{"5000", "5_000", "5e3"} {
		f, err := authfile.Parse([]byte(file + number))
		if err != nil || f.Quotas()[0].Sessions != 5000 {
			t.Errorf("%s was not read as 5000: error %v", number, err)
		}
	}
	_, err := authfile.Parse([]byte("users: {etl: {certificate: &n 0100, quota: {sessions: *n}}}"))
	if err == nil || !strings.Contains(err.Error(), `"0100"`) {
		t.Errorf("alias: got error %v, want one with the value", err)
	}
}

func TestFileSavedOnWindows(t *testing.T) {
	const start = "# Users\n# of the service\nusers:\n  # Nightly\n  etl:\n    certificate: etl\n"
	_, text, err := authfile.AddKey([]byte(start), "etl", map[string]server.Role{"": server.RoleUser})
	if err != nil {
		t.Fatal(err)
	}
	wantKeys, _ := authfile.ListKeys(text)
	_, want, _ := authfile.DeleteKey(text, "etl", "")
	for form, data := range texttest.WindowsForms(string(text)) {
		if keys, err := authfile.ListKeys(data); err != nil || !slices.Equal(keys, wantKeys) {
			t.Errorf("%s: got %v and error %v, want %v", form, keys, err, wantKeys)
		}
		if _, got, err := authfile.DeleteKey(data, "etl", ""); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %q and error %v, want %q", form, got, err, want)
		}
	}
}
