package objects

import (
	"errors"
	"fmt"
	"os"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/descriptor"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/segment"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/system/spill"
)

// Storage does the I/O of the object store. The store decides where bytes go and when they are spilled. Storage
// handles the clients' frames about shared memory, passes descriptors to them, and writes, verifies and frees spill
// files in the background.
//
// Invariants:
//   - A session gets the descriptor of a segment before any value that is in the segment.
//   - A spilled value is verified against its checksum before a client learns where it is.
type Storage struct {
	*kernel.Shared
	problems *kernel.ProblemBoard
	overflow *Overflow

	// mayMakeRoom says whether running work may still free memory. While it may, requests for room keep waiting.
	mayMakeRoom func() bool

	timer      *time.Timer // calls tick; armed while requests wait for room
	disk       *spill.Dir
	reads      map[id.Object][]func() // callbacks that wait while a spilled value is verified
	afterwards []func()               // store calls that effects need, which must wait until all effects have been read

	// Scratch messages are reused, so that frequent frames need no allocation.
	scratchValue mobulav1.Value
}

// Init prepares the spill directory and the timer.
func (st *Storage) Init() {
	st.disk = spill.At(st.Config.SpillDir)
	st.timer = time.AfterFunc(time.Hour, func() { st.Loop.Locked(st.tick) })
	st.timer.Stop()
}

// tick tells the store that time has passed.
func (st *Storage) tick() {
	now := time.Now()
	st.Store.Progress(now, st.Cluster.Objects.Receiving() || st.mayMakeRoom())
	st.Store.Tick(now)
}

// OpenSession numbers a new session, and opens it in the store.
func (st *Storage) OpenSession(s *kernel.Session) {
	st.Loop.AddSession(s)
	if err := st.Store.Open(objectstore.Session(s.ID), s.Job.ID); err != nil {
		panic("invariant: " + err.Error())
	}
	if !s.ReadsFiles {
		st.Store.MemoryOnly(objectstore.Session(s.ID))
	}
}

// OnFrame handles the frames GrantRequest, Segment, SegmentGone and Unpin.
func (st *Storage) OnFrame(s *kernel.Session, kind mobulav1.FrameKind, payload []byte) error {
	sid := objectstore.Session(s.ID)
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_GRANT_REQUEST:
		var m mobulav1.GrantRequest
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		if m.GetWithdraw() {
			st.Store.Withdraw(sid, m.GetId())
			nodeSegmentsOf(s).forgetRequest(m.GetId())
			return nil
		}
		r := objectstore.Request{
			Session: sid, ID: m.GetId(), Bytes: m.GetBytes(), CallSite: s.CallSite(m.GetCallSite()),
		}
		r.TakesFile = m.GetByNode() || m.GetTakesFile() && !s.NoDescriptors
		now := time.Now()
		if m.GetTimeoutNs() > 0 {
			r.Deadline = now.Add(time.Duration(m.GetTimeoutNs()))
		}
		if r.Dedicated = m.GetByNode(); r.Dedicated {
			nodeSegmentsOf(s).ask(r.ID)
		}
		return st.Store.RequestGrant(now, r)
	case mobulav1.FrameKind_FRAME_KIND_SEGMENT:
		var m mobulav1.Segment
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		f, err := s.Conn.TakeFile()
		if err != nil {
			return err
		}
		if err := segment.Check(f, m.GetSize()); err != nil {
			return errors.Join(&wire.ProtocolError{Reason: err.Error()}, f.Close())
		}
		if err := st.Store.Register(sid, m.GetSegment(), m.GetSize(), f); err != nil {
			return errors.Join(err, f.Close())
		}
		return nil
	case mobulav1.FrameKind_FRAME_KIND_SEGMENT_GONE:
		var m mobulav1.SegmentGone
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		return st.Store.GiveBack(sid, m.GetSegment())
	default: // Unpin
		var m mobulav1.Unpin
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		ids, err := id.Objects(m.GetObjectIds())
		if err != nil {
			return &wire.ProtocolError{Reason: err.Error()}
		}
		for oid := range ids {
			st.unpin(s, oid)
		}
		return nil
	}
}

