package authfile

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/leasekeeper/lkactor/actors/server"
)

// keyPrefix lets people and secret scanners recognize an API key.
const keyPrefix = "lka_"

// AddKey creates an API key for a user. data is the text of the auth file, and may be empty. AddKey
// returns the key and the updated text. It adds the user if necessary, sets the given roles, and
// keeps all other entries and comments. It returns an error if the result is invalid or the user
// would have no role.
func AddKey(data []byte, name string, roles map[string]server.Role) (key string, updated []byte, err error) {
	doc, err := parseYAML(data)
	if err != nil {
		return "", nil, err
	}
	key = keyPrefix + rand.Text()
	hash := scalar(hashKey(key))
	hash.LineComment = "created " + time.Now().UTC().Format(time.RFC3339)

	users := child(doc.Content[0], "users", yaml.MappingNode)
	user := child(users, name, yaml.MappingNode)
	keys := child(user, "keys", yaml.SequenceNode)
	keys.Content = append(keys.Content, hash)
	for _, prefix := range slices.Sorted(maps.Keys(roles)) {
		list := child(user, "roles", yaml.MappingNode)
		role := child(list, prefix, yaml.ScalarNode)
		if list.Anchor != "" || list.Alias != nil || role.Anchor != "" {
			return "", nil, fmt.Errorf("line %d: other users may share these roles; edit them by hand", list.Line)
		}
		role.SetString(roles[prefix].String())
	}

	updated, err = encodeYAML(doc)
	if err != nil {
		return "", nil, err
	}
	f, err := Parse(updated)
	if err != nil {
		return "", nil, err
	}
	added := f.byHash[hash.Value]
	if added == nil || added.Name != name {
		return "", nil, fmt.Errorf("user %q uses a YAML alias; replace it and try again", name)
	}
	if len(added.Roles) == 0 {
		return "", nil, fmt.Errorf("user %q needs a role, such as --role user:PREFIX", name)
	}
	return key, updated, nil
}

func encodeYAML(doc *yaml.Node) ([]byte, error) {
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	err := encoder.Encode(doc)
	return out.Bytes(), err
}

func scalar(s string) *yaml.Node {
	n := new(yaml.Node)
	n.SetString(s)
	return n
}

// child returns the value of a key in a mapping. It replaces a missing or null value with an empty
// one of the given kind, and switches to block style, in which every line can have a comment.
func child(mapping *yaml.Node, key string, kind yaml.Kind) *yaml.Node {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value != key {
			continue
		}
		value := mapping.Content[i+1]
		if value.Tag == "!!null" {
			*value = yaml.Node{Kind: kind}
		}
		mapping.Style = 0
		value.Style = 0
		return value
	}
	value := &yaml.Node{Kind: kind}
	mapping.Content = append(mapping.Content, scalar(key), value)
	return value
}
