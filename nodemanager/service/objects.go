package service

import (
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// objectTable connects sessions to the object directory. It handles the frames Put, Get, Hold and Release, checks the
// values that clients send, resolves objects, and delivers values to subscribers. The objects themselves are in the
// directory, where a hold is a reference count.
//
// Invariants:
//   - A session sees only the objects of its own job and objects that are shared across jobs.
//   - An inline value counts against its job's budget from resolve until it is moved to the store or the object is
//     freed.
//   - A client learns where a stored value is only after the bytes are on this node and pinned for that client.
type objectTable struct {
	*shared
	loop     *eventLoop
	overflow *overflowStore
	storage  *storeDriver
	answers  *answerPacer

	remote remoteValues

	// Scratch messages are reused, so that frequent frames need no allocation.
	scratchRelease mobulav1.Release
	scratchResult  mobulav1.Result
	scratchValue   mobulav1.Value
}

// remoteValues handles objects that a peer owns, or whose bytes are on a peer.
type remoteValues interface {
	borrow(s *session, oid id.Object, lent bool) *ownership.Object
	clearLoss(o *ownership.Object) *mobulav1.ErrorValue
	get(key id.Object) *remoteObject
	onNamed(l *link, o *ownership.Object, lent bool)
	pull(o *ownership.Object, then func()) bool
	pullError(o *ownership.Object) *mobulav1.ErrorValue
	requestFromOwner(o *ownership.Object)
	sendResult(s *session, o *ownership.Object, sequence uint64)
}

// inlineMax is the largest encoded value that stays out of the object store: 100 KiB, and room for its envelope.
const inlineMax = 100<<10 + 4096

// deliver calls deliverNow, unless the outcome must wait until the session has read more.
func (ot *objectTable) deliver(s *session, e ownership.Effect) {
	if s == nil {
		return
	}
	if !ot.answers.postpone(s, e) {
		ot.deliverNow(s, e)
	}
}

// deliverNow sends an object's value to a session, or only tells the session that the object is ready. A value for
// which the client has asked is always sent. A task's result is pushed, except in these cases:
//   - The client's credit for results is used up.
//   - The value is stored, and the store is under pressure or the submitter has released the ref. In the last case
//     nobody would unpin the value.
//   - The value overflows the job's budget. The client would keep it for as long as it has the ref.
//   - The value is stored on a peer, where the next task that needs it may run.
func (ot *objectTable) deliverNow(s *session, e ownership.Effect) {
	if e.Object.Value() == nil { // The object was lost meanwhile, and is being reconstructed.
		ot.dir.Subscribe(e.Object, s.id, e.Sequence, e.ReadyOnly)
		return
	}
	if s.link != nil {
		ot.remote.sendResult(s, e.Object, e.Sequence)
		return
	}
	v := e.Object.Value()
	r := &ot.scratchResult
	*r = mobulav1.Result{Sequence: e.Sequence, Size: v.Size, Overflowing: overflows(v)}
	if e.Sequence == 0 {
		r.ObjectId = e.Object.ID[:]
	} else {
		r.Index = e.Object.ID.Index()
	}
	size := uint64(len(v.Encoded))
	asked := e.Sequence == 0 && !e.ReadyOnly
	pushed := !e.ReadyOnly && !r.Overflowing && s.flow.pushedBytes+size <= s.flow.mayPushBytes &&
		(!v.Stored || e.Object.HeldBy(s.id) > 0 && !ot.store.UnderPressure() && ot.remote.get(e.Object.ID) == nil)
	if asked || pushed {
		r.Value, r.Size = ot.overflow.encoded(e.Object), 0
		if why := ot.remote.pullError(e.Object); why != nil {
			r.Value = errorvalue.Encode(why)
		} else if v.Stored {
			if ot.remote.pull(e.Object, func() { ot.deliver(ot.loop.session(e.Session), e) }) {
				return
			}
			value, ok := ot.storage.share(s, e.Object)
			if !ok {
				return // The session is closing.
			}
			r.Value = value
		}
		markShared(jobOf(e.Object), s.job, v.Refs)
		s.flow.pushedBytes += uint64(len(r.Value)) // This is what the client counts.
	}
	ot.loop.send(s, mobulav1.FrameKind_FRAME_KIND_RESULT, r)
}

// lookup returns an object if the session may use it: the object belongs to the session's job, or is shared across
// jobs. Otherwise it returns nil.
func (ot *objectTable) lookup(s *session, oid id.Object) *ownership.Object {
	o := ot.dir.Lookup(oid)
	if o == nil || o.SharedAcrossJobs || jobOf(o) == s.job || s.job.isNodeJob() {
		return o
	}
	return nil
}

// put is the producer of an object that a client created from a value.
type put struct {
	object ownership.Object
	job    *job
	from   *session
}

// onPut creates an object from a client's value.
func (ot *objectTable) onPut(s *session, payload []byte) error {
	if err := s.spend(len(payload)); err != nil {
		return err
	}
	var m mobulav1.Put
	if err := m.UnmarshalVT(payload); err != nil {
		return err
	}
	oid, err := id.ObjectFromBytes(m.GetObjectId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	if existing := ot.dir.Lookup(oid); existing != nil && !awaitingOwner(existing) && !lostAsBorrowed(existing) {
		if jobOf(existing) != s.job {
			return &wire.ProtocolError{Reason: "put of an object that belongs to another job"}
		}
		ot.dir.Hold(existing, s.id) // A retry of a task has put the object again.
		if v := existing.Value(); v != nil && v.Stored {
			_, err := ot.decode(s, oid, m.GetValue()) // Decoding frees the memory of the second copy.
			return err
		}
		return nil
	}
	o, err := ot.enterPut(s, oid, m.GetCallSite())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	v, err := ot.decode(s, oid, m.GetValue())
	if err != nil {
		v = failedValue(errorvalue.Encode(unknownObject(oid))) // A pending object would never be freed.
	}
	ot.resolve(o, v)
	return err
}

// enterPut returns a pending object for a session's put, and gives the session a hold on it. The object may exist
// already, if its owner was lost.
func (ot *objectTable) enterPut(s *session, oid id.Object, callSite uint32) (*ownership.Object, error) {
	p := &put{job: s.job, from: s}
	o := &p.object
	if err := ot.dir.Create(o, oid); err != nil {
		if o = ot.lookup(s, oid); o == nil || !awaitingOwner(o) && !lostAsBorrowed(o) {
			return nil, err
		}
		ot.dir.Retain(o)
		if o.Value() != nil {
			ot.remote.clearLoss(o)
		}
	}
	o.Producer, o.CallSite = p, callSite
	ot.dir.Hold(o, s.id)
	return o, nil
}

// resolve gives an object its value, and charges an inline value to the job's budget.
func (ot *objectTable) resolve(o *ownership.Object, v *ownership.Value) {
	j := jobOf(o)
	if !ot.dir.Resolve(o, v) || j == nil {
		return
	}
	ot.chargeItem(o, v, true)
	markShared(nil, j, v.Refs) // A worker of another job may have produced the value.
	if o.SharedAcrossJobs {
		share(v.Refs...)
	}
	if !v.Stored {
		ot.overflow.add(j, v)
	}
}

// decode parses a value and admits it. The result keeps encoded.
func (ot *objectTable) decode(s *session, oid id.Object, encoded []byte) (*ownership.Value, error) {
	var p parsedValue
	p.parse(encoded)
	return ot.admit(s, oid, &p)
}

// admit checks a value from a client or a peer, and finds its refs. If the value is in shared memory, admit seals it in
// the store.
func (ot *objectTable) admit(s *session, oid id.Object, p *parsedValue) (*ownership.Value, error) {
	m, v, encoded := &p.message, p.value, p.value.Encoded
	if p.err != nil {
		return nil, fmt.Errorf("value of object %v: %w", oid, p.err)
	}
	if m.GetFormat() == mobulav1.ValueFormat_VALUE_FORMAT_UNSPECIFIED {
		return nil, &wire.ProtocolError{Reason: fmt.Sprintf("value of object %v has no format", oid)}
	}
	if refs := m.GetRefs(); len(refs) > 0 {
		if string(refs) == wire.RefsOmitted && s.link != nil {
			refs = s.link.omittedRefs
		} else if string(refs) == wire.RefsOmitted && m.GetBlock() != nil {
			ids, count, err := ot.storage.storedRefs(s, m.GetBlock())
			if err != nil {
				return nil, err
			}
			if refs = ids; count > refsMax {
				ot.storage.discardValue(s, encoded)
				return tooManyRefsValue(count), nil
			}
		}
		inside, unknown, err := ot.findAll(s, refs)
		if err != nil {
			return nil, &wire.ProtocolError{Reason: err.Error()}
		}
		if v.Refs = inside; unknown != nil {
			ot.storage.discardValue(s, encoded)
			return danglingRefValue(oid, *unknown), nil
		}
	}
	if b := m.GetBlock(); b != nil {
		var err error
		if v.Size, err = ot.storage.seal(s, oid, b); err != nil {
			return nil, err
		}
		m.Block = nil
		if v.Encoded, err = m.MarshalVT(); err != nil {
			return nil, fmt.Errorf("value of object %v: %w", oid, err)
		}
		v.Stored = true
		return v, nil
	}
	if size := m.GetAwayBytes(); size > 0 && s.link != nil {
		v.Size, v.Stored, v.Stamp, v.AtSender = size, true, m.GetAwayStamp(), m.GetAwayAtSender()
		m.AwayBytes, m.AwayStamp, m.AwayAtSender = 0, 0, false
		var err error
		if v.Encoded, err = m.MarshalVT(); err != nil {
			return nil, fmt.Errorf("value of object %v: %w", oid, err)
		}
		if v.Stamp == 0 {
			return nil, &wire.ProtocolError{Reason: fmt.Sprintf("the stored value of object %v has no stamp", oid)}
		}
		return v, nil
	}
	if len(encoded) > inlineMax && len(m.GetRefs()) == 0 {
		return nil, &wire.ProtocolError{Reason: fmt.Sprintf("inline value of %d bytes", len(encoded))}
	}
	return v, nil
}

// findAll returns the objects in a list of ids, up to the first id that is unknown. The loop moves its function's
// variables to the heap, so callers on the path of every task call findAll only if there are refs.
func (ot *objectTable) findAll(s *session, packed []byte) (found []*ownership.Object, unknown *id.Object, err error) {
	ids, err := id.Objects(packed)
	if err != nil {
		return nil, nil, err
	}
	found = make([]*ownership.Object, 0, len(packed)/id.ObjectSize)
	for oid := range ids {
		o := ot.find(s, oid, false)
		if o == nil {
			return found, new(oid), nil
		}
		found = append(found, o)
	}
	return found, nil, nil
}

// danglingRefValue returns the error for a value that contains a ref that nobody holds. The sender has broken the rule
// that a ref must be held while it is passed on.
func danglingRefValue(oid, inside id.Object) *ownership.Value {
	e := errorreason.ObjectLost(oid, "contains a ref to object %v, which nobody holds", inside)
	e.Execution, e.Hint = mobulav1.Execution_EXECUTION_FAILED, "do not release a ref that is passed on"
	encoded := errorvalue.Encode(e)
	return &ownership.Value{Encoded: encoded, Size: uint64(len(encoded)), Failed: true}
}

// onHold adds a session's holds, or pins, to objects.
func (ot *objectTable) onHold(s *session, m *mobulav1.Hold) error {
	ids, err := id.Objects(m.GetObjectIds())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	for oid := range ids {
		if o := ot.lookup(s, oid); o != nil {
			if m.GetPin() {
				ot.storage.pin(s, o)
				continue
			}
			ot.dir.Hold(o, s.id)
		}
	}
	return nil
}

// onRelease drops a session's holds.
func (ot *objectTable) onRelease(s *session, payload []byte) error {
	m := &ot.scratchRelease
	*m = mobulav1.Release{}
	if err := m.UnmarshalVTUnsafe(payload); err != nil {
		return err
	}
	ids, err := id.Objects(m.GetObjectIds())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	for oid := range ids {
		o := ot.dir.Lookup(oid)
		if o == nil {
			continue // The object was freed when another session closed.
		}
		if o.HeldBy(s.id) == 0 && (jobOf(o) != s.job || s.link != nil || s.reconnection != nil) {
			// The session's Hold or adoption had no effect, because the object was not shared with it or did not exist.
			continue
		}
		if v := o.Value(); v != nil && v.Stored && !s.unpins && o.HeldBy(s.id) == 1 {
			ot.storage.unpinAll(s, oid)
		}
		if err := ot.dir.Release(o, s.id); err != nil {
			return &wire.ProtocolError{Reason: err.Error()}
		}
	}
	return nil
}

// onGet subscribes a session to objects.
func (ot *objectTable) onGet(s *session, m *mobulav1.Get) error {
	ids, err := id.Objects(m.GetObjectIds())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	for oid := range ids {
		if o := ot.lookup(s, oid); o != nil {
			ot.remote.requestFromOwner(o)
			ot.dir.Subscribe(o, s.id, 0, m.GetReadyOnly())
			continue
		}
		ot.loop.send(s, mobulav1.FrameKind_FRAME_KIND_RESULT,
			&mobulav1.Result{ObjectId: oid[:], Value: errorvalue.Encode(unknownObject(oid))})
	}
	return nil
}

// isAnswered reports whether a blocked worker has already been sent all that it waits for. A value whose bytes are on a
// peer does not count, because the pull takes time and may fail.
func (ot *objectTable) isAnswered(s *session, m *mobulav1.Blocked) bool {
	if m.GetRoom() {
		return ot.store.Waiting(objectstore.Session(s.id)) == 0
	}
	ids := m.GetAsked().GetObjectIds()
	need := int(m.GetAsked().GetNeed())
	if need == 0 {
		need = len(ids) / id.ObjectSize
	}
	for oid := range slices.Chunk(ids, id.ObjectSize) {
		if len(oid) < id.ObjectSize {
			break
		}
		if o := ot.dir.Lookup(id.Object(oid)); o != nil && o.Value() != nil &&
			(!o.Value().Stored || ot.remote.get(o.ID) == nil) {
			if need--; need == 0 {
				return true
			}
		}
	}
	return false
}

// unknownObject returns the error for an object that the node does not know.
func unknownObject(oid id.Object) *mobulav1.ErrorValue {
	e := errorreason.ObjectLost(oid, "is not known to this node: every hold on it was dropped, or its job has ended")
	e.Reason = mobulav1.ErrorReason_ERROR_REASON_OBJECT_FREED
	e.Hint = "keep a ref to the object, or to a value that contains it, for as long as it is needed"
	return e
}

// find is lookup, but it borrows an object that another node names and this node does not know. See borrow for lent. If
// another job on this node has the object, the two jobs share it.
func (ot *objectTable) find(s *session, oid id.Object, lent bool) *ownership.Object {
	if s.link == nil {
		return ot.lookup(s, oid)
	}
	o := ot.dir.Lookup(oid)
	if o == nil {
		return ot.remote.borrow(s, oid, lent)
	}
	if jobOf(o) != s.job { // The peer has checked that the job may use it.
		share(o)
	}
	ot.remote.onNamed(s.link, o, lent)
	return o
}

// resolveParsed admits a value from a worker, and resolves an object to it. An object that has a value keeps it, which
// happens when a task runs again for another of its results.
func (ot *objectTable) resolveParsed(s *session, o *ownership.Object, p *parsedValue) error {
	if o.Value() != nil {
		ot.storage.discardValue(s, p.value.Encoded)
		return nil
	}
	v, err := ot.admit(s, o.ID, p)
	if err == nil {
		ot.resolve(o, v)
	}
	return err
}

// collectCycles frees reference cycles once a job has ended and its last session has closed. It looks at the objects of
// all ended jobs, because a cycle may pass through several of them.
func (ot *objectTable) collectCycles(j *job) {
	if !j.Ended() || !ot.dir.MayHaveCycles() {
		return
	}
	inhabited := make(map[*job]bool)
	for _, s := range ot.loop.allSessions() {
		inhabited[s.job] = true
	}
	if inhabited[j] {
		return
	}
	ot.dir.CollectCycles(func(o *ownership.Object) bool {
		owner := jobOf(o)
		return owner != nil && owner.Ended() && !inhabited[owner]
	})
}

// emptyValue returns an encoded nil, for a task that has no result.
func emptyValue() *ownership.Value {
	v := mobulav1.Value{Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK, Meta: []byte{0xc0}}
	encoded, err := v.MarshalVT()
	if err != nil {
		panic("invariant: encode a Value: " + err.Error())
	}
	return &ownership.Value{Encoded: encoded, Size: uint64(len(encoded))}
}

// sizeOf returns the size of an encoded value, whether it is inline or stored.
func (ot *objectTable) sizeOf(encoded []byte) (uint64, error) {
	m := &ot.scratchValue
	resetValue(m)
	if err := m.UnmarshalVTUnsafe(encoded); err != nil {
		return 0, err
	}
	if b := m.GetBlock(); b != nil {
		return b.GetSize(), nil
	}
	return uint64(len(encoded)), nil
}

// chargeItem counts the value of a stream's item towards its job's back pressure, or reverses that if enter is false.
// It ignores other objects.
func (ot *objectTable) chargeItem(o *ownership.Object, v *ownership.Value, enter bool) {
	x, ok := o.Producer.(*item)
	if !ok {
		return
	}
	if j := &x.task.tmpl.job.Job; enter {
		ot.lifecycle.ItemAdded(j, v.Size, v.Stored)
	} else {
		ot.lifecycle.ItemFreed(j, v.Size, v.Stored)
		ot.loop.applyLifecycleEffects()
	}
}

// resetValue clears a message, and keeps the capacity of its list of buffers.
func resetValue(v *mobulav1.Value) {
	buffers := v.Buffers[:0]
	*v = mobulav1.Value{}
	v.Buffers = buffers
}

// failedValue returns an encoded error as an object's value.
func failedValue(encoded []byte) *ownership.Value {
	return &ownership.Value{Encoded: encoded, Size: uint64(len(encoded)), Failed: true}
}
