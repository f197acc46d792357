package service

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/descriptor"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/segment"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/spill"
)

// storeDriver does the I/O of the object store. The store decides where bytes go and when they are spilled. storeDriver
// handles the clients' frames about shared memory, passes descriptors to them, and writes, verifies and frees spill
// files in the background.
//
// Invariants:
//   - A session gets the descriptor of a segment before any value that is in the segment.
//   - A spilled value is verified against its checksum before a client learns where it is.
type storeDriver struct {
	*shared
	loop     *eventLoop
	problems *problemBoard
	overflow *overflowStore

	locations  pullerSession
	dispatcher progressReporter

	timer      *time.Timer // calls tick; armed while requests wait for room
	disk       *spill.Dir
	reads      map[id.Object][]func() // callbacks that wait while a spilled value is verified
	afterwards []func()               // store calls that effects need, which must wait until all effects have been read

	// Scratch messages are reused, so that frequent frames need no allocation.
	scratchValue mobulav1.Value
}

// pullerSession takes the store's effects for the session through which the node itself stores pulled values.
type pullerSession interface {
	pullerEffect(e objectstore.Effect) bool
	// receiving reports whether a pull is filling memory that can be spilled or freed afterwards.
	receiving() bool
}

// progressReporter says whether running work may still free memory. While it may, requests for room keep waiting.
type progressReporter interface {
	mayMakeRoom() bool
}

// init prepares the spill directory and the timer.
func (sd *storeDriver) init() {
	sd.disk = spill.At(sd.cfg.SpillDir)
	sd.timer = time.AfterFunc(time.Hour, func() { sd.loop.locked(sd.tick) })
	sd.timer.Stop()
}

// tick tells the store that time has passed.
func (sd *storeDriver) tick() {
	now := time.Now()
	sd.store.Progress(now, sd.locations.receiving() || sd.dispatcher.mayMakeRoom())
	sd.store.Tick(now)
}

// onFrame handles the frames GrantRequest, Segment, SegmentGone and Unpin.
func (sd *storeDriver) onFrame(s *session, kind mobulav1.FrameKind, payload []byte) error {
	sid := objectstore.Session(s.id)
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_GRANT_REQUEST:
		var m mobulav1.GrantRequest
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		if m.GetWithdraw() {
			sd.store.Withdraw(sid, m.GetId())
			s.nodeSegments.forgetRequest(m.GetId())
			return nil
		}
		r := objectstore.Request{
			Session: sid, ID: m.GetId(), Bytes: m.GetBytes(), CallSite: s.callSite(m.GetCallSite()),
		}
		r.TakesFile = m.GetByNode() || m.GetTakesFile() && !s.noDescriptors
		now := time.Now()
		if m.GetTimeoutNs() > 0 {
			r.Deadline = now.Add(time.Duration(m.GetTimeoutNs()))
		}
		if r.Dedicated = m.GetByNode(); r.Dedicated {
			s.nodeSegments.ask(r.ID)
		}
		return sd.store.RequestGrant(now, r)
	case mobulav1.FrameKind_FRAME_KIND_SEGMENT:
		var m mobulav1.Segment
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		f, err := s.conn.TakeFile()
		if err != nil {
			return err
		}
		if err := segment.Check(f, m.GetSize()); err != nil {
			return errors.Join(&wire.ProtocolError{Reason: err.Error()}, f.Close())
		}
		if err := sd.store.Register(sid, m.GetSegment(), m.GetSize(), f); err != nil {
			return errors.Join(err, f.Close())
		}
		return nil
	case mobulav1.FrameKind_FRAME_KIND_SEGMENT_GONE:
		var m mobulav1.SegmentGone
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		return sd.store.GiveBack(sid, m.GetSegment())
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
			sd.unpin(s, oid)
		}
		return nil
	}
}

// pin adds a pin to a stored value that a session reads already.
func (sd *storeDriver) pin(s *session, o *ownership.Object) {
	if v := o.Value(); v == nil || !v.Stored {
		return
	}
	if _, err := sd.store.Pin(objectstore.Session(s.id), o.ID); err != nil {
		sd.log.Warn("pin", "session", s.String(), "error", err)
	}
}

// unpin drops one pin. A late Unpin is no error, because a session's last release of an object drops its pins.
func (sd *storeDriver) unpin(s *session, oid id.Object) {
	if err := sd.store.Unpin(objectstore.Session(s.id), oid); err != nil && !errors.Is(err, objectstore.ErrNotPinned) {
		sd.log.Warn("unpin", "session", s.String(), "error", err)
	}
}

// unpinAll drops the pins of a session that has released an object.
func (sd *storeDriver) unpinAll(s *session, oid id.Object) {
	for sd.store.Unpin(objectstore.Session(s.id), oid) == nil {
		continue
	}
}

