package objects

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
)

// Table connects sessions to the object directory. It handles the frames Put, Get, Hold and Release, checks the
// values that clients send, resolves objects, and delivers values to subscribers. The objects themselves are in the
// directory, where a hold is a reference count.
//
// Invariants:
//   - A session sees only the objects of its own job and objects that are shared across jobs.
//   - An inline value counts against its job's budget from Resolve until it is moved to the store or the object is
//     freed.
//   - A client learns where a stored value is only after the bytes are on this node and pinned for that client.
type Table struct {
	*kernel.Shared
	overflow *Overflow
	storage  *Storage
	answers  *AnswerPacer

	// Scratch messages are reused, so that frequent frames need no allocation.
	scratchRelease mobulav1.Release
	scratchResult  mobulav1.Result
	scratchValue   mobulav1.Value
}

// Lookup returns an object if the session may use it: the object belongs to the session's job, or is shared across
// jobs. Otherwise it returns nil.
func (ot *Table) Lookup(s *kernel.Session, oid id.Object) *ownership.Object {
	o := ot.Dir.Lookup(oid)
	if o == nil || o.SharedAcrossJobs || kernel.JobOf(o) == s.Job || s.Job.IsNodeJob() {
		return o
	}
	return nil
}

// Find is Lookup, but it borrows an object that a peer names and this node does not know. lent says that the object is
// an argument of a forwarded task.
func (ot *Table) Find(s *kernel.Session, oid id.Object, lent bool) *ownership.Object {
	if s.ChecksAccessItself() {
		return ot.Cluster.Objects.Borrow(s, oid, lent)
	}
	return ot.Lookup(s, oid)
}

// FindAll returns the objects in a list of ids, up to the first id that is unknown. The loop moves its function's
// variables to the heap, so callers on the path of every task call FindAll only if there are refs.
func (ot *Table) FindAll(s *kernel.Session, packed []byte) (found []*ownership.Object, unknown *id.Object, err error) {
	ids, err := id.Objects(packed)
	if err != nil {
		return nil, nil, err
	}
	found = make([]*ownership.Object, 0, len(packed)/id.ObjectSize)
	for oid := range ids {
		o := ot.Find(s, oid, false)
		if o == nil {
			return found, new(oid), nil
		}
		found = append(found, o)
	}
	return found, nil, nil
}

// OnPut creates an object from a client's value.
func (ot *Table) OnPut(s *kernel.Session, payload []byte) error {
	if err := s.Spend(len(payload)); err != nil {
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
	existing := ot.Dir.Lookup(oid)
	if existing != nil && !kernel.AwaitingOwner(existing) && !kernel.LostAsBorrowed(existing) {
		if kernel.JobOf(existing) != s.Job {
			return &wire.ProtocolError{Reason: "put of an object that belongs to another job"}
		}
		ot.Dir.Hold(existing, s.ID) // A retry of a task has put the object again.
		if v := existing.Value(); v != nil && v.Stored {
			_, err := ot.Decode(s, oid, m.GetValue()) // Decoding frees the memory of the second copy.
			return err
		}
		return nil
	}
	o, err := ot.EnterPut(s, oid, m.GetCallSite())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	v, err := ot.Decode(s, oid, m.GetValue())
	if err != nil {
		v = FailedValue(errorvalue.Encode(kernel.UnknownObject(oid))) // A pending object would never be freed.
	}
	ot.Resolve(o, v)
	return err
}

// EnterPut returns a pending object for a session's put, and gives the session a hold on it. The object may exist
// already, if its owner was lost.
func (ot *Table) EnterPut(s *kernel.Session, oid id.Object, callSite uint32) (*ownership.Object, error) {
	p := &kernel.Put{Job: s.Job, From: s}
	o := &p.Object
	if err := ot.Dir.Create(o, oid); err != nil {
		if o = ot.Lookup(s, oid); o == nil || !kernel.AwaitingOwner(o) && !kernel.LostAsBorrowed(o) {
			return nil, err
		}
		ot.Dir.Retain(o)
		if o.Value() != nil {
			ot.Cluster.Objects.ClearLoss(o)
		}
	}
	o.Producer, o.CallSite = p, callSite
	ot.Dir.Hold(o, s.ID)
	return o, nil
}

// OnHold adds a session's holds, or pins, to objects.
func (ot *Table) OnHold(s *kernel.Session, m *mobulav1.Hold) error {
	ids, err := id.Objects(m.GetObjectIds())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	for oid := range ids {
		if o := ot.Lookup(s, oid); o != nil {
			if m.GetPin() {
				ot.storage.pin(s, o)
				continue
			}
			ot.Dir.Hold(o, s.ID)
		}
	}
	return nil
}

// OnRelease drops a session's holds.
func (ot *Table) OnRelease(s *kernel.Session, payload []byte) error {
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
		o := ot.Dir.Lookup(oid)
		if o == nil {
			continue // The object was freed when another session closed.
		}
		if o.HeldBy(s.ID) == 0 && (kernel.JobOf(o) != s.Job || s.Link != nil || s.Reconnects) {
			// The session's Hold or adoption had no effect, because the object was not shared with it or did not exist.
			continue
		}
		if v := o.Value(); v != nil && v.Stored && !s.Unpins && o.HeldBy(s.ID) == 1 {
			ot.storage.unpinAll(s, oid)
		}
		if err := ot.Dir.Release(o, s.ID); err != nil {
			return &wire.ProtocolError{Reason: err.Error()}
		}
	}
	return nil
}

