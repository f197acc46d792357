package service

import (
	"encoding/binary"
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// If the refs of a stored value do not fit into a frame, its encoded form has wire.RefsOmitted instead. The node of the
// writer reads them from the stored layout. A peer gets them in notices before the value, because it must hold them
// before it has the bytes.

// refsMax is the largest number of refs in a value. It bounds how long one value holds the node's lock.
const refsMax = 1 << 20 // limits.md: refsInValue

// storedRefs returns the ids in the stored layout of a value that a session has written. If there are more than
// refsMax, it returns only their number.
func (sd *storeDriver) storedRefs(s *session, b *mobulav1.Block) (ids []byte, count uint64, err error) {
	d := sd.store.SharedWith(objectstore.Session(s.id), b.GetSegment())
	if d == nil {
		return nil, 0, &wire.ProtocolError{
			Reason: fmt.Sprintf("value in segment %d, which the session does not have", b.GetSegment()),
		}
	}
	var header [64]byte // See docs/internals/values.md.
	if _, err := fileOf(d).ReadAt(header[:], int64(b.GetOffset())); err != nil {
		return nil, 0, &wire.ProtocolError{Reason: "the header of a stored value cannot be read: " + err.Error()}
	}
	start := uint64(len(header)) + 8*uint64(binary.LittleEndian.Uint32(header[24:]))
	if count = uint64(binary.LittleEndian.Uint32(header[28:])); count > refsMax {
		return nil, count, nil
	}
	ids = make([]byte, count*id.ObjectSize)
	if _, err := fileOf(d).ReadAt(ids, int64(b.GetOffset()+start)); err != nil || start+uint64(len(ids)) > b.GetSize() {
		return nil, 0, &wire.ProtocolError{Reason: "the refs of a stored value reach beyond its end"}
	}
	return ids, count, nil
}

// tooManyRefsValue returns the error that replaces a value with more than refsMax refs.
func tooManyRefsValue(count uint64) *ownership.Value {
	return failedValue(errorvalue.Encode(&mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_BAD_VALUE,
		Message:   fmt.Sprintf("a value has %d refs, but the limit is %d", count, refsMax),
		Execution: mobulav1.Execution_EXECUTION_FAILED,
		Hint:      "put parts of the value, and pass their refs",
	}))
}

// announceOmittedRefs tells a peer the refs of the value in the next frame, if they are too many for that frame.
func announceOmittedRefs(loop *eventLoop, l *link, refs []*ownership.Object) {
	if len(refs) <= wire.RefsPerFrame {
		return
	}
	for part := range slices.Chunk(refs, wire.RefsPerFrame) {
		m := &mobulav1.ObjectsAt{ObjectIds: make([]byte, 0, len(part)*id.ObjectSize)}
		for _, o := range part {
			m.ObjectIds = append(m.ObjectIds, o.ID[:]...)
		}
		loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_NOTICE, &mobulav1.Notice{Owner: m})
	}
}
