package authfile

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/leasekeeper/lkactor/sequencer/access"
)

var example = `# Who may do what.
users:
  etl:
    keys: ["` + hashKey("old") + `", "` + hashKey("new") + `"]
    roles: &shared {"exports/": user, "": viewer}
    quota: {sessions: 5, max_ttl: 1m}
  web: # the front end
    certificate: web.example.com
    roles: *shared
`

func request(authorization, commonName string) *http.Request {
	r := &http.Request{Header: http.Header{"Authorization": {authorization}}}
	if commonName != "" {
		cert := &x509.Certificate{Subject: pkix.Name{CommonName: commonName}}
		r.TLS = &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{cert}}}
	}
	return r
}

func TestAuthenticate(t *testing.T) {
	f, err := Parse([]byte(example))
	if err != nil {
		t.Fatal(err)
	}
	roles := map[string]access.Role{"exports/": access.RoleUser, "": access.RoleViewer}
	quota := access.WithDefaults(access.Quota{Sessions: 5, MaxTTL: time.Minute}, access.UserQuota())
	etl := &access.User{Name: "etl", Roles: roles, Quota: quota}
	for _, c := range []struct {
		authorization, commonName string
		want                      *access.User
	}{
		{"Bearer old", "", etl},
		{"bearer new", "web.example.com", etl},
		{"", "web.example.com", &access.User{Name: "web", Roles: roles, Quota: access.UserQuota()}},
		{"", "", nil},
		{"", "etl", nil}, // a valid certificate, but the file does not list it
		{"Basic old", "", nil},
		{"Bearer " + hashKey("old"), "", nil},
		{"Bearer wrong", "web.example.com", nil},
	} {
		got, err := f.Authenticate(request(c.authorization, c.commonName))
		failed := err != nil
		wantFailure := c.want == nil
		if !reflect.DeepEqual(got, c.want) || failed != wantFailure {
			t.Errorf("%q, %q: got %+v, %v, want %+v", c.authorization, c.commonName, got, err, c.want)
		}
	}
}

func TestParseErrors(t *testing.T) {
	for _, c := range []struct{ old, new, want string }{
		{example, "", "no user has"},
		{example, "etl secret use", "line 1: expected entries"},
		{"users:", "user:", `line 2: unknown field "user"`},
		{"etl:", "e t l:", "line 3: user name"},
		{hashKey("new"), "secret", "line 4: key 2 must be"},
		{"viewer", "look", `line 5: unknown role "look"`},
		{"exports/", "exports/*", `line 5: prefixes have no wildcards: write "exports/"`},
		{`"":`, "[a]:", "line 5:"},
		{"sessions: 5", "sessions: 0", "line 6: quota sessions must be between"},
		{"sessions: 5", "stored_bytes: 5MB", "line 6: quota stored_bytes must be an integer"},
		{"sessions", "locks", `line 6: unknown quota "locks"`},
		{"1m", "60", "line 6: quota max_ttl must be a duration"},
		{"web:", "etl:", `line 7: "etl" is repeated`},
		{
			"certificate: web.example.com", "keys: [" + hashKey("old") + "]",
			`line 8: user "etl" already has this API key`,
		},
		{"  web:", "---\n  web:", "after the first YAML document"},
		{"etl:", `"":`, "line 3: user name"},
		{"etl:", strings.Repeat("e", 129) + ":", "line 3: user name"},
		{hashKey("new"), hashKey("new") + "0", "line 4: key 2 must be"},
		{hashKey("new"), "sha256:" + strings.Repeat("0A", 32), "line 4: key 2 must be"},
		{hashKey("new"), strings.Repeat("0a", 32), "line 4: key 2 must be"},
		{`["` + hashKey("old") + `", "` + hashKey("new") + `"]`, "secret", "line 4: keys must be a list"},
		{"viewer", "none", `line 5: unknown role "none"`},
		{`"":`, "~:", "line 5:"},
		{"quota:", "limits:", `line 6: unknown field "limits"`},
		{"web.example.com", `""`, "line 8: certificate must be"},
		{"quota:", "certificate: web.example.com\n    quota:", `line 9: user "etl" already has this certificate`},
	} {
		_, err := Parse([]byte(strings.Replace(example, c.old, c.new, 1)))
		if err == nil || !strings.Contains(err.Error(), c.want) || strings.Contains(err.Error(), "secret") {
			t.Errorf("with %q: got %v, want %q", c.new, err, c.want)
		}
	}
}

func TestUnverifiedCertificateIsIgnored(t *testing.T) {
	f, err := Parse([]byte(example))
	if err != nil {
		t.Fatal(err)
	}
	r := request("", "web.example.com")
	r.TLS = &tls.ConnectionState{PeerCertificates: r.TLS.VerifiedChains[0]}
	if user, err := f.Authenticate(r); err == nil {
		t.Errorf("authenticated as %+v", user)
	}
}

// A script that hashes an unset variable must not open the server to everyone.
func TestEmptyKeyIsNeverValid(t *testing.T) {
	f, err := Parse([]byte(strings.Replace(example, hashKey("old"), hashKey(""), 1)))
	if err != nil {
		t.Fatal(err)
	}
	if user, err := f.Authenticate(request("Bearer", "")); err == nil {
		t.Errorf("authenticated as %+v", user)
	}
}

