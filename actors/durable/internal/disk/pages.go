package disk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"os"
	"slices"
	"time"

	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"
)

// This file validates the structure of a bbolt file, which is a B+tree of pages. A page consists of
// a header, a table of elements, and then the elements' keys and values, with no padding. Pages 0
// and 1 are the meta pages, which point to the root. Commits write them alternately, and they are
// the only pages that have a checksum.

// The sizes of bbolt's structures, and its constants.
const (
	headerBytes  = 16 // page header: ID, type, element count, overflow page count
	elementBytes = 16 // table element, in both branch and leaf pages
	bucketBytes  = 16 // bucket header: root page (0 if the bucket is inline), sequence number
	metaBytes    = 64 // content of a meta page, ending with its checksum

	branchPage = 1
	leafPage   = 2

	boltMagic   = 0xED0CDAED
	boltVersion = 2
)

// The buckets of raft-boltdb.
const (
	logBucket   = "logs"
	valueBucket = "conf"
)

var native = binary.NativeEndian // bbolt's byte order

// A pageReader walks the tree without using bbolt, which crashes on some kinds of corruption and
// does not detect others.
type pageReader struct {
	file     io.ReaderAt
	pageSize int
	pages    uint64 // the number of pages in use
	seen     map[uint64]bool
	last     uint64 // the index of the last log entry visited
	spare    []byte // a buffer to reuse for the next page
}

// checkPages verifies the structure of the file, that the log has no gaps, and the checksums of the
// values. It holds a shared lock on the file, for which it waits until deadline.
//
// It cannot detect a corrupt page ID that happens to point to an older copy of the same page. In
// that case the log appears shorter than it was.
func checkPages(path string, deadline time.Time) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	if info, err := file.Stat(); err == nil && info.Size() == 0 {
		return fmt.Errorf("%w: the file is empty", ErrCorrupt)
	}
	lock, err := lockShared(path, deadline)
	if err != nil {
		return err
	}
	defer lock.Close()

	r := &pageReader{file: file, pageSize: lock.Info().PageSize, seen: make(map[uint64]bool)}
	root, err := r.newestRoot()
	if err != nil {
		return err
	}
	buckets := 0
	err = r.page(root, nil, nil, func(isBucket bool, name, value []byte) error {
		buckets++
		return r.bucket(isBucket, string(name), value)
	})
	if err != nil {
		return err
	}
	if buckets != 2 {
		return corruptPage(root, "missing bucket")
	}
	return nil
}

// lockShared opens the file read-only with bbolt, which takes a shared lock on it.
func lockShared(path string, deadline time.Time) (*bbolt.DB, error) {
	options := &bbolt.Options{ReadOnly: true, Timeout: boltTimeout(deadline)}
	var db *bbolt.DB
	err := protect(func() (err error) {
		db, err = bbolt.Open(path, 0, options)
		return err
	})
	switch {
	case errors.Is(err, bbolterrors.ErrTimeout):
		return nil, ErrInUse
	case errors.Is(err, bbolterrors.ErrInvalid),
		errors.Is(err, bbolterrors.ErrChecksum),
		errors.Is(err, bbolterrors.ErrVersionMismatch):
		return nil, fmt.Errorf("%w: %v", ErrCorrupt, err)
	}
	return db, err
}

func corruptPage(id uint64, what string) error {
	return fmt.Errorf("%w: page %d: %s", ErrCorrupt, id, what)
}

// newestRoot returns the root page according to the newest valid meta page.
//
// An invalid meta page normally comes from a write that a crash interrupted, and then it is correct
// to fall back to the other meta page. But if the commit completed and a bit flipped later, falling
// back would lose an acknowledged write. newestRoot detects that case by flipping each bit in turn
// and checking whether the page becomes valid.
func (r *pageReader) newestRoot() (root uint64, err error) {
	var newest uint64
	var torn [][]byte
	for id := range uint64(2) {
		meta := make([]byte, metaBytes)
		if _, err := r.file.ReadAt(meta, int64(id)*int64(r.pageSize)+headerBytes); err != nil {
			return 0, err
		}
		magic := native.Uint32(meta)
		version := native.Uint32(meta[4:])
		pageSize := int(native.Uint32(meta[8:]))
		if magic != boltMagic || version != boltVersion || pageSize != r.pageSize {
			return 0, corruptPage(id, "invalid magic number, version or page size")
		}
		if !validMeta(meta) {
			torn = append(torn, meta)
			continue
		}
		if r.pages == 0 || transactionID(meta) > newest {
			newest = transactionID(meta)
			root = native.Uint64(meta[16:])
			r.pages = native.Uint64(meta[40:])
		}
	}

	for _, meta := range torn {
		for bit := range metaBytes * 8 {
			meta[bit/8] ^= 1 << (bit % 8)
			if validMeta(meta) && transactionID(meta) > newest {
				return 0, corruptPage(transactionID(meta)%2, "flipped bit in the last commit")
			}
			meta[bit/8] ^= 1 << (bit % 8)
		}
	}
	return root, nil
}

func transactionID(meta []byte) uint64 { return native.Uint64(meta[48:]) }

func validMeta(meta []byte) bool {
	sum := fnv.New64a()
	sum.Write(meta[:metaBytes-8])
	return sum.Sum64() == native.Uint64(meta[metaBytes-8:])
}

// A visitor is called for each element of a leaf page.
type visitor func(isBucket bool, key, value []byte) error

