package objects

import (
	"encoding/binary"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
)

// If the refs of a stored value do not fit into a frame, its encoded form has wire.RefsOmitted instead. The node of the
// writer reads them from the stored layout. A peer gets them in notices before the value, because it must hold them
// before it has the bytes.

// RefsMax is the largest number of refs in a value. It bounds how long one value holds the node's lock.
const RefsMax = 1 << 20 // limits.md: refsInValue

// storedRefs returns the ids in the stored layout of a value that a session has written. If there are more than
// RefsMax, it returns only their number.
func (st *Storage) storedRefs(s *kernel.Session, b *mobulav1.Block) (ids []byte, count uint64, err error) {
	d := st.Store.SharedWith(objectstore.Session(s.ID), b.GetSegment())
	if d == nil {
		return nil, 0, &wire.ProtocolError{
			Reason: fmt.Sprintf("value in segment %d, which the session does not have", b.GetSegment()),
		}
	}
	var header [64]byte // See docs/internals/values.md.
	if _, err := FileOf(d).ReadAt(header[:], int64(b.GetOffset())); err != nil {
		return nil, 0, &wire.ProtocolError{Reason: "the header of a stored value cannot be read: " + err.Error()}
	}
	start := uint64(len(header)) + 8*uint64(binary.LittleEndian.Uint32(header[24:]))
	if count = uint64(binary.LittleEndian.Uint32(header[28:])); count > RefsMax {
		return nil, count, nil
	}
	ids = make([]byte, count*id.ObjectSize)
	if _, err := FileOf(d).ReadAt(ids, int64(b.GetOffset()+start)); err != nil || start+uint64(len(ids)) > b.GetSize() {
		return nil, 0, &wire.ProtocolError{Reason: "the refs of a stored value reach beyond its end"}
	}
	return ids, count, nil
}

// tooManyRefsValue returns the error that replaces a value with more than RefsMax refs.
func tooManyRefsValue(count uint64) *ownership.Value {
	return FailedValue(errorvalue.Encode(&mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_BAD_VALUE,
		Message:   fmt.Sprintf("a value has %d refs, but the limit is %d", count, RefsMax),
		Execution: mobulav1.Execution_EXECUTION_FAILED,
		Hint:      "put parts of the value, and pass their refs",
	}))
}
