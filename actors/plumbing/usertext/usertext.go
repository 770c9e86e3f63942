// Package usertext is the part of the clients, the server and the lkactor command that reads the
// files and checks the settings that users write, possibly with Windows encodings and line endings.
// The package is plumbing, with no compatibility promise.
package usertext

import (
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode returns data as UTF-8 without a byte order mark. If data has no mark, it is unchanged.
func Decode(data []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), data)
	return text, err
}

// maxFileBytes keeps a wrong path, such as /dev/zero, from exhausting the memory.
const maxFileBytes = 16 << 20

// ReadFile is like os.ReadFile, followed by [Decode], but rejects a file of more than 16 MiB. The
// file may be a pipe.
func ReadFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	data, err := io.ReadAll(io.LimitReader(file, maxFileBytes+1))
	if err != nil {
		return nil, err
	}
	if len(data) > maxFileBytes {
		return nil, fmt.Errorf("%s is larger than %d MiB; check that the path names the right file", path, maxFileBytes>>20)
	}
	return Decode(data)
}

// CheckSetting returns an error if the value of the named flag or variable ends in a carriage
// return. The error omits the value, which may be a secret.
func CheckSetting(name, value string) error {
	if strings.HasSuffix(value, "\r") {
		return fmt.Errorf("%s ends in a carriage return; "+
			"convert the file that sets it from Windows (CRLF) to Unix (LF) line endings", name)
	}
	return nil
}

// CheckEnvironment applies [CheckSetting] to the variables whose names start with prefix.
func CheckEnvironment(prefix string) error {
	for _, entry := range os.Environ() {
		name, value, _ := strings.Cut(entry, "=")
		if !strings.HasPrefix(name, prefix) {
			continue
		}
		if err := CheckSetting(name, value); err != nil {
			return err
		}
	}
	return nil
}
