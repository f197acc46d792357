package objects

import (
	"bytes"
	"fmt"
	"os"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/descriptor"
	"github.com/mobula-dev/mobula/internal/platform"
	"github.com/mobula-dev/mobula/internal/segment"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
)

// A client that cannot create shared memory, such as one on Node.js, asks the node to create a segment for each object.
// The client opens the segment through the node's descriptor in /proc, and writes it as a file. When the client sends
// the object, the node seals the segment against further writes. Until then no other client knows the segment. A
// portable node has no /proc, so it sends the descriptor beside the grant, or else the client writes with BlockCopy.

// nodeSegments holds the segments that the node has created for a session, and the session's requests for more.
type nodeSegments struct {
	asked    map[uint64]bool
	segments map[uint32]segment.NodeAllocated
}

// nodeSegmentsOf returns the segments that the node has created for a session.
func nodeSegmentsOf(s *kernel.Session) *nodeSegments {
	return kernel.StateOf[nodeSegments](&s.NodeSegments)
}

// ask notes a request.
func (l *nodeSegments) ask(request uint64) {
	if l.asked == nil {
		l.asked, l.segments = make(map[uint64]bool), make(map[uint32]segment.NodeAllocated)
	}
	l.asked[request] = true
}

// forgetRequest forgets a request that was granted or withdrawn.
func (l *nodeSegments) forgetRequest(request uint64) { delete(l.asked, request) }

// add records a segment that the node has created for the client.
func (l *nodeSegments) add(number uint32, created segment.NodeAllocated) {
	l.segments[number] = created
}

// markSealed forgets the file of a segment. The entry stays as long as the object lives.
func (l *nodeSegments) markSealed(number uint32) { l.segments[number] = segment.NodeAllocated{} }

// remove reverses add.
func (l *nodeSegments) remove(number uint32) { delete(l.segments, number) }

// grant tells a session that its request for room is granted. It creates the segment if the client has asked for that.
func (st *Storage) grant(s *kernel.Session, e objectstore.Effect) {
	g := &mobulav1.Grant{Id: e.Request, Bytes: e.Length, Segment: e.Segment, File: e.Descriptor != nil}
	created := nodeSegmentsOf(s)
	if !created.asked[e.Request] {
		var f *os.File
		if g.GetFile() {
			f = FileOf(e.Descriptor)
		}
		st.sendGrant(s, g, f)
		return
	}
	created.forgetRequest(e.Request)
	l, err := st.nodeSegment(s, e)
	if err == nil { // The store keeps the file open until the client has sealed the segment or given it back.
		g.NodeFd, err = descriptor.Publish(l.File())
	}
	if err != nil {
		st.afterwards = append(st.afterwards, func() { st.returnNodeSegment(s, e.Segment) })
		st.sendGrant(s, &mobulav1.Grant{Id: e.Request, Error: &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_STORE_FULL,
			Message:   err.Error(),
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		}}, nil)
		return
	}
	created.add(e.Segment, l)
	if platform.Linux && !g.GetFile() || s.NoDescriptors {
		st.sendGrant(s, g, nil)
		return
	}
	st.sendGrant(s, g, l.File())
}

// nodeSegment creates and registers a granted segment, unless the store has granted a file.
func (st *Storage) nodeSegment(s *kernel.Session, e objectstore.Effect) (segment.NodeAllocated, error) {
	if e.Descriptor != nil {
		return segment.OnDisk(FileOf(e.Descriptor), e.Length), nil
	}
	l, err := segment.AllocateForWriter(fmt.Sprintf("mobula-%d", e.Segment), e.Length)
	if err != nil {
		return l, err
	}
	if err = st.Store.Register(objectstore.Session(s.ID), e.Segment, e.Length, l.File()); err != nil {
		_ = l.File().Close() // Nothing was written.
	}
	return l, err
}

// sendGrant sends a grant. Unless f is nil, it adds a copy of that descriptor.
func (st *Storage) sendGrant(s *kernel.Session, g *mobulav1.Grant, f *os.File) {
	if f == nil {
		st.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_GRANT, g)
		return
	}
	f, err := wire.Dup(f)
	if err != nil {
		s.Conn.Fail(err)
	} else if s.Conn.SendFile(mobulav1.FrameKind_FRAME_KIND_GRANT, g, f) == nil {
		// The session's reader notices a failure.
		st.Loop.MarkDirty(s)
	}
}

// finishNodeSegment seals the segment of a block against writes, if the node created that segment.
func (st *Storage) finishNodeSegment(s *kernel.Session, b segment.Block) error {
	created := nodeSegmentsOf(s)
	l, ok := created.segments[b.Segment]
	if !ok || l.File() == nil {
		return nil
	}
	created.markSealed(b.Segment)
	return l.Finish()
}

// sendFreed tells a writer which of its blocks are free again. A segment that the node created is instead freed
// together with its object. s is nil if the writer's session has closed.
func (st *Storage) sendFreed(s *kernel.Session, blocks []segment.Block, giveBack bool) {
	if s == nil {
		return
	}
	var rest []segment.Block
	for _, b := range blocks {
		if _, ok := nodeSegmentsOf(s).segments[b.Segment]; ok {
			st.afterwards = append(st.afterwards, func() { st.returnNodeSegment(s, b.Segment) })
		} else {
			rest = append(rest, b)
		}
	}
	if len(rest) > 0 || giveBack {
		st.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_FREED, freedFrame(rest, giveBack))
	}
}

func freedFrame(blocks []segment.Block, giveBack bool) *mobulav1.Freed {
	m := &mobulav1.Freed{Blocks: make([]*mobulav1.Block, len(blocks)), GiveBack: giveBack}
	for i, b := range blocks {
		m.Blocks[i] = &mobulav1.Block{Segment: b.Segment, Offset: b.Offset, Size: b.Size}
	}
	return m
}

// returnNodeSegment returns a segment to the store on behalf of its session.
func (st *Storage) returnNodeSegment(s *kernel.Session, number uint32) {
	nodeSegmentsOf(s).remove(number)
	if st.Loop.Session(s.ID) != s {
		return // The store freed the session's segments when the session closed.
	}
	if err := st.Store.GiveBack(objectstore.Session(s.ID), number); err != nil {
		st.Log.Error("a segment that the node created could not be freed",
			"segment", number, "session", s.String(), "error", err)
	}
}

// LimitedGrantRequest returns the handling of a GrantRequest from a worker whose control group has a memory limit, or
// nil for any other session. The result must be called without the lock, because it first raises the group's limit by
// what the worker may write to the store.
func (st *Storage) LimitedGrantRequest(s *kernel.Session, payload []byte) func() error {
	var m mobulav1.GrantRequest
	if s.Worker == nil || s.Worker.Limits.Memory == 0 || s.Worker.Limits.Group == nil ||
		m.UnmarshalVT(payload) != nil || m.GetWithdraw() {
		return nil
	}
	group := s.Worker.Limits.Group
	length, writable := st.Store.WritableAfter(objectstore.Session(s.ID), m.GetBytes())
	payload = bytes.Clone(payload)
	return func() (err error) {
		group.AllowShared(length, writable)
		st.Loop.Locked(func() { err = st.OnFrame(s, mobulav1.FrameKind_FRAME_KIND_GRANT_REQUEST, payload) })
		return err
	}
}