// OnGet subscribes a session to objects.
func (ot *Table) OnGet(s *kernel.Session, m *mobulav1.Get) error {
	ids, err := id.Objects(m.GetObjectIds())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	for oid := range ids {
		if o := ot.Lookup(s, oid); o != nil {
			ot.Cluster.Objects.Request(o)
			ot.Dir.Subscribe(o, s.ID, 0, m.GetReadyOnly())
			continue
		}
		ot.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_RESULT,
			&mobulav1.Result{ObjectId: oid[:], Value: errorvalue.Encode(kernel.UnknownObject(oid))})
	}
	return nil
}

// IsAnswered reports whether a blocked worker has already been sent all that it waits for. A value whose bytes are on a
// peer does not count, because the pull takes time and may fail.
func (ot *Table) IsAnswered(s *kernel.Session, m *mobulav1.Blocked) bool {
	if m.GetRoom() {
		return ot.Store.Waiting(objectstore.Session(s.ID)) == 0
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
		if o := ot.Dir.Lookup(id.Object(oid)); o != nil && o.Value() != nil &&
			(!o.Value().Stored || ot.IsLocal(o.ID)) {
			if need--; need == 0 {
				return true
			}
		}
	}
	return false
}

// Deliver sends the outcome of an object to a session, or postpones it until the session has read more. s may be nil.
func (ot *Table) Deliver(s *kernel.Session, e ownership.Effect) {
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
func (ot *Table) deliverNow(s *kernel.Session, e ownership.Effect) {
	if e.Object.Value() == nil { // The object was lost meanwhile, and is being reconstructed.
		ot.Dir.Subscribe(e.Object, s.ID, e.Sequence, e.ReadyOnly)
		return
	}
	if s.Link != nil {
		ot.Cluster.Objects.SendResult(s, e.Object, e.Sequence)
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
	// A client may release a ref while its request is unanswered. The bytes on a peer can then no longer be pulled.
	asked := e.Sequence == 0 && !e.ReadyOnly && (e.Object.Live() || !v.Stored || ot.IsLocal(e.Object.ID))
	pushed := !e.ReadyOnly && !r.Overflowing && s.Flow.PushedBytes+size <= s.Flow.MayPushBytes &&
		(!v.Stored || e.Object.HeldBy(s.ID) > 0 && !ot.Store.UnderPressure() && ot.IsLocal(e.Object.ID))
	if asked || pushed {
		r.Value, r.Size = ot.overflow.Encoded(e.Object), 0
		if why := ot.Cluster.Objects.Source(e.Object.ID).PullError; why != nil {
			r.Value = errorvalue.Encode(why)
		} else if v.Stored {
			if ot.storage.Fetch(e.Object, func() { ot.deliverFetched(e) }) {
				s.BeginFetch(e.Object.ID)
				return
			}
			value, ok := ot.storage.share(s, e.Object)
			if !ok {
				return // The session is closing.
			}
			r.Value = value
		}
		kernel.MarkShared(kernel.JobOf(e.Object), s.Job, v.Refs)
		s.Flow.PushedBytes += uint64(len(r.Value)) // This is what the client counts.
	}
	ot.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_RESULT, r)
}

// deliverFetched continues a delivery that has waited for the bytes of its value, unless the session has closed.
func (ot *Table) deliverFetched(e ownership.Effect) {
	if s := ot.Loop.Session(e.Session); s != nil {
		s.EndFetch(e.Object.ID)
		ot.Deliver(s, e)
	}
}

// Freed returns the budget of a freed object's value, and then its bytes unless they are cached.
func (ot *Table) Freed(o *ownership.Object) {
	j, v := kernel.JobOf(o), o.Value()
	if v != nil {
		ot.ChargeItem(o, v, false)
		if !v.Stored && j != nil {
			ot.overflow.Remove(j, v)
		}
	}
	if cached := ot.Cluster.Objects.Freed(o); v != nil && v.Stored && !cached && !ot.HasSuccessor(o) {
		ot.Store.Free(o.ID)
	}
}

// HasSuccessor reports whether a later run of a task has taken over the id of a freed object, and its bytes with it.
func (ot *Table) HasSuccessor(o *ownership.Object) bool {
	next := ot.Dir.Lookup(o.ID)
	return next != nil && next.Value() != nil && next.Value().Stored && ot.Upstream(next) == nil
}

// CollectCycles frees reference cycles once a job has ended and its last session has closed. It looks at the objects of
// all ended jobs, because a cycle may pass through several of them.
func (ot *Table) CollectCycles(j *kernel.Job) {
	if !j.Ended() || !ot.Dir.MayHaveCycles() {
		return
	}
	inhabited := make(map[*kernel.Job]bool)
	for _, s := range ot.Loop.AllSessions() {
		inhabited[s.Job] = true
	}
	if inhabited[j] {
		return
	}
	ot.Dir.CollectCycles(func(o *ownership.Object) bool {
		owner := kernel.JobOf(o)
		return owner != nil && owner.Ended() && !inhabited[owner]
	})
}
