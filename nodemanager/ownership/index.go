package ownership

import (
	"encoding/binary"
	"iter"
	"math"
	"math/bits"
	"slices"

	"github.com/mobula-dev/mobula/internal/id"
)

// index finds objects by id. It is a set of hash tables of pointers, with linear probing. A Go map would store every id twice and leave
// a third of its slots empty, which takes 80 MB instead of 17 MB for a million objects. There are many tables so that each stays small,
// because a growing table is rehashed under the node's lock.
type index struct {
	seed   Seed
	tables [256]table
	n      int
}

// table is one hash table. Its number of slots is a power of two, and at least a quarter of them are empty. No slot between an object's
// hash position and its actual position is empty.
type table struct {
	slots []*Object
	n     int
}

// tableMin is the initial number of slots in a table.
const tableMin = 8

// Seed keeps clients from choosing ids that collide in the index. The caller must supply random values.
type Seed [2]uint64

// place returns an id's table and its hash. The lower bits of the hash select the slot.
func (x *index) place(oid id.Object) (*table, int) {
	const p, q = 0xa0761d6478bd642f, 0xe7037ed1a0b428db // from wyhash; any constants with about half of their bits set would do
	low, high := binary.LittleEndian.Uint64(oid[:8]), binary.LittleEndian.Uint64(oid[8:16])
	a, b := bits.Mul64(low^x.seed[0]^p, high^x.seed[1]^q)
	a, b = bits.Mul64(a^b^uint64(oid.Index()), p)
	h := a ^ b
	return &x.tables[h>>56], int(h & math.MaxInt32)
}

// find returns the slot that holds the object with that id, or the empty slot where it belongs. The table must have slots.
func (t *table) find(oid id.Object, at int) int {
	for mask := len(t.slots) - 1; ; at++ {
		if at &= mask; t.slots[at] == nil || t.slots[at].ID == oid {
			return at
		}
	}
}

// get returns the object with that id, or nil.
func (x *index) get(oid id.Object) *Object {
	t, at := x.place(oid)
	if t.n == 0 {
		return nil
	}
	return t.slots[t.find(oid, at)]
}

// add inserts an object under an id. It returns false if the id is already in use.
func (x *index) add(o *Object, oid id.Object) bool {
	t, at := x.place(oid)
	if 4*(t.n+1) > 3*len(t.slots) {
		x.grow(t)
	}
	at = t.find(oid, at)
	if t.slots[at] != nil {
		return false
	}
	t.slots[at] = o
	t.n++
	x.n++
	return true
}

func (x *index) grow(t *table) {
	old := t.slots
	t.slots = make([]*Object, max(tableMin, 2*len(old)))
	for _, o := range old {
		if o != nil {
			_, at := x.place(o.ID)
			t.slots[t.find(o.ID, at)] = o
		}
	}
}

// remove deletes an object if it is in the index, and moves back the objects that it had displaced.
func (x *index) remove(o *Object) {
	t, at := x.place(o.ID)
	if t.n == 0 {
		return
	}
	hole := t.find(o.ID, at)
	if t.slots[hole] != o {
		return
	}
	mask := len(t.slots) - 1
	t.slots[hole] = nil
	t.n--
	x.n--
	for i := (hole + 1) & mask; t.slots[i] != nil; i = (i + 1) & mask {
		_, home := x.place(t.slots[i].ID)
		if (i-home)&mask >= (i-hole)&mask {
			t.slots[hole], t.slots[i] = t.slots[i], nil
			hole = i
		}
	}
}

// all yields every object, in unspecified order. An object removed during the iteration is not yielded, and an added object may or may
// not be.
func (x *index) all() iter.Seq[*Object] {
	return func(yield func(*Object) bool) {
		for i := range x.tables {
			for _, o := range slices.Clone(x.tables[i].slots) {
				if o != nil && x.get(o.ID) == o && !yield(o) {
					return
				}
			}
		}
	}
}
