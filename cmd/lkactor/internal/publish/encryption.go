package publish

import (
	"errors"
	"strings"

	"github.com/minio/minio-go/v7/pkg/encrypt"
)

// An encryptionFlag is the value of --sse. It implements pflag.Value.
type encryptionFlag struct {
	text string
	sse  encrypt.ServerSide // nil if the flag is unset
}

func (f *encryptionFlag) String() string { return f.text }
func (f *encryptionFlag) Type() string   { return "string" }

func (f *encryptionFlag) Set(text string) (err error) {
	key, hasKey := strings.CutPrefix(text, "aws:kms:")
	switch {
	case text == "AES256":
		f.sse = encrypt.NewSSE()
	case text == "aws:kms":
		f.sse, err = encrypt.NewSSEKMS("", nil)
	case hasKey && key != "":
		f.sse, err = encrypt.NewSSEKMS(key, nil)
	default:
		return errors.New("want AES256, aws:kms, or aws:kms:KEY with the ID, alias or ARN of a key")
	}
	f.text = text
	return err
}