// pin adds a pin to a stored value that a session reads already.
func (st *Storage) pin(s *kernel.Session, o *ownership.Object) {
	if v := o.Value(); v == nil || !v.Stored {
		return
	}
	if _, err := st.Store.Pin(objectstore.Session(s.ID), o.ID); err != nil {
		st.Log.Warn("pin", "session", s.String(), "error", err)
	}
}

// unpin drops one pin. A late Unpin is no error, because a session's last release of an object drops its pins.
func (st *Storage) unpin(s *kernel.Session, oid id.Object) {
	if err := st.Store.Unpin(objectstore.Session(s.ID), oid); err != nil && !errors.Is(err, objectstore.ErrNotPinned) {
		st.Log.Warn("unpin", "session", s.String(), "error", err)
	}
}

// unpinAll drops the pins of a session that has released an object.
func (st *Storage) unpinAll(s *kernel.Session, oid id.Object) {
	for st.Store.Unpin(objectstore.Session(s.ID), oid) == nil {
		continue
	}
}

// seal adds an object that a client has written to the store, and returns its size. If the object was sealed before, it
// returns the size of the first copy.
func (st *Storage) seal(s *kernel.Session, oid id.Object, b *mobulav1.Block, header []byte) (uint64, error) {
	meta := objectstore.Meta{Header: header}
	if o := st.Dir.Lookup(oid); o != nil {
		switch m := o.Producer.(type) {
		case *kernel.Task:
			meta.Name, meta.CallSite = m.Template.Name, m.From.CallSite(o.CallSite)
			if st.Loop.Session(m.From.ID) == m.From {
				meta.Holder = objectstore.Session(m.From.ID)
			}
		case *kernel.Item:
			meta.Name, meta.CallSite = m.Task.Template.Name, m.Task.From.CallSite(o.CallSite)
		case *kernel.Put:
			meta.CallSite = s.CallSite(o.CallSite)
		}
	}
	if err := st.finishNodeSegment(s, blockOf(b)); err != nil {
		return 0, &wire.ProtocolError{Reason: err.Error()}
	}
	err := st.Store.Seal(objectstore.Session(s.ID), oid, blockOf(b), meta)
	if !errors.Is(err, objectstore.ErrExists) {
		return b.GetSize(), err
	}
	first, ok := st.Store.Lookup(oid)
	if !ok {
		return 0, err
	}
	return first.Block.Size, nil
}

// DiscardValue tells a session that it may reuse the memory of a value that nobody needs.
func (st *Storage) DiscardValue(s *kernel.Session, encoded []byte) {
	m := &st.scratchValue
	kernel.ResetValue(m)
	if m.UnmarshalVTUnsafe(encoded) == nil && m.GetBlock() != nil {
		st.sendFreed(s, []segment.Block{blockOf(m.GetBlock())}, false)
	}
}

func blockOf(b *mobulav1.Block) segment.Block {
	return segment.Block{Segment: b.GetSegment(), Offset: b.GetOffset(), Size: b.GetSize()}
}

// share pins a stored object for a session, and returns the encoded value with its location. If that fails, the session
// is closed.
func (st *Storage) share(s *kernel.Session, o *ownership.Object) (value []byte, ok bool) {
	p, err := st.Store.Pin(objectstore.Session(s.ID), o.ID)
	if value, ok = st.locateFor(s, o, &p, err); ok && p.File && !canRead(s, &p) {
		st.unpin(s, o.ID)
	}
	return value, ok
}

