package index

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/mobula-dev/mobula/examples/wordindex/lexer"
)

// keywords are not identifiers. Every builder gives them the lowest numbers, so that no extra lookup is needed to
// recognize them.
var keywords = [...]string{
	"break", "case", "chan", "const", "continue", "default", "defer", "else", "fallthrough", "for", "func", "go",
	"goto", "if", "import", "interface", "map", "package", "range", "return", "select", "struct",
	"switch", "type", "var",
}

// Builder builds an index from files that are added one at a time. It is not safe for concurrent use.
//
// Names are numbered in the order of their first occurrence. A hash table with open addressing maps a name to its
// number. The builder's slices contain no pointers, so the garbage collector does not scan them.
type Builder struct {
	totals Totals
	lexer  lexer.Lexer

	names   []byte // all names, concatenated
	entries []entry
	// table has a name's hash in the upper half of a slot, and its number plus one in the lower half. A free slot is 0.
	// The length is a power of two.
	table []uint64
	uses  []use // in the order of files
}

// entry has the position and the counts of one name.
type entry struct {
	start, end uint32 // the position of the name in Builder.names
	hash       uint32
	count      uint32
	files      uint32 // number of files in which it occurs
	last       uint32 // number of the last such file, plus one
}

// use says that a name occurs in a file.
type use struct{ name, file uint32 }

// NewBuilder returns an empty builder.
func NewBuilder() *Builder {
	b := &Builder{table: make([]uint64, 1<<15)}
	b.start()
	return b
}

// start gives the keywords their numbers.
func (b *Builder) start() {
	for _, k := range keywords {
		b.number([]byte(k))
	}
}

// Add indexes a file. Files must be added in ascending order of their numbers. The text is not kept.
func (b *Builder) Add(file uint32, text []byte) {
	b.lexer.Reset(text)
	identifiers := 0
	for name := b.lexer.Next(); name != nil; name = b.lexer.Next() {
		identifiers++
		n := b.number(name)
		e := &b.entries[n]
		e.count++
		if e.last != file+1 {
			e.last = file + 1
			e.files++
			b.uses = append(b.uses, use{n, file})
		}
	}
	b.totals.Add(Totals{
		Files: 1, Bytes: len(text), Lines: bytes.Count(text, []byte{'\n'}),
		CommentBytes: b.lexer.CommentBytes, StringBytes: b.lexer.StringBytes, Identifiers: identifiers,
	})
}

// number returns the number of a name. It assigns the next number to a new name.
func (b *Builder) number(name []byte) uint32 {
	h := hash(name)
	mask := uint32(len(b.table) - 1)
	at := h & mask
	for ; b.table[at] != 0; at = (at + 1) & mask {
		if b.table[at]>>32 != uint64(h) {
			continue
		}
		n := uint32(b.table[at]) - 1
		if e := &b.entries[n]; string(b.names[e.start:e.end]) == string(name) {
			return n
		}
	}
	n := uint32(len(b.entries))
	start := uint32(len(b.names))
	b.names = append(b.names, name...)
	b.entries = append(b.entries, entry{start: start, end: uint32(len(b.names)), hash: h})
	b.table[at] = uint64(h)<<32 | uint64(n+1)
	if len(b.entries) > len(b.table)/2 {
		b.rehash()
	}
	return n
}

// rehash doubles the table.
func (b *Builder) rehash() {
	b.table = make([]uint64, 2*len(b.table))
	mask := uint32(len(b.table) - 1)
	for n := range b.entries {
		h := b.entries[n].hash
		at := h & mask
		for b.table[at] != 0 {
			at = (at + 1) & mask
		}
		b.table[at] = uint64(h)<<32 | uint64(n+1)
	}
}

// Reset empties the builder. It keeps the allocated memory, so it is much cheaper than NewBuilder.
func (b *Builder) Reset() {
	clear(b.table)
	*b = Builder{names: b.names[:0], entries: b.entries[:0], table: b.table, uses: b.uses[:0]}
	b.start()
}

// Index returns the index of the files that were added. It shares no memory with the builder.
func (b *Builder) Index() *Index {
	order := b.order()
	x := &Index{Totals: b.totals}
	x.grow(len(order), len(b.names), 0)
	next := make([]uint32, len(b.entries)) // where the next file of each name goes in Files
	total := uint32(0)
	for _, n := range order {
		e := &b.entries[n]
		x.append(e.hash, b.names[e.start:e.end])
		x.Counts[x.Len()-1] = e.count
		next[n] = total
		total += e.files
		x.FileEnds = append(x.FileEnds, total)
	}
	x.Files = make([]uint32, total)
	for _, u := range b.uses {
		if u.name >= uint32(len(keywords)) {
			x.Files[next[u.name]] = u.file
			next[u.name]++
		}
	}
	for _, e := range b.entries[:len(keywords)] {
		x.Totals.Keywords += int(e.count)
	}
	x.Totals.Identifiers -= x.Totals.Keywords
	return x
}

// order returns the numbers of all names except keywords, in the order of an index's entries.
func (b *Builder) order() []uint32 {
	// The hash is in the upper half of each key, because integers sort several times faster than names.
	keys := make([]uint64, 0, len(b.entries)-len(keywords))
	for n := len(keywords); n < len(b.entries); n++ {
		keys = append(keys, uint64(b.entries[n].hash)<<32|uint64(n))
	}
	slices.Sort(keys)
	order := make([]uint32, len(keys))
	for i, k := range keys {
		order[i] = uint32(k)
	}
	for i := 0; i < len(keys); {
		j := i + 1
		for j < len(keys) && keys[j]>>32 == keys[i]>>32 {
			j++
		}
		if j > i+1 { // different names with the same hash
			slices.SortFunc(order[i:j], func(p, q uint32) int { return b.compare(p, q) })
		}
		i = j
	}
	return order
}

// compare orders two names by their bytes.
func (b *Builder) compare(p, q uint32) int {
	return cmp.Compare(b.name(p), b.name(q))
}

func (b *Builder) name(n uint32) string { return string(b.names[b.entries[n].start:b.entries[n].end]) }