func TestEachQuotaSetsItsLimit(t *testing.T) {
	const quota = "sessions: 1, leases: 2, leases_per_session: 3, watches: 4, stored_bytes: 5, in_flight: 6"
	f, err := Parse([]byte(strings.Replace(example, "sessions: 5", quota, 1)))
	if err != nil {
		t.Fatal(err)
	}
	want := access.Quota{
		Sessions: 1, Leases: 2, LeasesPerSession: 3, Watches: 4, StoredBytes: 5, InFlight: 6, MaxTTL: time.Minute,
	}
	if got := f.byHash[hashKey("old")].Quota; got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestRolesAreLimited(t *testing.T) {
	for _, c := range []struct {
		roles, prefixBytes int
		valid              bool
	}{{maxRoles, maxPrefixBytes, true}, {maxRoles + 1, 2, false}, {1, maxPrefixBytes + 1, false}} {
		roles := make(map[string]access.Role)
		for i := range c.roles {
			roles[fmt.Sprintf("%0*d", c.prefixBytes, i)] = access.RoleUser
		}
		if _, _, err := AddKey(nil, strings.Repeat("n", 128), roles); (err == nil) != c.valid {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestAddKeyKeepsOtherKeysAndRoles(t *testing.T) {
	first, text, err := AddKey(nil, "etl", map[string]access.Role{"a/": access.RoleAdmin, "b/": access.RoleUser})
	if err != nil {
		t.Fatal(err)
	}
	second, text, err := AddKey(text, "etl", map[string]access.Role{"a/": access.RoleViewer})
	if err != nil || first == second || !strings.HasPrefix(second, keyPrefix) {
		t.Fatalf("got the keys %q and %q, and the error %v", first, second, err)
	}
	f, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]access.Role{"a/": access.RoleViewer, "b/": access.RoleUser}
	for _, key := range []string{first, second} {
		if user, err := f.Authenticate(request("Bearer "+key, "")); err != nil || !maps.Equal(user.Roles, want) {
			t.Errorf("got %+v, %v, want the roles %v", user, err, want)
		}
	}
}

func TestAddKeyChangesNothingThatIsShared(t *testing.T) {
	for _, c := range []struct {
		name, text string
		roles      map[string]access.Role
	}{
		{"web", example, map[string]access.Role{"": access.RoleAdmin}},
		{
			"a", "users: {a: {certificate: a, roles: {x: &r user}}, b: {roles: {x: *r}}}",
			map[string]access.Role{"x": access.RoleAdmin},
		},
		{"b", "users: {c: {certificate: c}, a: &u {roles: {x: user}}, b: *u}", nil},
	} {
		if _, text, err := AddKey([]byte(c.text), c.name, c.roles); err == nil {
			t.Errorf("a key for %s was added:\n%s", c.name, text)
		}
	}
}

func TestAddKey(t *testing.T) {
	key, text, err := AddKey([]byte(example), "web", nil)
	if err != nil || strings.Contains(string(text), key) || !strings.Contains(string(text), "# the front end") {
		t.Errorf("got error %v and file:\n%s", err, text)
	}
	if _, _, err := AddKey(nil, "new", nil); err == nil {
		t.Error("created a user without a role")
	}
	if _, _, err := AddKey([]byte(example), "etl", map[string]access.Role{"": access.RoleAdmin}); err == nil {
		t.Error("changed roles that another user shares")
	}
}

// FuzzAuthFile checks that a new key works and changes nothing for the other users.
func FuzzAuthFile(f *testing.F) {
	f.Add([]byte(example), "ops")
	f.Add([]byte("users:\n"), "007")
	f.Add([]byte("users: {a: {certificate: a, roles: {x: user}}, b: {certificate: b}}"), "a")
	f.Fuzz(func(t *testing.T, data []byte, name string) {
		before, _ := Parse(data)
		key, updated, err := AddKey(data, name, map[string]access.Role{"": access.RoleAdmin})
		if err != nil {
			return
		}
		after, err := Parse(updated)
		if err != nil {
			t.Fatal(err)
		}
		user, err := after.Authenticate(request("Bearer "+key, ""))
		if err != nil || !user.Has(access.RoleAdmin, "") {
			t.Errorf("the new key authenticates as %+v, %v", user, err)
		}
		compare := func(before, after map[string]*access.User) {
			for credential, user := range before {
				if user.Name != name && !reflect.DeepEqual(user, after[credential]) {
					t.Errorf("%+v became %+v", user, after[credential])
				}
			}
		}
		if before != nil {
			compare(before.byHash, after.byHash)
			compare(before.byCertificate, after.byCertificate)
		}
	})
}

func TestQuotasHaveTheLimitsOfTheFile(t *testing.T) {
	f, err := Parse([]byte(example))
	if err != nil {
		t.Fatal(err)
	}
	if got := f.Quotas(); len(got) != 2 || got[0].Sessions != 5 || got[1] != access.UserQuota() {
		t.Errorf("got %+v", got)
	}
}
