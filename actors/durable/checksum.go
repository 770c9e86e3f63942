package durable

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
)

// The JSON files of a data directory end with the field "checksum", which is the CRC-32 of the
// bytes before it. Raft ignores that field. A file without it is valid too, because existing
// directories in format 2 have none in member.json or in their snapshot metadata, and must stay
// readable. A crash can also leave a snapshot's metadata without one (see addMetaChecksum).
const (
	checksumField  = `,"checksum":`
	checksumFormat = checksumField + "\"%08x\"}\n"
)

var errWrongChecksum = errors.New("wrong checksum")

// addChecksum returns a non-empty JSON object with a checksum as its last field.
func addChecksum(object []byte) []byte {
	fields := bytes.TrimSuffix(bytes.TrimSpace(object), []byte("}"))
	return fmt.Appendf(bytes.Clone(fields), checksumFormat, crc32.ChecksumIEEE(fields))
}

// decodeChecked decodes the result of addChecksum, or an object that never had a checksum, into v.
func decodeChecked(data []byte, v any) error {
	end := bytes.LastIndex(data, []byte(checksumField))
	if end < 0 {
		// An unknown field may be a checksum whose name is corrupt.
		decoder := json.NewDecoder(bytes.NewReader(data))
		decoder.DisallowUnknownFields()
		return decoder.Decode(v)
	}
	if string(data[end:]) != fmt.Sprintf(checksumFormat, crc32.ChecksumIEEE(data[:end])) {
		return errWrongChecksum
	}
	return json.Unmarshal(data, v)
}
