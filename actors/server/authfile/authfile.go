// Package authfile reads the YAML file that lists a server's users. See docs/guides/users.md.
//
//	users:
//	  etl:
//	    keys: ["sha256:9f86…"]        # hashes of API keys
//	    certificate: etl.example.com  # the common name of a client certificate
//	    roles: {"exports/": user}
//	    quota: {sessions: 100}
package authfile

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
	"unicode"

	"go.yaml.in/yaml/v3"

	"github.com/leasekeeper/lkactor/actors"
	"github.com/leasekeeper/lkactor/actors/plumbing/usertext"
	"github.com/leasekeeper/lkactor/actors/server"
	"github.com/leasekeeper/lkactor/sequencer/access"
)

// A user's roles travel with every call that a follower forwards to the leader, so their size is
// limited.
const (
	maxRoles       = 64
	maxPrefixBytes = 1 << 10
)

func validName(name string) bool {
	forbidden := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("_.@:/+-", r)
	}
	return name != "" && len(name) <= 128 && !strings.ContainsFunc(name, forbidden)
}

func validHash(hash string) bool {
	digits, ok := strings.CutPrefix(hash, "sha256:")
	return ok && len(digits) == 2*sha256.Size && isLowerHex(digits)
}

// isLowerHex reports whether s contains only lowercase hexadecimal digits.
func isLowerHex(s string) bool { return strings.Trim(s, "0123456789abcdef") == "" }

// A File is a parsed auth file. It is immutable and safe for concurrent use.
type File struct {
	users         []*server.User
	byHash        map[string]*server.User
	byCertificate map[string]*server.User
}

// Quotas returns the quota of each user.
//
// Unstable: it is exported for the lkactor command, and any release may change it.
func (f *File) Quotas() []actors.Quota {
	var quotas []actors.Quota
	for _, user := range f.users {
		quotas = append(quotas, user.Quota)
	}
	return quotas
}

// Parse parses an auth file. Limits that the file omits have the defaults for a user in
// docs/reference/limits.md. Parse returns an error if the file has an unknown field or assigns the
// same credential to two users. A file without any credential rejects every request. It is valid
// unless it looks half written.
func Parse(data []byte) (*File, error) {
	doc, err := parseYAML(data)
	if err != nil {
		return nil, err
	}
	f := &File{byHash: make(map[string]*server.User), byCertificate: make(map[string]*server.User)}
	err = eachField(doc.Content[0], func(field string, users *yaml.Node) error {
		if field != "users" {
			return fmt.Errorf("unknown field %q: use users", field)
		}
		return eachField(users, f.addUser)
	})
	if err != nil {
		return nil, err
	}

	hasCredentials := len(f.byHash)+len(f.byCertificate) > 0
	if !hasCredentials && !looksComplete(doc) {
		return nil, errors.New("no user has an API key or a certificate, and the file looks incomplete; " +
			"add a key with lkactor key create, or write 'users: {}' to reject everyone")
	}
	return f, nil
}

// looksComplete distinguishes a file whose last credential was deleted from one that was cut off
// before its first. It reports whether the users are an explicit mapping, such as {}, in which each
// user either has "keys: []", or has an empty field keys with roles after it.
func looksComplete(doc *yaml.Node) bool {
	var file struct {
		Users map[string]struct {
			Keys  yaml.Node
			Roles yaml.Node
		}
	}
	err := doc.Decode(&file)
	if err != nil || file.Users == nil {
		return false
	}
	for _, user := range file.Users {
		emptyList := user.Keys.Kind == yaml.SequenceNode && len(user.Keys.Content) == 0
		hasKeysField := !user.Keys.IsZero()
		hasRoles := len(user.Roles.Content) > 0
		continuesAfterKeys := hasKeysField && hasRoles && user.Roles.Line > user.Keys.Line
		if !emptyList && !continuesAfterKeys {
			return false
		}
	}
	return true
}

// parseYAML returns the only document in data. If there is none, it returns an empty mapping.
func parseYAML(data []byte) (*yaml.Node, error) {
	data, err := usertext.Decode(data)
	if err != nil {
		return nil, err
	}
	// The parser takes CRLF for two line breaks when it assigns comments to entries.
	data = bytes.ReplaceAll(data, []byte("\r\n"), []byte("\n"))

	doc := &yaml.Node{Kind: yaml.DocumentNode, Content: []*yaml.Node{{Kind: yaml.MappingNode}}}
	decoder := yaml.NewDecoder(bytes.NewReader(data))
	if err := decoder.Decode(doc); err != nil && err != io.EOF {
		return nil, err
	}
	if err := decoder.Decode(new(yaml.Node)); err != io.EOF {
		return nil, errors.New("unexpected text after the first YAML document")
	}
	return doc, nil
}

// A lineError is an error at a line of the file.
type lineError struct {
	line int
	error
}

func (e lineError) Error() string { return fmt.Sprintf("line %d: %v", e.line, e.error) }

// eachField calls visit for each entry of a mapping, and adds the entry's line to an error.
func eachField(mapping *yaml.Node, visit func(key string, value *yaml.Node) error) error {
	if mapping.Alias != nil {
		mapping = mapping.Alias
	}
	if mapping.Kind != yaml.MappingNode && mapping.Tag != "!!null" {
		return lineError{mapping.Line, errors.New("expected entries of the form NAME: VALUE")}
	}
	seen := make(map[string]bool)
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		key := mapping.Content[i]
		// Require a scalar key. Any other node has the value "", which as a prefix would cover
		// every lock.
		isScalar := key.Kind == yaml.ScalarNode && key.Tag != "!!null"
		if !isScalar || seen[key.Value] {
			return lineError{key.Line, fmt.Errorf("%q is repeated or is not a string", key.Value)}
		}
		seen[key.Value] = true
		err := visit(key.Value, mapping.Content[i+1])
		if errors.As(err, new(lineError)) {
			return err // it already has the line of a nested entry
		}
		if err != nil {
			return lineError{key.Line, err}
		}
	}
	return nil
}

