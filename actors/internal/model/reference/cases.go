package reference

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Case is a plain log with expected results that were derived from the rules by hand.
type Case struct {
	Name   string   // the file name without .json
	Why    string   // the rule that the case tests, and the bug that it would catch
	Log    []byte   // a JSON array, exactly as in the file
	Expect []string // one result per operation, as compact JSON
}

// Cases reads the cases in dir, in name order. Each file is a JSON object with the fields "why",
// "ops" and "expect".
func Cases(dir string) ([]Case, error) {
	paths, err := filepath.Glob(filepath.Join(dir, "*.json"))
	if err != nil {
		return nil, err
	}
	if len(paths) == 0 {
		return nil, fmt.Errorf("no cases in %s", dir)
	}
	var cases []Case
	for _, path := range paths {
		c, err := readCase(path)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		cases = append(cases, c)
	}
	return cases, nil
}

func readCase(path string) (Case, error) {
	data, err := os.ReadFile(path)
	if err != nil {
		return Case{}, err
	}
	var file struct {
		Why    string
		Ops    json.RawMessage
		Expect []json.RawMessage
	}
	if err := json.Unmarshal(data, &file); err != nil {
		return Case{}, err
	}
	c := Case{
		Name: strings.TrimSuffix(filepath.Base(path), ".json"),
		Why:  file.Why,
		Log:  file.Ops,
	}
	ops, ok := elements(file.Ops)
	if !ok || len(ops) != len(file.Expect) {
		return Case{}, fmt.Errorf("found %d operations but %d results", len(ops), len(file.Expect))
	}
	for _, result := range file.Expect {
		var compact bytes.Buffer
		if err := json.Compact(&compact, result); err != nil {
			return Case{}, err
		}
		c.Expect = append(c.Expect, compact.String())
	}
	return c, nil
}
