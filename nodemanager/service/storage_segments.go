package service

import (
	"fmt"
	"os"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/descriptor"
	"github.com/mobula-dev/mobula/internal/platform"
	"github.com/mobula-dev/mobula/internal/segment"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/objectstore"
)

// A client that cannot create shared memory, such as one on Node.js, asks the node to create a segment for each object.
// The client opens the segment through the node's descriptor in /proc, and writes it as a file. When the client sends
// the object, the node seals the segment against further writes. Until then no other client knows the segment. A
// portable node has no /proc, so it sends the descriptor beside the grant, or else the client writes with blockCopy.

// nodeSegments holds the segments that the node has created for a session, and the session's requests for more.
type nodeSegments struct {
	asked    map[uint64]bool
	segments map[uint32]segment.NodeAllocated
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
func (sd *storeDriver) grant(s *session, e objectstore.Effect) {
	g := &mobulav1.Grant{Id: e.Request, Bytes: e.Length, Segment: e.Segment, File: e.Descriptor != nil}
	if !s.nodeSegments.asked[e.Request] {
		var f *os.File
		if g.GetFile() {
			f = fileOf(e.Descriptor)
		}
		sd.sendGrant(s, g, f)
		return
	}
	s.nodeSegments.forgetRequest(e.Request)
	l, err := sd.nodeSegment(s, e)
	if err == nil { // The store keeps the file open until the client has sealed the segment or given it back.
		g.NodeFd, err = descriptor.Publish(l.File())
	}
	if err != nil {
		sd.afterwards = append(sd.afterwards, func() { sd.returnNodeSegment(s, e.Segment) })
		sd.sendGrant(s, &mobulav1.Grant{Id: e.Request, Error: &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_STORE_FULL,
			Message:   err.Error(),
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		}}, nil)
		return
	}
	s.nodeSegments.add(e.Segment, l)
	if platform.Linux && !g.GetFile() || s.noDescriptors {
		sd.sendGrant(s, g, nil)
		return
	}
	sd.sendGrant(s, g, l.File())
}

// nodeSegment creates and registers a granted segment, unless the store has granted a file.
func (sd *storeDriver) nodeSegment(s *session, e objectstore.Effect) (segment.NodeAllocated, error) {
	if e.Descriptor != nil {
		return segment.OnDisk(fileOf(e.Descriptor), e.Length), nil
	}
	l, err := segment.AllocateForWriter(fmt.Sprintf("mobula-%d", e.Segment), e.Length)
	if err != nil {
		return l, err
	}
	if err = sd.store.Register(objectstore.Session(s.id), e.Segment, e.Length, l.File()); err != nil {
		_ = l.File().Close() // Nothing was written.
	}
	return l, err
}

// sendGrant sends a grant. Unless f is nil, it adds a copy of that descriptor.
func (sd *storeDriver) sendGrant(s *session, g *mobulav1.Grant, f *os.File) {
	if f == nil {
		sd.loop.send(s, mobulav1.FrameKind_FRAME_KIND_GRANT, g)
		return
	}
	f, err := wire.Dup(f)
	if err != nil {
		s.conn.Fail(err)
	} else if s.conn.SendFile(mobulav1.FrameKind_FRAME_KIND_GRANT, g, f) == nil {
		// The session's reader notices a failure.
		sd.loop.markDirty(s)
	}
}

// finishNodeSegment seals the segment of a block against writes, if the node created that segment.
func (sd *storeDriver) finishNodeSegment(s *session, b segment.Block) error {
	l, ok := s.nodeSegments.segments[b.Segment]
	if !ok || l.File() == nil {
		return nil
	}
	s.nodeSegments.markSealed(b.Segment)
	return l.Finish()
}

// sendFreed tells a writer which of its blocks are free again. A segment that the node created is instead freed
// together with its object. s is nil if the writer's session has closed.
func (sd *storeDriver) sendFreed(s *session, blocks []segment.Block, giveBack bool) {
	if s == nil {
		return
	}
	var rest []segment.Block
	for _, b := range blocks {
		if _, ok := s.nodeSegments.segments[b.Segment]; ok {
			sd.afterwards = append(sd.afterwards, func() { sd.returnNodeSegment(s, b.Segment) })
		} else {
			rest = append(rest, b)
		}
	}
	if len(rest) > 0 || giveBack {
		sd.loop.send(s, mobulav1.FrameKind_FRAME_KIND_FREED, freedFrame(rest, giveBack))
	}
}

// returnNodeSegment returns a segment to the store on behalf of its session.
func (sd *storeDriver) returnNodeSegment(s *session, number uint32) {
	s.nodeSegments.remove(number)
	if sd.loop.session(s.id) != s {
		return // The store freed the session's segments when the session closed.
	}
	if err := sd.store.GiveBack(objectstore.Session(s.id), number); err != nil {
		sd.log.Error("a segment that the node created could not be freed", "segment", number, "session",
			s.String(), "error", err)
	}
}