func (f *File) addUser(name string, fields *yaml.Node) error {
	if !validName(name) {
		return fmt.Errorf("user name %q must be 1 to 128 bytes of letters, digits or characters of _.@:/+-", name)
	}
	user := &server.User{Name: name, Roles: make(map[string]server.Role), Quota: access.UserQuota()}
	f.users = append(f.users, user)
	return eachField(fields, func(field string, value *yaml.Node) error {
		switch field {
		case "keys":
			return f.addKeys(user, value)
		case "certificate":
			var commonName string
			err := value.Decode(&commonName)
			if err != nil || commonName == "" {
				return errors.New("certificate must be the common name of a client certificate")
			}
			return claim(f.byCertificate, "certificate", commonName, user)
		case "roles":
			return eachField(value, func(prefix string, role *yaml.Node) error {
				return setRole(user, prefix, role)
			})
		case "quota":
			return eachField(value, func(limit string, n *yaml.Node) error {
				return setLimit(&user.Quota, limit, n)
			})
		}
		return fmt.Errorf("unknown field %q: use keys, certificate, roles or quota", field)
	})
}

// addKeys adds a list of API key hashes. Its errors never quote an entry, in case the entry is an
// API key that was pasted in place of its hash.
func (f *File) addKeys(user *server.User, list *yaml.Node) error {
	var hashes []string
	if err := list.Decode(&hashes); err != nil {
		return errors.New("keys must be a list of hashes")
	}
	for i, hash := range hashes {
		if !validHash(hash) {
			return fmt.Errorf("key %d must be sha256: and 64 lowercase hex digits; use lkactor key create", i+1)
		}
		if err := claim(f.byHash, "API key", hash, user); err != nil {
			return err
		}
	}
	return nil
}

// claim assigns a credential to user, unless it is already assigned.
func claim(users map[string]*server.User, kind, credential string, user *server.User) error {
	if other := users[credential]; other != nil {
		return fmt.Errorf("user %q already has this %s", other.Name, kind)
	}
	users[credential] = user
	return nil
}

func setRole(user *server.User, prefix string, value *yaml.Node) error {
	var name string
	_ = value.Decode(&name) // ParseRole rejects ""
	switch {
	case len(user.Roles) == maxRoles || len(prefix) > maxPrefixBytes:
		return fmt.Errorf("a user can have at most %d prefixes of at most %d bytes", maxRoles, maxPrefixBytes)
	case strings.HasSuffix(prefix, "*"):
		return fmt.Errorf("prefixes have no wildcards: write %q", strings.TrimRight(prefix, "*"))
	}
	role, err := access.ParseRole(name)
	if err != nil {
		return err
	}
	user.Roles[prefix] = role
	return nil
}

// ambiguousNumber matches the numbers that YAML would truncate or read as octal: 5.000 would be 5,
// and 0100 would be 64.
var ambiguousNumber = regexp.MustCompile(`\.|[eE]-|^[-+]?0[0-9_]`)

func setLimit(q *access.Quota, name string, value *yaml.Node) error {
	limits := map[string]any{
		"sessions":           &q.Sessions,
		"leases":             &q.Leases,
		"leases_per_session": &q.LeasesPerSession,
		"watches":            &q.Watches,
		"stored_bytes":       &q.StoredBytes,
		"in_flight":          &q.InFlight,
		"max_ttl":            &q.MaxTTL,
	}
	limit, known := limits[name]
	if !known {
		return fmt.Errorf("unknown quota %q: use sessions, leases, leases_per_session, watches, stored_bytes, "+
			"in_flight or max_ttl", name)
	}
	if value.Alias != nil {
		value = value.Alias
	}
	err := value.Decode(limit)
	isDuration := name == "max_ttl"
	switch {
	case isDuration && err != nil:
		return fmt.Errorf("quota max_ttl must be a duration, such as 10m, but is %.32q", value.Value)
	case !isDuration && (err != nil || ambiguousNumber.MatchString(value.Value)):
		return fmt.Errorf("quota %s must be an integer without quotes, separators or leading zeros, but is %.32q",
			name, value.Value)
	}
	return access.ValidateQuota(*q)
}

// hashKey returns the form in which the file stores an API key. A key has 128 random bits, so it
// needs neither a salt nor a slow hash, and the time to look up its hash reveals nothing useful.
func hashKey(key string) string { return fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(key))) }

// Authenticate returns the user who sent r. It uses the Authorization header if there is one, and
// otherwise the client certificate, which the TLS configuration must have verified.
func (f *File) Authenticate(r *http.Request) (*server.User, error) {
	if header := r.Header.Get("Authorization"); header != "" {
		scheme, key, _ := strings.Cut(header, " ")
		hasKey := strings.EqualFold(scheme, "Bearer") && key != ""
		user := f.byHash[hashKey(key)]
		if hasKey && user != nil {
			return user, nil
		}
		return nil, errors.New("invalid API key")
	}
	if r.TLS == nil || len(r.TLS.VerifiedChains) == 0 {
		return nil, errors.New("missing client certificate or 'Authorization: Bearer API-KEY' header")
	}
	name := r.TLS.VerifiedChains[0][0].Subject.CommonName
	if user := f.byCertificate[name]; user != nil {
		return user, nil
	}
	return nil, fmt.Errorf("no user has a certificate with the common name %.128q", name)
}
