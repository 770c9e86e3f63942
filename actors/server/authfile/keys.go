package authfile

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"
)

// keyIDDigits is how many digits of a key's hash make up its ID.
const keyIDDigits = 12

// A Key describes an API key without revealing it.
type Key struct {
	User string
	// ID is the beginning of the key's SHA-256 hash, in hexadecimal.
	ID string
	// Created comes from the comment that [AddKey] writes. It is zero if there is no such comment.
	Created time.Time
}

// A keyEntry is a key and its place in the document.
type keyEntry struct {
	Key
	list *yaml.Node // the user's keys
	node *yaml.Node // an element of list
}

// ListKeys returns the API keys in the text of an auth file, in the file's order. It returns an
// error if the file is invalid.
func ListKeys(data []byte) ([]Key, error) {
	_, entries, err := findKeys(data)
	var keys []Key
	for _, entry := range entries {
		keys = append(keys, entry.Key)
	}
	return keys, err
}

// DeleteKey deletes one of a user's API keys from the text of an auth file, and returns that key
// and the updated text. id may be empty if the user has only one key. The user keeps their roles
// and quota, even without a key.
func DeleteKey(data []byte, name, id string) (deleted Key, updated []byte, err error) {
	doc, entries, err := findKeys(data)
	if err != nil {
		return Key{}, nil, err
	}

	var matches []keyEntry
	for _, entry := range entries {
		selected := id == "" || entry.ID == id
		if entry.User == name && selected {
			matches = append(matches, entry)
		}
	}
	if len(matches) == 0 {
		// The message omits id, in case it is the API key itself.
		return Key{}, nil, fmt.Errorf("user %q has no such API key; see lkactor key list", name)
	}
	if len(matches) > 1 {
		return Key{}, nil, fmt.Errorf("user %q has %d API keys; add an ID from lkactor key list", name, len(matches))
	}

	match := matches[0]
	isMatch := func(n *yaml.Node) bool { return n == match.node }
	match.list.Content = slices.DeleteFunc(match.list.Content, isMatch)
	if len(match.list.Content) == 0 {
		match.list.Style = yaml.FlowStyle
	}
	updated, err = encodeYAML(doc)
	if err != nil {
		return Key{}, nil, err
	}
	if _, err := Parse(updated); err != nil {
		return Key{}, nil, fmt.Errorf("the result would be invalid, so edit the file by hand: %w", err)
	}
	return match.Key, updated, nil
}

// findKeys validates an auth file, and returns its document and the keys in it.
func findKeys(data []byte) (doc *yaml.Node, entries []keyEntry, err error) {
	if _, err := Parse(data); err != nil {
		return nil, nil, err
	}
	doc, err = parseYAML(data)
	if err != nil {
		return nil, nil, err
	}
	err = eachField(doc.Content[0], func(_ string, users *yaml.Node) error {
		return eachField(users, func(name string, fields *yaml.Node) error {
			keys, err := keysOfUser(name, fields)
			entries = append(entries, keys...)
			return err
		})
	})
	return doc, entries, err
}

func keysOfUser(user string, fields *yaml.Node) (entries []keyEntry, err error) {
	err = eachField(fields, func(field string, list *yaml.Node) error {
		if field == "keys" {
			entries = append(entries, keysInList(user, list)...)
		}
		return nil
	})
	return entries, err
}

func keysInList(user string, list *yaml.Node) (entries []keyEntry) {
	for _, node := range list.Content {
		var hash string
		err := node.Decode(&hash)
		if err != nil || !validHash(hash) {
			continue // Parse ignores a null entry.
		}
		digits := strings.TrimPrefix(hash, "sha256:")
		key := Key{User: user, ID: digits[:keyIDDigits]}
		created, err := time.Parse(time.RFC3339, strings.TrimPrefix(node.LineComment, "# created "))
		if err == nil {
			key.Created = created
		}
		entries = append(entries, keyEntry{Key: key, list: list, node: node})
	}
	return entries
}
