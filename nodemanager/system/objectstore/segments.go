package objectstore

import (
	"cmp"
	"maps"
	"slices"

	"github.com/mobula-dev/mobula/internal/segment"
)

// seg is a segment that has been granted, or a spill file.
type seg struct {
	id              uint32
	length          uint64
	memory          uint64   // accounted size: the length or, once the writer is dead, the allocated memory
	owner           *session // the writer; nil once it is dead, after which no objects are added
	job             *job
	registered      bool
	descriptor      Descriptor
	giveBackHandled bool    // since the last seal, it was recalled, or was registered while a request waited
	places          []place // locations of its objects, sorted by offset
	readers         map[Session]struct{}

	first        *object // head of the list of its objects
	pinned       int     // number of pinned objects
	older, newer *seg    // the store's LRU list
	spilling     bool    // some of its objects are being written to disk
	file         bool    // it is a spill file and uses none of the store's memory
	fallback     bool    // it is a file that a client writes; see fallback.go
	disk         uint64  // disk space of a spill file
}

// link adds an object to the segment's list, and unlink removes it.
func (sg *seg) link(o *object) {
	o.previous, o.next = nil, sg.first
	if sg.first != nil {
		sg.first.previous = o
	}
	sg.first = o
}

func (sg *seg) unlink(o *object) {
	if o.previous != nil {
		o.previous.next = o.next
	} else {
		sg.first = o.next
	}
	if o.next != nil {
		o.next.previous = o.previous
	}
	o.next, o.previous = nil, nil
}

// place is the location of an object in its segment. It has no pointers, so moving places needs no write barriers.
type place struct{ offset, end uint64 }

// Register adds the descriptor of a granted segment, which the caller has checked with segment.Check. On success the
// store owns the descriptor. After an error the caller still owns it.
func (s *Store) Register(sid Session, number uint32, length uint64, d Descriptor) error {
	c, err := s.client(sid)
	if err != nil {
		return err
	}
	sg := c.segments[number]
	switch {
	case sg == nil:
		return protocolError(sid, "announces segment %d, which it was not granted", number)
	case sg.registered:
		return protocolError(sid, "announces segment %d again", number)
	case sg.length != length:
		return protocolError(sid, "announces segment %d of %d bytes, but %d were granted", number, length, sg.length)
	}
	sg.registered, sg.descriptor, sg.giveBackHandled = true, d, s.waiting > 0
	return nil
}

// SharedWith returns the descriptor of a segment that a session writes or has been given to read. Otherwise it returns
// nil.
func (s *Store) SharedWith(sid Session, number uint32) Descriptor {
	if c := s.sessions[sid]; c != nil && (c.reads[number] != nil || c.segments[number] != nil) {
		return s.segments[number].descriptor
	}
	return nil
}

// GiveBack removes an empty segment or an unused grant.
func (s *Store) GiveBack(sid Session, number uint32) error {
	c, err := s.client(sid)
	if err != nil {
		return err
	}
	sg := c.segments[number]
	if sg == nil {
		return protocolError(sid, "gives back segment %d, which it does not have", number)
	}
	if len(sg.places) > 0 {
		return protocolError(sid, "gives back segment %d, which still contains %d objects", number, len(sg.places))
	}
	s.drop(sg)
	s.admit()
	return nil
}

// Shrink answers the effect Orphaned with the memory that is really allocated to a segment. The segment may be gone by
// then.
func (s *Store) Shrink(number uint32, memory uint64) {
	sg := s.segments[number]
	if sg == nil || sg.owner != nil || memory >= sg.memory {
		return
	}
	s.used -= sg.memory - memory
	sg.job.segmentBytes -= sg.memory - memory
	sg.memory = memory
	s.admit()
}

// drop removes a segment that has no objects.
func (s *Store) drop(sg *seg) {
	if len(sg.places) > 0 {
		panic("invariant: a segment with objects is dropped")
	}
	delete(s.segments, sg.id)
	if sg.file {
		s.disk -= sg.disk
	}
	s.unlink(sg)
	if sg.owner != nil {
		delete(sg.owner.segments, sg.id)
		sg.owner.segmentBytes -= sg.memory
	}
	for _, reader := range slices.Sorted(maps.Keys(sg.readers)) {
		delete(s.sessions[reader].reads, sg.id)
		s.effects = append(s.effects, Effect{Kind: SegmentGone, Session: reader, Segment: sg.id})
	}
	if sg.registered {
		s.effects = append(s.effects, Effect{
			Kind: CloseDescriptor, Segment: sg.id, Length: sg.length, Descriptor: sg.descriptor,
		})
	}
	s.used -= sg.memory
	sg.job.segments--
	sg.job.segmentBytes -= sg.memory
	s.removeJobIfEmpty(sg.job)
}

// checkBlock checks that a block is valid and overlaps no object, and returns its index in places.
func (sg *seg) checkBlock(sid Session, b segment.Block) (index int, err error) {
	switch {
	case b.Size == 0 || b.Offset%blockAlign != 0:
		return 0, protocolError(sid, "block %v is empty or does not start at a multiple of %d", b, blockAlign)
	case b.Offset > sg.length || b.Size > sg.length-b.Offset:
		return 0, protocolError(sid, "block %v reaches beyond its segment of %d bytes", b, sg.length)
	case len(sg.places) >= objectsPerSegmentMax:
		return 0, protocolError(sid, "segment %d has %d objects, which is the maximum", sg.id, len(sg.places))
	}
	i := sg.indexOf(b.Offset)
	if i > 0 && sg.places[i-1].end > b.Offset {
		return 0, protocolError(sid, "block %v overlaps an object at [%d:%d]", b,
			sg.places[i-1].offset, sg.places[i-1].end)
	}
	if i < len(sg.places) && b.End() > sg.places[i].offset {
		return 0, protocolError(sid, "block %v overlaps an object at [%d:%d]", b, sg.places[i].offset, sg.places[i].end)
	}
	return i, nil
}

// indexOf returns the index of the first object that starts at or after the offset.
func (sg *seg) indexOf(offset uint64) int {
	i, _ := slices.BinarySearchFunc(sg.places, offset, func(p place, at uint64) int {
		return cmp.Compare(p.offset, at)
	})
	return i
}