// page checks the subtree rooted at id. Its keys must be in [low, high), where nil is unbounded.
func (r *pageReader) page(id uint64, low, high []byte, visit visitor) error {
	page := slices.Grow(r.spare, r.pageSize)[:r.pageSize]
	r.spare = nil
	defer func() { r.spare = page[:0] }()

	if id < 2 || id >= r.pages {
		return corruptPage(id, "out of range")
	}
	if _, err := r.file.ReadAt(page, int64(id)*int64(r.pageSize)); err != nil {
		return corruptPage(id, err.Error())
	}
	overflow := uint64(native.Uint32(page[12:]))
	if native.Uint64(page) != id || id+overflow >= r.pages {
		return corruptPage(id, "invalid header")
	}

	for i := id; i <= id+overflow; i++ {
		if r.seen[i] {
			return corruptPage(i, "referenced twice")
		}
		r.seen[i] = true
	}
	if overflow > 0 {
		page = slices.Grow(page, int(overflow)*r.pageSize)[:int(overflow+1)*r.pageSize]
		if _, err := r.file.ReadAt(page[r.pageSize:], int64(id+1)*int64(r.pageSize)); err != nil {
			return corruptPage(id, err.Error())
		}
	}

	used, err := r.elements(id, page, low, high, visit)
	if err != nil {
		return err
	}
	if used <= len(page)-r.pageSize {
		return corruptPage(id, "unused overflow page")
	}
	return nil
}

// An element is an entry in a page's table.
type element struct {
	offset      int // of the key, from the start of the element
	keyLength   int
	valueLength int    // only in a leaf page
	flags       int    // only in a leaf page: 1 if the value is a bucket
	child       uint64 // only in a branch page
}

func decodeElement(kind uint16, data []byte) element {
	if kind == branchPage {
		return element{
			offset:    int(native.Uint32(data)),
			keyLength: int(native.Uint32(data[4:])),
			child:     native.Uint64(data[8:]),
		}
	}
	return element{
		flags:       int(native.Uint32(data)),
		offset:      int(native.Uint32(data[4:])),
		keyLength:   int(native.Uint32(data[8:])),
		valueLength: int(native.Uint32(data[12:])),
	}
}

// elements checks the elements of a page and their subtrees. It returns the page's size in bytes.
func (r *pageReader) elements(id uint64, page, low, high []byte, visit visitor) (used int, err error) {
	kind := native.Uint16(page[8:])
	count := int(native.Uint16(page[10:]))
	used = headerBytes + count*elementBytes
	knownKind := kind == leafPage || kind == branchPage
	emptyBranch := kind == branchPage && count == 0
	if !knownKind || emptyBranch || used > len(page) {
		return 0, corruptPage(id, "invalid header")
	}

	type child struct {
		id  uint64
		key []byte
	}
	var children []child
	for i := range count {
		at := headerBytes + i*elementBytes
		e := decodeElement(kind, page[at:at+elementBytes])
		keyEnd := used + e.keyLength
		valueEnd := keyEnd + e.valueLength
		inPlace := at+e.offset == used && valueEnd <= len(page)
		if !inPlace || e.keyLength == 0 || e.flags > 1 {
			return 0, corruptPage(id, fmt.Sprintf("element %d is invalid", i))
		}
		key := page[used:keyEnd]
		value := page[keyEnd:valueEnd]
		used = valueEnd

		// Only the first key may equal low. After that, low is the previous key.
		order := bytes.Compare(key, low)
		repeated := order == 0 && i > 0
		tooHigh := high != nil && bytes.Compare(key, high) >= 0
		if order < 0 || repeated || tooHigh {
			return 0, corruptPage(id, fmt.Sprintf("element %d is out of order", i))
		}
		low = key
		if kind == branchPage {
			children = append(children, child{id: e.child, key: key})
			continue
		}
		if err := visit(e.flags == 1, key, value); err != nil {
			return 0, err
		}
	}

	for i, c := range children {
		next := high
		if i+1 < len(children) {
			next = children[i+1].key
		}
		if err := r.page(c.id, c.key, next, visit); err != nil {
			return 0, err
		}
	}
	return used, nil
}

func (r *pageReader) bucket(isBucket bool, name string, value []byte) error {
	var visit visitor
	switch name {
	case logBucket:
		visit = r.entry
	case valueBucket:
		visit = r.value
	default:
		return fmt.Errorf("%w: unknown bucket %q", ErrCorrupt, name)
	}
	if !isBucket || len(value) < bucketBytes {
		return fmt.Errorf("%w: %q is not a bucket", ErrCorrupt, name)
	}

	root := native.Uint64(value)
	inline := value[bucketBytes:]
	if root != 0 && len(inline) == 0 {
		return r.page(root, nil, nil, visit)
	}
	if root != 0 || len(inline) < headerBytes || native.Uint16(inline[8:]) != leafPage {
		return fmt.Errorf("%w: bucket %q has an invalid header", ErrCorrupt, name)
	}
	used, err := r.elements(0, inline, nil, nil, visit)
	if err != nil {
		return err
	}
	if used != len(inline) {
		return fmt.Errorf("%w: bucket %q has trailing data", ErrCorrupt, name)
	}
	return nil
}

func (r *pageReader) entry(isBucket bool, key, _ []byte) error {
	if isBucket || len(key) != 8 {
		return fmt.Errorf("%w: invalid log key %x", ErrCorrupt, key)
	}
	index := binary.BigEndian.Uint64(key)
	if index == 0 {
		return fmt.Errorf("%w: invalid log index 0", ErrCorrupt)
	}
	if r.last != 0 && index != r.last+1 {
		return fmt.Errorf("%w: entry %d is missing", ErrCorrupt, r.last+1)
	}
	r.last = index
	return nil
}

func (r *pageReader) value(isBucket bool, key, record []byte) error {
	if isBucket {
		return fmt.Errorf("%w: value %q is a bucket", ErrCorrupt, key)
	}
	_, err := unsealValue(key, record)
	return err
}
