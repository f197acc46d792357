package session

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// place is the location of a stored value. The node pins the value each time it sends the location to this process. The
// process unpins it the same number of times when the handles are gone, or when memory is short and the node wants to
// spill values to disk. If the process needs the value later, it asks again.
type place struct {
	value    []byte // the encoded Value
	pins     int
	readers  int
	unwanted bool // the place is forgotten when its last reader is done
}

// blockIn returns the block of an encoded Value, or nil if the value is inline. In an inline value, the metadata
// follows the format.
func blockIn(encoded []byte) *mobulav1.Block {
	const meta = 2<<3 | 2 // the tag of the metadata field
	if len(encoded) < 3 || encoded[2] == meta {
		return nil
	}
	var v mobulav1.Value
	if v.UnmarshalVTUnsafe(encoded) != nil {
		return nil
	}
	return v.GetBlock()
}

// placeLocked records the location of a value that the node has pinned.
func (st *store) placeLocked(oid id.Object, value []byte) {
	p := st.places[oid]
	if p == nil {
		p = new(place)
		st.places[oid] = p
		st.known.Store(int64(len(st.places)))
	}
	p.value, p.unwanted = value, false
	p.pins++
}

// readLocked returns the value of an object whose place is known, or nil. The value does not move until EndRead.
func (st *store) readLocked(oid id.Object) []byte {
	p := st.places[oid]
	if p == nil || p.unwanted {
		return nil
	}
	p.readers++
	return p.value
}

// EndRead must be called when the caller has finished reading a value that Await returned.
func (o *Object) EndRead(encoded []byte) {
	if blockIn(encoded) == nil {
		return
	}
	st := &o.s.store
	st.s.mu.Lock()
	pins := 0
	if p := st.places[o.id]; p != nil {
		if p.readers--; p.unwanted {
			pins = st.forgetLocked(o.id)
		}
	}
	st.s.mu.Unlock()
	st.s.releases.addUnpin(o.id, pins)
}

// forgetLocked forgets a place, now or when its last reader is done. It returns how many pins to release.
func (st *store) forgetLocked(oid id.Object) int {
	p := st.places[oid]
	if p == nil {
		return 0
	}
	if p.readers > 0 {
		p.unwanted = true
		return 0
	}
	delete(st.places, oid)
	st.known.Store(int64(len(st.places)))
	return p.pins
}

// forget forgets the places of objects that this process has released. It appends each id to unpin once for each pin.
func (st *store) forget(ids, unpin []byte) []byte {
	if st.known.Load() == 0 {
		return unpin
	}
	st.s.mu.Lock()
	defer st.s.mu.Unlock()
	for len(ids) > 0 {
		oid := id.Object(ids[:id.ObjectSize])
		ids = ids[id.ObjectSize:]
		for range st.forgetLocked(oid) {
			unpin = append(unpin, oid[:]...)
		}
	}
	return unpin
}

// forgetUnread forgets the places that have no reader.
func (st *store) forgetUnread() {
	st.s.mu.Lock()
	var ids []byte
	for oid, p := range st.places {
		if p.readers == 0 {
			ids = append(ids, oid[:]...)
		}
	}
	st.s.mu.Unlock()
	st.s.releases.addForgotten(ids)
}

// SizeOf returns the size of an encoded Value in bytes, whether it is stored or inline.
func SizeOf(encoded []byte) uint64 {
	if b := blockIn(encoded); b != nil {
		return b.GetSize()
	}
	return uint64(len(encoded))
}