// seal adds an object that a client has written to the store, and returns its size. If the object was sealed before, it
// returns the size of the first copy.
func (sd *storeDriver) seal(s *session, oid id.Object, b *mobulav1.Block) (uint64, error) {
	meta := objectstore.Meta{}
	if o := sd.dir.Lookup(oid); o != nil {
		switch m := o.Producer.(type) {
		case *task:
			meta.Name, meta.CallSite = m.tmpl.name, m.from.callSite(o.CallSite)
			if sd.loop.session(m.from.id) == m.from {
				meta.Holder = objectstore.Session(m.from.id)
			}
		case *item:
			meta.Name, meta.CallSite = m.task.tmpl.name, m.task.from.callSite(o.CallSite)
		case *put:
			meta.CallSite = s.callSite(o.CallSite)
		}
	}
	if err := sd.finishNodeSegment(s, blockOf(b)); err != nil {
		return 0, &wire.ProtocolError{Reason: err.Error()}
	}
	err := sd.store.Seal(objectstore.Session(s.id), oid, blockOf(b), meta)
	if !errors.Is(err, objectstore.ErrExists) {
		return b.GetSize(), err
	}
	first, ok := sd.store.Lookup(oid)
	if !ok {
		return 0, err
	}
	return first.Block.Size, nil
}

// discardValue tells a session that it may reuse the memory of a value that nobody needs.
func (sd *storeDriver) discardValue(s *session, encoded []byte) {
	m := &sd.scratchValue
	resetValue(m)
	if m.UnmarshalVTUnsafe(encoded) == nil && m.GetBlock() != nil {
		sd.sendFreed(s, []segment.Block{blockOf(m.GetBlock())}, false)
	}
}

func blockOf(b *mobulav1.Block) segment.Block {
	return segment.Block{Segment: b.GetSegment(), Offset: b.GetOffset(), Size: b.GetSize()}
}

// share pins a stored object for a session, and returns the encoded value with its location. If that fails, the session
// is closed.
func (sd *storeDriver) share(s *session, o *ownership.Object) (value []byte, ok bool) {
	p, err := sd.store.Pin(objectstore.Session(s.id), o.ID)
	if value, ok = sd.locateFor(s, o, &p, err); ok && p.File && !canRead(s, &p) {
		sd.unpin(s, o.ID)
	}
	return value, ok
}

// pinArgument is share for an argument of a task, which stays pinned until the task has returned. It returns nil if the
// value is spilled and must be verified first.
func (sd *storeDriver) pinArgument(s *session, o *ownership.Object) []byte {
	p, err := sd.store.PinArg(objectstore.Session(s.id), o.ID)
	if err == nil && p.File && p.State == objectstore.Unverified {
		sd.verifySpilled(o, nil)
		if p.Share {
			sd.shareSegment(s, &p)
		}
		return nil
	}
	value, _ := sd.locateFor(s, o, &p, err)
	return value
}

// locateFor makes sure that a session can map an object's segment, and returns the encoded value with its location.
func (sd *storeDriver) locateFor(
	s *session, o *ownership.Object, p *objectstore.Placement, err error,
) (value []byte, ok bool) {
	if err != nil {
		sd.log.Error("stored object cannot be shared", "object", o.ID, "session", s.String(), "error", err)
		s.conn.Fail(err)
		return nil, false
	}
	if p.Share && !sd.shareSegment(s, p) {
		return nil, false
	}
	if p.File && !canRead(s, p) {
		return errorvalue.Encode(unreadable(o.ID, p.State)), true
	}
	return placed(o.Value(), p.Block, sd.store.MostlyPinned()), true
}

// canRead reports whether a session can read a spilled value.
func canRead(s *session, p *objectstore.Placement) bool {
	return s.readsFiles && p.State != objectstore.Damaged
}

// shareSegment sends a session the descriptor of a segment.
func (sd *storeDriver) shareSegment(s *session, p *objectstore.Placement) bool {
	if s.noDescriptors {
		return true
	}
	var f *os.File
	// The store keeps the file open while the session pins an object in it.
	number, err := descriptor.Publish(fileOf(p.Descriptor))
	if err == nil {
		f, err = wire.Dup(fileOf(p.Descriptor))
	}
	if err != nil {
		sd.log.Error("segment cannot be shared", "segment", p.Block.Segment, "error", err)
		s.conn.Fail(err)
		return false
	}
	if p.File && !s.readsFiles {
		return f.Close() == nil // The client would mistake the file for a broken segment.
	}
	m := &mobulav1.Segment{Segment: p.Block.Segment, Size: p.Length, File: p.File, NodeFd: number}
	if s.conn.SendFile(mobulav1.FrameKind_FRAME_KIND_SEGMENT, m, f) != nil {
		return false // The session's reader notices the failure.
	}
	sd.loop.markDirty(s)
	return true
}

// placed returns an encoded value with its location in the store.
func placed(v *ownership.Value, b segment.Block, preferCopy bool) []byte {
	return appendTo(v.Encoded, &mobulav1.Value{
		Block: &mobulav1.Block{Segment: b.Segment, Offset: b.Offset, Size: b.Size, PreferCopy: preferCopy},
	})
}

