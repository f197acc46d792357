package gateway

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"syscall"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/descriptor"
	"github.com/mobula-dev/mobula/internal/platform"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/services/gateway/internal/link"
)

// requestsMax limits the requests for room that the node has not answered. The node lets 4,096 requests of a job wait.
const requestsMax = 16384

// values reads and writes the shared memory of one session in place of its driver. The driver's own pins keep the
// values in place.
//
// Invariant: the relay reaches only the segments that the node has given to this session.
type values struct {
	link *link.Link

	mu       sync.Mutex          // guards the fields below
	asked    map[uint64]uint64   // the bytes of each request for room, by its id
	writable map[uint32]*upload  // the granted segments that have not been filled
	readable map[uint32]*os.File // the segments that the node has announced
}

// upload is a segment that is being filled. Only the goroutine that receives from the relay writes to it.
type upload struct {
	file *os.File
	left uint64
}

func newValues(l *link.Link) *values {
	return &values{
		link:     l,
		asked:    make(map[uint64]uint64),
		writable: make(map[uint32]*upload),
		readable: make(map[uint32]*os.File),
	}
}

// fromDriver looks at a frame on its way to the node.
func (v *values) fromDriver(kind mobulav1.FrameKind, payload []byte) error {
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_GRANT_REQUEST:
		var m mobulav1.GrantRequest
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		v.mu.Lock()
		defer v.mu.Unlock()
		if !m.GetByNode() || len(v.asked) >= requestsMax {
			return &wire.ProtocolError{Reason: "a request for room lacks by_node, or too many are waiting"}
		}
		v.asked[m.GetId()] = m.GetBytes()
		return nil
	case mobulav1.FrameKind_FRAME_KIND_SEGMENT_GONE:
		return v.onGone(payload)
	default:
		return nil
	}
}

// fromNode looks at a frame of the node, and reports whether it goes on to the relay.
func (v *values) fromNode(node *wire.Conn, kind mobulav1.FrameKind, payload []byte) (pass bool, err error) {
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_GRANT:
		return true, v.onGrant(node, payload)
	case mobulav1.FrameKind_FRAME_KIND_SEGMENT:
		return false, v.onSegment(node, payload)
	case mobulav1.FrameKind_FRAME_KIND_SEGMENT_GONE:
		return false, v.onGone(payload)
	default:
		return kind != mobulav1.FrameKind_FRAME_KIND_FREED, nil
	}
}

func (v *values) onGrant(node *wire.Conn, payload []byte) error {
	var m mobulav1.Grant
	if err := m.UnmarshalVT(payload); err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	size := v.asked[m.GetId()]
	delete(v.asked, m.GetId())
	if m.GetError() != nil {
		return nil
	}
	f, err := openGranted(node, &m)
	if err == nil {
		v.writable[m.GetSegment()] = &upload{file: f, left: size}
	}
	return err
}

// openGranted opens a segment that the node has created. The node runs in this process. If it has closed the session
// meanwhile, the descriptor's number may belong to another file by now, so the name is checked.
func openGranted(node *wire.Conn, g *mobulav1.Grant) (*os.File, error) {
	if !platform.Linux || g.GetFile() {
		return node.TakeFile()
	}
	f, err := os.OpenFile(fmt.Sprintf("/proc/self/fd/%d", g.GetNodeFd()), os.O_WRONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	name, err := descriptor.Get(f, func(fd int) (string, error) {
		return os.Readlink(fmt.Sprintf("/proc/self/fd/%d", fd))
	})
	if name != fmt.Sprintf("/memfd:mobula-%d (deleted)", g.GetSegment()) {
		return nil, errors.Join(fmt.Errorf("segment %d has been freed", g.GetSegment()), err, f.Close())
	}
	return f, nil
}

func (v *values) onSegment(node *wire.Conn, payload []byte) error {
	var m mobulav1.Segment
	if err := m.UnmarshalVT(payload); err != nil {
		return err
	}
	f, err := node.TakeFile()
	if err != nil {
		return err
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.readable[m.GetSegment()] != nil {
		return f.Close()
	}
	v.readable[m.GetSegment()] = f
	return nil
}

func (v *values) onGone(payload []byte) error {
	var m mobulav1.SegmentGone
	if err := m.UnmarshalVT(payload); err != nil {
		return err
	}
	v.forget(m.GetSegment())
	return nil
}

// forget closes a segment. Closing memory cannot lose anything, so errors are ignored.
func (v *values) forget(segment uint32) {
	v.mu.Lock()
	f, u := v.readable[segment], v.writable[segment]
	delete(v.readable, segment)
	delete(v.writable, segment)
	v.mu.Unlock()
	if f != nil {
		_ = f.Close()
	}
	if u != nil {
		_ = u.file.Close()
	}
}

// onWrite appends a piece to its segment.
func (v *values) onWrite(payload []byte) error {
	segment, data, err := link.CutID(payload)
	if err != nil {
		return err
	}
	v.mu.Lock()
	u := v.writable[uint32(segment)]
	v.mu.Unlock()
	if u == nil || uint64(len(data)) > u.left {
		return &wire.ProtocolError{Reason: fmt.Sprintf("a piece does not fit the grant of segment %d", segment)}
	}
	if _, err := u.file.Write(data); err != nil {
		return fmt.Errorf("write a value to the object store: %w", err)
	}
	if u.left -= uint64(len(data)); u.left == 0 {
		v.forget(uint32(segment)) // The node announces the segment only after the driver has named it.
	}
	return nil
}

// onRead answers a request for a piece.
func (v *values) onRead(payload []byte) error {
	id, encoded, err := link.CutID(payload)
	if err != nil {
		return err
	}
	var b mobulav1.Block
	if err := b.UnmarshalVT(encoded); err != nil {
		return err
	}
	v.mu.Lock()
	f := v.readable[b.GetSegment()]
	v.mu.Unlock()
	if f == nil || b.GetSize() > link.PieceBytes ||
		v.link.SendPiece(link.KindData, id, io.NewSectionReader(f, int64(b.GetOffset()), int64(b.GetSize())),
			int(b.GetSize())) != nil {
		v.link.SendNow(link.KindData, link.ID(id))
	}
	return nil
}

// close closes all segments. No other method may be in progress.
func (v *values) close() {
	for segment := range v.readable {
		v.forget(segment)
	}
	for segment := range v.writable {
		v.forget(segment)
	}
}
