package sequencer

import "fmt"

// An EntryID identifies a log entry that an operator may skip. An entry that makes the engine panic
// does so on every member and after every restart, so skipping it is the way to go on. The checksum
// keeps a wrong index from skipping another entry.
type EntryID struct {
	Index    uint64
	Checksum uint32
}

// String returns the entry's name as it appears in errors, with the checksum in hexadecimal.
func (id EntryID) String() string {
	return fmt.Sprintf("entry %d with checksum %08x", id.Index, id.Checksum)
}

// An EntryError is the failure to apply a log entry. If the entry has caused a panic, Err wraps a
// [PanicError].
type EntryError struct {
	Entry EntryID
	Err   error
}

func (e *EntryError) Error() string { return fmt.Sprintf("%v: %v", e.Entry, e.Err) }
func (e *EntryError) Unwrap() error { return e.Err }
