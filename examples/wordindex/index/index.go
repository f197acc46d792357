// Package index builds an index of identifiers, which says how often each identifier occurs and in which files. The
// package does not depend on Mobula.
//
// An Index is cheap to send and to merge. It consists of flat slices of numbers and bytes, which another process can
// read from shared memory without decoding them. Its entries are sorted by the hashes of their names, so a range of
// hashes is a range of entries. A task that merges one part of several indexes therefore reads only that part of each
// index.
package index

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/bits"
	"slices"
)

// Index is an index of some files. Entry i has the name Name(i). An Index in a task's argument may be a view of shared
// memory. So this package never modifies an Index that it receives, and never keeps a reference into it.
type Index struct {
	// Totals has the counts for all files. If an index is split into parts, only the first part has them, so that the
	// sum over all parts is correct.
	Totals Totals
	// Hashes are the names' hashes. Entries are ordered by hash, and by name among equal hashes.
	Hashes []uint32
	// Names has all names, concatenated.
	Names []byte
	// NameEnds is where each name ends in Names.
	NameEnds []uint32
	// Counts is how often each name occurs.
	Counts []uint32
	// Files has the numbers of the files in which each name occurs. The lists of all entries are concatenated, and each
	// list is in ascending order.
	Files []uint32
	// FileEnds is where the files of each entry end in Files.
	FileEnds []uint32
}

// Totals has the counts for the indexed text.
type Totals struct {
	// Files, Bytes and Lines are the size of the text.
	Files int `json:"files"`
	Bytes int `json:"bytes"`
	Lines int `json:"lines"`
	// CommentBytes and StringBytes are the parts of Bytes in comments and in literals.
	CommentBytes int `json:"comment_bytes"`
	StringBytes  int `json:"string_bytes"`
	// Identifiers and Keywords are the numbers of their occurrences.
	Identifiers int `json:"identifiers"`
	Keywords    int `json:"keywords"`
}

// Add adds the counts of other.
func (t *Totals) Add(other Totals) {
	t.Files += other.Files
	t.Bytes += other.Bytes
	t.Lines += other.Lines
	t.CommentBytes += other.CommentBytes
	t.StringBytes += other.StringBytes
	t.Identifiers += other.Identifiers
	t.Keywords += other.Keywords
}

// Len returns the number of entries.
func (x *Index) Len() int { return len(x.Hashes) }

// Name returns the name of entry i. The result shares memory with the index.
func (x *Index) Name(i int) []byte {
	start, end := span(x.NameEnds, i)
	return x.Names[start:end]
}

// FilesOf returns the numbers of the files in which entry i occurs, in ascending order. The result shares memory with
// the index.
func (x *Index) FilesOf(i int) []uint32 {
	start, end := span(x.FileEnds, i)
	return x.Files[start:end]
}

// span returns the start and the end of item i, given the end offsets of all items.
func span(ends []uint32, i int) (start, end uint32) {
	if i > 0 {
		start = ends[i-1]
	}
	return start, ends[i]
}

// Part selects a part of an index. The hashes are divided into Of ranges of equal size, and Number is the selected
// range, from 0. The zero Part selects the whole index.
type Part struct{ Number, Of int }

// entries returns the range of x's entries that are in the part.
func (p Part) entries(x *Index) (start, end int) {
	if p.Of <= 1 {
		return 0, x.Len()
	}
	first := func(part int) int {
		i, _ := slices.BinarySearchFunc(x.Hashes, uint64(part)<<32/uint64(p.Of), func(h uint32, bound uint64) int {
			if uint64(h) < bound {
				return -1
			}
			return 1
		})
		return i
	}
	return first(p.Number), first(p.Number + 1)
}

// Compare returns nil if x is exactly the part p of whole, or an error that names the first difference.
func (x *Index) Compare(whole *Index, p Part) error {
	start, end := p.entries(whole)
	for i := range min(x.Len(), end-start) {
		name, want := x.Name(i), whole.Name(start+i)
		switch {
		case !bytes.Equal(name, want) || x.Hashes[i] != whole.Hashes[start+i]:
			return fmt.Errorf("entry %d is %q, want %q", start+i, name, want)
		case x.Counts[i] != whole.Counts[start+i]:
			return fmt.Errorf("%q occurs %d times, want %d", name, x.Counts[i], whole.Counts[start+i])
		case !slices.Equal(x.FilesOf(i), whole.FilesOf(start+i)):
			return fmt.Errorf("%q occurs in %d files, want %d or others", name, len(x.FilesOf(i)),
				len(whole.FilesOf(start+i)))
		}
	}
	if x.Len() != end-start {
		return fmt.Errorf("there are %d identifiers, want %d", x.Len(), end-start)
	}
	if p.Number == 0 && x.Totals != whole.Totals {
		return fmt.Errorf("the totals are %+v, want %+v", x.Totals, whole.Totals)
	}
	return nil
}

// append adds an entry without files. The caller appends the files, and then calls close.
func (x *Index) append(hash uint32, name []byte) {
	x.Hashes = append(x.Hashes, hash)
	x.Names = append(x.Names, name...)
	x.NameEnds = append(x.NameEnds, uint32(len(x.Names)))
	x.Counts = append(x.Counts, 0)
}

// close completes the entry that was appended last.
func (x *Index) close() { x.FileEnds = append(x.FileEnds, uint32(len(x.Files))) }

// grow allocates the slices for the given numbers of entries, name bytes and file numbers.
func (x *Index) grow(entries, names, files int) {
	x.Hashes, x.Counts = make([]uint32, 0, entries), make([]uint32, 0, entries)
	x.NameEnds, x.FileEnds = make([]uint32, 0, entries), make([]uint32, 0, entries)
	x.Names, x.Files = make([]byte, 0, names), make([]uint32, 0, files)
}

// hash returns the hash of a name. It must be the same in every process, because indexes from different processes are
// merged by hash. That rules out hash/maphash, whose seeds are random. A collision is harmless, and only costs a
// comparison of the names.
func hash(name []byte) uint32 {
	const multiplier = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio: odd, and without a pattern in its bits
	h := uint64(len(name))
	for len(name) > 8 {
		h = mix(h^binary.LittleEndian.Uint64(name), multiplier)
		name = name[8:]
	}
	var last uint64
	if n := len(name); n >= 4 {
		last = uint64(binary.LittleEndian.Uint32(name))<<32 | uint64(binary.LittleEndian.Uint32(name[n-4:]))
	} else if n > 0 {
		last = uint64(name[0])<<16 | uint64(name[n/2])<<8 | uint64(name[n-1])
	}
	h = mix(h^last, multiplier)
	return uint32(h>>32) ^ uint32(h)
}

// mix returns the XOR of the two halves of the 128-bit product of a and b.
func mix(a, b uint64) uint64 {
	high, low := bits.Mul64(a, b)
	return high ^ low
}