// PinArgument is share for an argument of a task, which stays pinned until the task has returned. It returns nil if the
// value is spilled and must be verified first.
func (st *Storage) PinArgument(s *kernel.Session, o *ownership.Object) []byte {
	p, err := st.Store.PinArg(objectstore.Session(s.ID), o.ID)
	if err == nil && p.File && p.State == objectstore.Unverified {
		st.VerifySpilled(o, nil)
		if p.Share {
			st.shareSegment(s, &p)
		}
		return nil
	}
	value, _ := st.locateFor(s, o, &p, err)
	return value
}

// UnpinArguments reverses PinArgument.
func (st *Storage) UnpinArguments(lent []*ownership.Object) {
	for _, o := range lent {
		if v := o.Value(); v != nil && v.Stored {
			st.Store.UnpinArg(o.ID)
		}
	}
}

// locateFor makes sure that a session can map an object's segment, and returns the encoded value with its location.
func (st *Storage) locateFor(
	s *kernel.Session, o *ownership.Object, p *objectstore.Placement, err error,
) (value []byte, ok bool) {
	if err != nil {
		st.Log.Error("stored object cannot be shared", "object", o.ID, "session", s.String(), "error", err)
		s.Conn.Fail(err)
		return nil, false
	}
	if p.Share && !st.shareSegment(s, p) {
		return nil, false
	}
	if p.File && !canRead(s, p) {
		return errorvalue.Encode(unreadable(o.ID, p.State)), true
	}
	if !HasHeader(o.Value(), p.Header) {
		return errorvalue.Encode(OtherResultError(o.ID)), true
	}
	return placed(o.Value(), p.Block, st.Store.MostlyPinned()), true
}

// canRead reports whether a session can read a spilled value.
func canRead(s *kernel.Session, p *objectstore.Placement) bool {
	return s.ReadsFiles && p.State != objectstore.Damaged
}

// shareSegment sends a session the descriptor of a segment.
func (st *Storage) shareSegment(s *kernel.Session, p *objectstore.Placement) bool {
	if s.NoDescriptors {
		return true
	}
	var f *os.File
	// The store keeps the file open while the session pins an object in it.
	number, err := descriptor.Publish(FileOf(p.Descriptor))
	if err == nil {
		f, err = wire.Dup(FileOf(p.Descriptor))
	}
	if err != nil {
		st.Log.Error("segment cannot be shared", "segment", p.Block.Segment, "error", err)
		s.Conn.Fail(err)
		return false
	}
	if p.File && !s.ReadsFiles {
		return f.Close() == nil // The client would mistake the file for a broken segment.
	}
	m := &mobulav1.Segment{Segment: p.Block.Segment, Size: p.Length, File: p.File, NodeFd: number}
	if s.Conn.SendFile(mobulav1.FrameKind_FRAME_KIND_SEGMENT, m, f) != nil {
		return false // The session's reader notices the failure.
	}
	st.Loop.MarkDirty(s)
	return true
}

// placed returns an encoded value with its location in the store.
func placed(v *ownership.Value, b segment.Block, preferCopy bool) []byte {
	return AppendTo(v.Encoded, &mobulav1.Value{
		Block: &mobulav1.Block{Segment: b.Segment, Offset: b.Offset, Size: b.Size, PreferCopy: preferCopy},
	})
}

// AppendTo returns a copy of an encoded value with the fields of place appended.
func AppendTo(encoded []byte, place *mobulav1.Value) []byte {
	out := make([]byte, len(encoded)+place.SizeVT())
	if _, err := place.MarshalToSizedBufferVT(out[copy(out, encoded):]); err != nil {
		panic("invariant: encode a location: " + err.Error())
	}
	return out
}

// FileOf returns the file of a segment.
func FileOf(d objectstore.Descriptor) *os.File {
	switch f := d.(type) {
	case *os.File:
		return f
	case *spill.File:
		return f.Descriptor()
	default:
		panic(fmt.Sprintf("invariant: descriptor of a segment is a %T", d))
	}
}
