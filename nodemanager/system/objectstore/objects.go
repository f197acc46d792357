package objectstore

import (
	"bytes"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/segment"
)

var (
	// ErrUnknownObject means that the store does not have the object.
	ErrUnknownObject = errors.New("object is not in the store")
	// ErrExists means that the object was already sealed at another location. The first copy is kept, even if it was
	// freed and is only still being read, and Lookup returns its location. The writer is told that the space of the
	// second copy is free.
	ErrExists = errors.New("object is already in the store")
	// ErrNotPinned means that a session tried to unpin an object that it has not pinned.
	ErrNotPinned = errors.New("object is not pinned by the session")
)

// Meta describes a sealed object. All fields but Header are for reports on what fills the store.
type Meta struct {
	// Holder is the session for which the object was created, and which is asked to collect garbage. If it is 0 or a
	// closed session, the writer is used.
	Holder Session
	// CallSite is the source location that created the object.
	CallSite string
	// Name is the function that produced the object, or empty for a put.
	Name string
	// Header is the encoded value to which the bytes belong, or nil. The store never reads it.
	Header []byte
}

// object is a sealed object.
type object struct {
	id     id.Object
	block  segment.Block
	seg    *seg
	meta   Meta
	pins   uint64 // pins of all sessions, plus argPins
	freed  bool   // it has no holds, and is removed with its last pin unless it is cached
	cached bool   // it is a cached copy
	reused bool   // it has had a cache hit

	argPins uint64 // number of running tasks that have it as an argument

	next, previous *object // the segment's unordered list of objects
	sum            uint32  // checksum of a spilled object
	file           FileState
}

// memory returns how much of the store's memory the object uses.
func (o *object) memory() uint64 {
	if o.seg.file {
		return 0
	}
	return o.block.Size
}

// FileState is the verification state of a spilled object.
type FileState uint8

const (
	// Unverified: the checksum has not been checked. The caller that pins the object checks it and calls Verified.
	Unverified FileState = iota
	// Intact: the checksum matches.
	Intact
	// Damaged: the checksum does not match.
	Damaged
)

// Placement tells a reader where to find an object.
type Placement struct {
	// Block is the object's location.
	Block segment.Block
	// Share means that the session does not have the segment yet. Descriptor must be sent before the location.
	Share bool
	// Length is the length of the segment.
	Length uint64
	// Descriptor is the segment's descriptor. It stays open until the effect CloseDescriptor.
	Descriptor Descriptor
	// File means that the segment is a spill file. State and Sum are then the object's verification state and checksum.
	File  bool
	State FileState
	Sum   uint32
	// Header is that of the object's Meta.
	Header []byte
}

// Seal adds an object that its writer has completed. It is idempotent. It returns ErrExists if the object is already
// stored at another location.
func (s *Store) Seal(sid Session, oid id.Object, b segment.Block, m Meta) error {
	c, err := s.client(sid)
	if err != nil {
		return err
	}
	sg := c.segments[b.Segment]
	if sg == nil || !sg.registered {
		return protocolError(sid, "seals object %v in segment %d, which it has not announced", oid, b.Segment)
	}
	before := s.objects[oid]
	if before != nil && before.block == b && !before.freed {
		return nil
	}
	i, err := sg.checkBlock(sid, b)
	if err != nil {
		return err
	}
	if before != nil {
		s.uncache(before)
		before.freed = false // the object is held again
		s.queueFreed(c, b)
		return fmt.Errorf("seal object %v: %w", oid, ErrExists)
	}
	h := s.sessions[m.Holder]
	if h == nil {
		h, m.Holder = c, sid
	}
	o := &object{id: oid, block: b, seg: sg, meta: m}
	s.objects[oid] = o
	sg.places = slices.Insert(sg.places, i, place{offset: b.Offset, end: b.End()})
	sg.link(o)
	s.markUsed(sg)
	sg.giveBackHandled = false
	s.totals.sealed++
	if sg.file {
		o.file = Intact // It has no checksum, because the node has never seen its bytes.
		s.totals.diskBytes += b.Size
		s.totals.spilled += b.Size
		return nil
	}
	h.heldBytes += b.Size
	sg.job.objectBytes += b.Size
	c.liveBytes += b.Size
	s.totals.objectBytes += b.Size
	return nil
}

// Pin keeps an object in place for a session that will read it, until Unpin is called or the session closes. Pins are
// counted. The session may belong to another job than the object, because the store does not check access.
func (s *Store) Pin(sid Session, oid id.Object) (Placement, error) {
	p, c, o, err := s.placementFor(sid, oid)
	if err != nil {
		return Placement{}, err
	}
	s.addPin(o)
	if c.pins[o] == 0 {
		c.pinnedBytes += o.memory()
		s.totals.pinned++
	}
	c.pins[o]++
	return p, nil
}