// appendTo returns a copy of an encoded value with the fields of place appended.
func appendTo(encoded []byte, place *mobulav1.Value) []byte {
	out := make([]byte, len(encoded)+place.SizeVT())
	if _, err := place.MarshalToSizedBufferVT(out[copy(out, encoded):]); err != nil {
		panic("invariant: encode a location: " + err.Error())
	}
	return out
}

// fileOf returns the file of a segment.
func fileOf(d objectstore.Descriptor) *os.File {
	switch f := d.(type) {
	case *os.File:
		return f
	case *spill.File:
		return f.Descriptor()
	default:
		panic(fmt.Sprintf("invariant: descriptor of a segment is a %T", d))
	}
}

// applyEffects applies the store's pending effects, and reports whether there were any.
func (sd *storeDriver) applyEffects() bool {
	effects := sd.store.Effects()
	var orphans []objectstore.Effect
	for _, e := range effects {
		if e.Kind == objectstore.Orphaned {
			orphans = append(orphans, e)
			continue
		}
		sd.applyEffect(e)
	}
	for _, e := range orphans { // These come last, because Shrink invalidates the slice of effects.
		sd.store.Shrink(e.Segment, memoryOf(e.Descriptor, e.Length))
	}
	afterwards := sd.afterwards
	sd.afterwards = nil
	for _, then := range afterwards {
		then()
	}
	if next := sd.store.Next(); !next.IsZero() {
		sd.timer.Reset(max(0, time.Until(next)))
	}
	return len(effects) > 0 || len(afterwards) > 0
}

// applyEffect applies one effect of the store.
func (sd *storeDriver) applyEffect(e objectstore.Effect) {
	if sd.locations.pullerEffect(e) || sd.overflow.storeEffect(e) {
		return
	}
	s := sd.loop.session(ownership.Session(e.Session))
	switch e.Kind {
	case objectstore.Granted:
		if s == nil { // The session has ended, and the store has not been told yet.
			return
		}
		if s.job != nil {
			s.job.budget.progress.countGrant()
		}
		sd.grant(s, e)
	case objectstore.Refused:
		sd.loop.send(s, mobulav1.FrameKind_FRAME_KIND_GRANT, &mobulav1.Grant{Id: e.Request, Error: &mobulav1.ErrorValue{
			Kind:      fullKind(e.Err),
			Message:   e.Err.Error(),
			CallSite:  e.Err.CallSite,
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
			Hint:      "release refs that are not needed, or start the node with a larger store (--store-bytes)",
		}})
	case objectstore.Freed:
		sd.sendFreed(s, e.Blocks, e.GiveBack)
	case objectstore.SegmentGone:
		sd.loop.send(s, mobulav1.FrameKind_FRAME_KIND_SEGMENT_GONE, &mobulav1.SegmentGone{Segment: e.Segment})
	case objectstore.CloseDescriptor:
		end := func() {
			if err := e.Descriptor.Close(); err != nil {
				sd.log.Error("close segment", "segment", e.Segment, "error", err)
			}
		}
		if !sd.loop.goBackground(end) { // Closing may take long, because it returns the pages to the system.
			end()
		}
	case objectstore.Spill:
		sd.spill(e)
	case objectstore.CreateFile:
		sd.createFile(e.Length)
	case objectstore.Punch:
		sd.punch(e)
	case objectstore.Collect:
		sd.loop.send(s, mobulav1.FrameKind_FRAME_KIND_COLLECT, &mobulav1.Collect{HeldBytes: e.Length})
	default:
		panic(fmt.Sprintf("invariant: store effect %d", e.Kind))
	}
}

// memoryOf returns how much memory a segment occupies. It returns length if the system does not say.
func memoryOf(d objectstore.Descriptor, length uint64) uint64 {
	info, err := fileOf(d).Stat() // The file is in memory, so this takes a microsecond.
	if err != nil {
		return length
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return uint64(st.Blocks) * 512 // st_blocks counts units of 512 bytes on every file system.
	}
	return length
}

func freedFrame(blocks []segment.Block, giveBack bool) *mobulav1.Freed {
	m := &mobulav1.Freed{Blocks: make([]*mobulav1.Block, len(blocks)), GiveBack: giveBack}
	for i, b := range blocks {
		m.Blocks[i] = &mobulav1.Block{Segment: b.Segment, Offset: b.Offset, Size: b.Size}
	}
	return m
}

// unpinArguments reverses pinArgument.
func (sd *storeDriver) unpinArguments(lent []*ownership.Object) {
	for _, o := range lent {
		if v := o.Value(); v != nil && v.Stored {
			sd.store.UnpinArg(o.ID)
		}
	}
}

// openSession numbers a new session, and opens it in the store.
func (sd *storeDriver) openSession(s *session) {
	sd.loop.addSession(s)
	if err := sd.store.Open(objectstore.Session(s.id), s.job.id); err != nil {
		panic("invariant: " + err.Error())
	}
	if !s.readsFiles {
		sd.store.MemoryOnly(objectstore.Session(s.id))
	}
}
