package objects

import (
	"hash/crc32"
	"os"

	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
)

// batchRead is a read of one moved value, whose batch is pinned.
type batchRead struct {
	object id.Object
	value  *ownership.Value
	place  batchPlace
	file   *os.File
	offset uint64
}

// OnDisk reports whether Encoded would have to read a spill file. v may be nil.
func (ov *Overflow) OnDisk(v *ownership.Value) bool {
	return v != nil && v.Residence == ownership.Moved && ov.loaded[v] == nil &&
		ov.Store.IsSpilled(ov.places[v].batch.id)
}

// Encoded returns the encoded value of a ready object, wherever it is. If the value is OnDisk, the read may block, so
// any frequent caller must use load first.
func (ov *Overflow) Encoded(o *ownership.Object) []byte {
	if v := o.Value(); v.Residence != ownership.Moved {
		return v.Encoded
	}
	return ov.readBack(o)
}

// readBack is Encoded for a moved value.
func (ov *Overflow) readBack(o *ownership.Object) []byte {
	if encoded := ov.loaded[o.Value()]; encoded != nil {
		return encoded
	}
	r := ov.pin(o)
	defer ov.unpin(r)
	return ov.read(r)
}

// load reads moved values in the background, and calls then. During that call, the values are not OnDisk.
func (ov *Overflow) load(objects []*ownership.Object, then func()) {
	reads := make([]batchRead, len(objects))
	for i, o := range objects {
		reads[i] = ov.pin(o)
	}
	ov.Loop.GoBackground(func() {
		loaded := make(map[*ownership.Value][]byte, len(reads))
		for _, r := range reads {
			loaded[r.value] = ov.read(r)
		}
		ov.Loop.Locked(func() {
			for _, r := range reads {
				ov.unpin(r)
			}
			ov.loaded = loaded
			then()
			ov.loaded = nil
		})
	})
}

// pin keeps the batch of a moved value in its place until unpin.
func (ov *Overflow) pin(o *ownership.Object) batchRead {
	place := ov.places[o.Value()]
	p, err := ov.Store.Pin(ov.client.session, place.batch.id)
	if err != nil {
		panic("invariant: " + err.Error())
	}
	return batchRead{
		object: o.ID,
		value:  o.Value(),
		place:  place,
		file:   FileOf(p.Descriptor),
		offset: p.Block.Offset + uint64(place.offset),
	}
}

func (ov *Overflow) unpin(r batchRead) {
	if err := ov.Store.Unpin(ov.client.session, r.place.batch.id); err != nil {
		panic("invariant: " + err.Error())
	}
}

// read returns the encoded value, or an encoded error if the value is corrupt. It does not need the lock.
func (ov *Overflow) read(r batchRead) []byte {
	encoded := make([]byte, r.value.Size)
	if _, err := r.file.ReadAt(encoded, int64(r.offset)); err != nil || crc32.ChecksumIEEE(encoded) != r.place.sum {
		ov.Log.Warn("a spilled value is corrupt", "object", r.object, "error", err)
		return errorvalue.Encode(unreadable(r.object, objectstore.Damaged))
	}
	return encoded
}