// PinArg is like Pin, for an argument of a running task. The object stays in place until UnpinArg, regardless of the
// session's own pins.
func (s *Store) PinArg(sid Session, oid id.Object) (Placement, error) {
	p, _, o, err := s.placementFor(sid, oid)
	if err != nil {
		return Placement{}, err
	}
	s.addPin(o)
	o.argPins++
	return p, nil
}

// UnpinArg reverses PinArg. It does nothing if PinArg failed.
func (s *Store) UnpinArg(oid id.Object) {
	o := s.objects[oid]
	if o == nil || o.argPins == 0 {
		return
	}
	o.argPins--
	s.dropPins(o, 1)
	s.admit()
}

// addPin adds one pin to an object. dropPins removes n pins.
func (s *Store) addPin(o *object) {
	if o.pins == 0 {
		o.seg.pinned++
		s.totals.pinnedBytes += o.memory()
	}
	o.pins++
	s.markUsed(o.seg)
}

func (s *Store) dropPins(o *object, n uint64) {
	if o.pins -= n; o.pins > 0 {
		return
	}
	s.totals.pinnedBytes -= o.memory()
	o.seg.pinned--
	s.markUsed(o.seg)
	if o.freed && !o.cached {
		s.remove(o)
	}
}

// placementFor returns an object's placement for a session, and registers the session as a reader of the segment.
func (s *Store) placementFor(sid Session, oid id.Object) (p Placement, c *session, o *object, err error) {
	if c, err = s.client(sid); err != nil {
		return p, c, o, err
	}
	if o = s.objects[oid]; o == nil {
		return p, c, nil, fmt.Errorf("pin object %v: %w", oid, ErrUnknownObject)
	}
	sg := o.seg
	p = Placement{
		Block: o.block, Length: sg.length, Descriptor: sg.descriptor, File: sg.file, State: o.file, Sum: o.sum,
		Header: o.meta.Header,
	}
	if _, ok := sg.readers[sid]; !ok {
		if sg.readers == nil {
			sg.readers = make(map[Session]struct{})
		}
		sg.readers[sid] = struct{}{}
		c.reads[sg.id] = sg
		p.Share = true
	}
	return p, c, o, nil
}

// Unpin drops one pin of a session.
func (s *Store) Unpin(sid Session, oid id.Object) error {
	c, err := s.client(sid)
	if err != nil {
		return err
	}
	o := s.objects[oid]
	if o == nil || c.pins[o] == 0 {
		return fmt.Errorf("unpin object %v of session %d: %w", oid, sid, ErrNotPinned)
	}
	s.unpin(c, o, 1)
	if o.pins == 0 && !o.freed {
		s.totals.unpinned++
	}
	s.admit()
	return nil
}

func (s *Store) unpin(c *session, o *object, n uint32) {
	c.pins[o] -= n
	if c.pins[o] == 0 {
		delete(c.pins, o)
		c.pinnedBytes -= o.memory()
	}
	s.dropPins(o, uint64(n))
}

// Free records that an object has no holds any more. The object is removed at once, or when its last pin is dropped.
// Free reports whether the store had the object.
func (s *Store) Free(oid id.Object) bool {
	o := s.objects[oid]
	if o == nil || o.freed {
		return false
	}
	o.freed = true
	if o.pins == 0 {
		s.remove(o)
		s.admit()
	}
	return true
}

// remove removes an object that has no holds and no pins.
func (s *Store) remove(o *object) {
	delete(s.objects, o.id)
	s.totals.freed++
	s.stuckSince = time.Time{}
	s.removeFromSegment(o)
}

// removeFromSegment takes an object out of its segment.
func (s *Store) removeFromSegment(o *object) {
	sg := o.seg
	i := sg.indexOf(o.block.Offset)
	sg.places = slices.Delete(sg.places, i, i+1)
	sg.unlink(o)
	if sg.file {
		s.removeFromFile(sg, o.block)
		return
	}
	sg.job.objectBytes -= o.block.Size
	if h := s.sessions[o.meta.Holder]; h != nil {
		h.heldBytes -= o.block.Size
	}
	s.totals.objectBytes -= o.block.Size
	if sg.owner != nil {
		sg.owner.liveBytes -= o.block.Size
		s.queueFreed(sg.owner, o.block)
		if s.waiting > 0 && len(sg.places) == 0 {
			s.queueGiveBack(sg)
		}
	} else if len(sg.places) == 0 {
		s.drop(sg)
	}
}

// queueFreed adds a block to the batch of freed blocks that is reported to its writer.
func (s *Store) queueFreed(c *session, b segment.Block) {
	s.markDirty(c)
	c.freed = append(c.freed, b)
}

// markDirty records that a session has a pending notification.
func (s *Store) markDirty(c *session) {
	if len(c.freed) == 0 && !c.giveBack {
		s.dirty = append(s.dirty, c)
	}
}

// sortedObjects returns objects in order of their ids, so that effects do not depend on map order.
func sortedObjects(objects iter.Seq[*object]) []*object {
	return slices.SortedFunc(objects, func(a, b *object) int { return bytes.Compare(a.id[:], b.id[:]) })
}
