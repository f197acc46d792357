package ownership

import (
	"encoding/binary"
	"iter"
	"math/bits"
	"slices"

	"github.com/mobula-dev/mobula/internal/id"
)

// index finds objects by id. It is a set of hash tables of pointers, with linear probing. A Go map would store every id
// twice and leave a third of its slots empty, which takes 80 MB instead of 25 MB for a million objects. There are many
// tables so that each stays small, because a growing table is rehashed under the node's lock.
type index struct {
	seed   Seed
	tables [256]table
	n      int
}

// table is one hash table. Its number of slots is a power of two, and at least a quarter of them are empty. No slot
// between an object's hash position and its actual position is empty.
type table struct {
	slots []*Object
	// hashes has the hash of the object in each slot, or 0. A search reads them instead of the objects, which are
	// seldom in the cache.
	hashes []uint32
	n      int
}

// tableMin is the initial number of slots in a table.
const tableMin = 8

// Seed keeps clients from choosing ids that collide in the index. The caller must supply random values.
type Seed [2]uint64

// place returns an id's table and its hash, which is not 0. The lower bits of the hash select the slot.
//
// The last byte of the task's id does not select the table. A client counts its tasks there, so a batch of them needs
// only one table in the cache.
func (x *index) place(oid *id.Object) (*table, uint32) {
	// From wyhash; any constants with about half of their bits set would do.
	const p, q = 0xa0761d6478bd642f, 0xe7037ed1a0b428db
	low, high := binary.LittleEndian.Uint64(oid[:8]), binary.LittleEndian.Uint64(oid[8:16])
	h := mix(mix(low^x.seed[0]^p, high<<8^x.seed[1]^q)^uint64(binary.LittleEndian.Uint32(oid[16:])), p)
	return &x.tables[h>>56], uint32(mix(h^high>>56, q)) | 1<<31
}

func mix(a, b uint64) uint64 {
	high, low := bits.Mul64(a, b)
	return high ^ low
}

// find returns the slot that holds the object with that id, or the empty slot where it belongs. The table must have
// slots.
func (t *table) find(oid *id.Object, hash uint32) uint32 {
	mask := uint32(len(t.hashes) - 1)
	at := hash & mask
	for t.hashes[at] != 0 && (t.hashes[at] != hash || t.slots[at].ID != *oid) {
		at = (at + 1) & mask
	}
	return at
}

// get returns the object with that id, or nil.
func (x *index) get(oid id.Object) *Object {
	t, hash := x.place(&oid)
	if t.n == 0 {
		return nil
	}
	if at := t.find(&oid, hash); t.hashes[at] != 0 {
		return t.slots[at]
	}
	return nil
}

// add inserts an object under an id. It returns false if the id is already in use.
func (x *index) add(o *Object, oid id.Object) bool {
	t, hash := x.place(&oid)
	if 4*(t.n+1) > 3*len(t.slots) {
		t.grow()
	}
	at := t.find(&oid, hash)
	if t.hashes[at] != 0 {
		return false
	}
	t.slots[at], t.hashes[at] = o, hash
	t.n++
	x.n++
	return true
}

func (t *table) grow() {
	old, size := *t, max(tableMin, 2*len(t.slots))
	t.slots, t.hashes = make([]*Object, size), make([]uint32, size)
	for i, hash := range old.hashes {
		if hash != 0 {
			at := t.find(&old.slots[i].ID, hash)
			t.slots[at], t.hashes[at] = old.slots[i], hash
		}
	}
}

// remove deletes an object if it is in the index, and moves back the objects that it had displaced.
func (x *index) remove(o *Object) {
	t, hash := x.place(&o.ID)
	if t.n == 0 {
		return
	}
	hole := t.find(&o.ID, hash)
	if t.slots[hole] != o {
		return
	}
	mask := uint32(len(t.slots) - 1)
	for i := (hole + 1) & mask; t.hashes[i] != 0; i = (i + 1) & mask {
		if (i-t.hashes[i])&mask >= (i-hole)&mask {
			t.slots[hole], t.hashes[hole] = t.slots[i], t.hashes[i]
			hole = i
		}
	}
	t.slots[hole], t.hashes[hole] = nil, 0
	t.n--
	x.n--
}

// all yields every object, in unspecified order. An object removed during the iteration is not yielded, and an added
// object may or may not be.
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
