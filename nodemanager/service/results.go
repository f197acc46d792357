package service

import (
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// inlineMax is the longest encoded value that stays out of the object store: 100 KiB and what its envelope needs.
const inlineMax = 100<<10 + 4096

// deliver tells a session of an outcome. Results are pushed while the client has granted credit for them; beyond it the client is told
// that they are ready and asks for those that it wants. So it is with a stored one that the submitter has released before it came: it would be pinned
// for somebody who never lets go of it. And so it is with one that lies at another node, where the next task may run that needs it.
func (n *Node) deliver(s *session, e ownership.Effect) {
	if s == nil {
		return
	}
	if e.Object.Value() == nil { // it was lost meanwhile, and is made again
		n.dir.Subscribe(e.Object, s.id, e.Sequence, e.ReadyOnly)
		return
	}
	if s.link != nil {
		n.answerNode(s, e.Object, e.Sequence)
		return
	}
	v := e.Object.Value()
	r := &n.scratchResult
	*r = mobulav1.Result{Sequence: e.Sequence, Size: v.Size}
	if e.Sequence == 0 {
		r.ObjectId = e.Object.ID[:]
	} else {
		r.Index = e.Object.ID.Index()
	}
	size := uint64(len(v.Encoded))
	asked := e.Sequence == 0 && !e.ReadyOnly
	pushed := !e.ReadyOnly && s.flow.pushedBytes+size <= s.flow.mayPushBytes && (!v.Stored || e.Object.HeldBy(s.id) > 0 && !n.store.Scarce() && n.abroad[e.Object.ID] == nil)
	if asked || pushed {
		r.Value, r.Size = v.Encoded, 0
		if why := n.elsewhere(e.Object); why != nil {
			r.Value = errorvalue.Encode(why)
		} else if v.Stored {
			if n.bringFirst(e.Object, func() { n.deliver(n.sessions[e.Session], e) }) {
				return
			}
			value, ok := n.share(s, e.Object)
			if !ok {
				return // the session is ending
			}
			r.Value = value
		}
		n.cross(n.jobOf(e.Object), s.job, v.Refs)
		s.flow.pushedBytes += size
	}
	n.send(s, mobulav1.FrameKind_FRAME_KIND_RESULT, r)
}

// freed gives back what a freed object occupied.
func (n *Node) freed(o *ownership.Object) {
	j := n.jobOf(o)
	if j != nil && len(j.wills) > 0 {
		n.outliveObject(j, o.ID)
	}
	if v := o.Value(); v != nil {
		n.chargeItem(o, v, false)
		if f, ok := o.Maker.(*foreign); ok && v.Stored && f.stamp != 0 {
			n.spare(o, f.stamp)
		} else if v.Stored {
			n.store.Free(o.ID)
		} else if j != nil {
			j.refund(len(v.Encoded))
			n.feed(j)
		}
	}
	if x := n.abroad[o.ID]; x != nil && x.object == o {
		n.leaveAbroad(o.ID)
		n.cameHome(o)
	}
	switch m := o.Maker.(type) {
	case *task:
		if m.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && o == m.object() {
			n.handleDropped(m.actor())
		}
	case *foreign:
		n.strangerDropped(o)
	}
}

// lookup returns an object that the session may use: one of its own job, or one that has crossed from another. Others do not exist for it.
func (n *Node) lookup(s *session, oid id.Object) *ownership.Object {
	o := n.dir.Lookup(oid)
	if o == nil || o.Crossed || n.jobOf(o) == s.job {
		return o
	}
	return nil
}

// cross notes that refs, which a job has in a value or in arguments, go to another job. From then on the id of the object is enough, whoever has
// it (docs/adr/0007). So all refs inside a value of a job are either the job's or have crossed, and what a process finds in a value that it
// may read it may use.
func (n *Node) cross(from, to *job, refs []*ownership.Object) {
	if from == to {
		return
	}
	for _, o := range refs {
		if !o.Crossed && n.jobOf(o) != to {
			o.Crossed = true
		}
	}
}

// jobOf returns the job whose budget an object's value counts against.
func (n *Node) jobOf(o *ownership.Object) *job {
	switch m := o.Maker.(type) {
	case *task:
		return m.tmpl.job
	case *item:
		return m.task.tmpl.job
	case *put:
		return m.job
	case *foreign:
		return m.job
	default:
		return nil
	}
}

// put is the maker of an object that a client made of a value.
type put struct {
	object ownership.Object
	job    *job
	from   *session
}

func (n *Node) onPut(s *session, payload []byte) error {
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
	if existing := n.dir.Lookup(oid); existing != nil && !vacant(existing) {
		if n.jobOf(existing) != s.job {
			return &wire.ProtocolError{Reason: "put of an object of another job"}
		}
		n.dir.Hold(existing, s.id) // a task that ran again put it again
		if v := existing.Value(); v != nil && v.Stored {
			_, err := n.value(s, oid, m.GetValue()) // gives the place of the second copy back
			return err
		}
		return nil
	}
	o, err := n.enterPut(s, oid, m.GetCallSite())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	v, err := n.value(s, oid, m.GetValue())
	if err != nil {
		v = failedValue(errorvalue.Encode(unknownObject(oid))) // or it would stay for ever
	}
	n.resolve(o, v)
	return err
}

// enterPut returns the pending object for a value of a session, which holds it. It may be one that a lost node has left.
func (n *Node) enterPut(s *session, oid id.Object, callSite uint32) (*ownership.Object, error) {
	p := &put{job: s.job, from: s}
	o := &p.object
	if err := n.dir.Create(o, oid); err != nil {
		if o = n.lookup(s, oid); o == nil || !vacant(o) {
			return nil, err
		}
		n.dir.Retain(o)
	}
	o.Maker, o.CallSite = p, callSite
	n.dir.Hold(o, s.id)
	return o, nil
}

// resolve gives an object its outcome and charges an inline one to the job's budget.
func (n *Node) resolve(o *ownership.Object, v *ownership.Value) {
	j := n.jobOf(o)
	if !n.dir.Resolve(o, v) || j == nil {
		return
	}
	n.chargeItem(o, v, true)
	n.cross(nil, j, v.Refs) // a worker of another job may have made the value
	if !v.Stored {
		j.charge(len(v.Encoded))
	}
}

// value checks an encoded value that a client sent and seals it in the store when it lies there. encoded is kept.
func (n *Node) value(s *session, oid id.Object, encoded []byte) (*ownership.Value, error) {
	m := &n.scratchValue
	resetValue(m)
	if err := m.UnmarshalVTUnsafe(encoded); err != nil {
		return nil, fmt.Errorf("value of object %v: %w", oid, err)
	}
	if m.GetFormat() == mobulav1.ValueFormat_VALUE_FORMAT_UNSPECIFIED {
		return nil, &wire.ProtocolError{Reason: fmt.Sprintf("value of object %v has no format", oid)}
	}
	v := &ownership.Value{
		Encoded: encoded, Size: uint64(len(encoded)), Failed: m.GetFormat() == mobulav1.ValueFormat_VALUE_FORMAT_ERROR,
	}
	if refs := m.GetRefs(); len(refs) > 0 {
		inside, err := id.Objects(refs)
		if err != nil {
			return nil, &wire.ProtocolError{Reason: err.Error()}
		}
		v.Refs = make([]*ownership.Object, 0, len(refs)/id.ObjectSize)
		for r := range inside {
			o := n.find(s, r, false)
			if o == nil {
				n.giveBack(s, encoded)
				return n.lostInside(oid, r), nil
			}
			if _, ok := o.Maker.(*foreign); ok && s.link != nil {
				s.link.gaveRefs = true
			}
			v.Refs = append(v.Refs, o)
		}
	}
	if b := m.GetBlock(); b != nil {
		var err error
		if v.Size, err = n.seal(s, oid, b); err != nil {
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
		m.AwayBytes = 0
		v.Size, v.Stored = size, true
		var err error
		if v.Encoded, err = m.MarshalVT(); err != nil {
			return nil, fmt.Errorf("value of object %v: %w", oid, err)
		}
		return v, nil
	}
	if len(encoded) > inlineMax && len(m.GetRefs()) == 0 {
		return nil, &wire.ProtocolError{Reason: fmt.Sprintf("inline value of %d bytes", len(encoded))}
	}
	return v, nil
}

// lostInside is the outcome of an object whose value contains a ref that nobody holds: its sender broke the rule that a ref that is
// passed on must be held.
func (n *Node) lostInside(oid, inside id.Object) *ownership.Value {
	encoded := errorvalue.Encode(&mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST,
		Message:   fmt.Sprintf("the value of object %v contains a ref to object %v, which nobody holds", oid, inside),
		Execution: mobulav1.Execution_EXECUTION_FAILED,
		Hint:      "do not release a ref that is passed on",
	})
	return &ownership.Value{Encoded: encoded, Size: uint64(len(encoded)), Failed: true}
}

func (n *Node) onHold(s *session, m *mobulav1.Hold) error {
	ids, err := id.Objects(m.GetObjectIds())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	for oid := range ids {
		if o := n.lookup(s, oid); o != nil {
			if m.GetPin() {
				n.pin(s, o)
				continue
			}
			n.dir.Hold(o, s.id)
		}
	}
	return nil
}

func (n *Node) onRelease(s *session, payload []byte) error {
	m := &n.scratchRelease
	*m = mobulav1.Release{}
	if err := m.UnmarshalVTUnsafe(payload); err != nil {
		return err
	}
	ids, err := id.Objects(m.GetObjectIds())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	for oid := range ids {
		o := n.dir.Lookup(oid)
		if o == nil {
			continue // freed by the end of another session that it was shared with
		}
		if o.HeldBy(s.id) == 0 && (n.jobOf(o) != s.job || s.link != nil) {
			continue // its Hold was passed over, because it had not crossed, or had gone
		}
		if v := o.Value(); v != nil && v.Stored && !s.unpins && o.HeldBy(s.id) == 1 {
			n.unpinAll(s, oid)
		}
		if err := n.dir.Release(o, s.id); err != nil {
			return &wire.ProtocolError{Reason: err.Error()}
		}
	}
	return nil
}

func (n *Node) onGet(s *session, m *mobulav1.Get) error {
	ids, err := id.Objects(m.GetObjectIds())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	for oid := range ids {
		if o := n.lookup(s, oid); o != nil {
			n.want(o)
			n.dir.Subscribe(o, s.id, 0, m.GetReadyOnly())
			continue
		}
		n.send(s, mobulav1.FrameKind_FRAME_KIND_RESULT, &mobulav1.Result{ObjectId: oid[:], Value: errorvalue.Encode(unknownObject(oid))})
	}
	return nil
}

// answered reports whether a worker has been sent all for which a task waits there. Bytes that lie at another node have yet to come, and may be lost before.
func (n *Node) answered(s *session, m *mobulav1.Blocked) bool {
	if m.GetRoom() {
		return n.store.Waiting(objectstore.Session(s.id)) == 0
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
		if o := n.dir.Lookup(id.Object(oid)); o != nil && o.Value() != nil && (!o.Value().Stored || n.abroad[o.ID] == nil) {
			if need--; need == 0 {
				return true
			}
		}
	}
	return false
}

// unknownObject is the answer about an object that the node does not have.
func unknownObject(oid id.Object) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:    mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST,
		Message: fmt.Sprintf("object %v is not known to this node: every hold on it was dropped, or its job has ended", oid),
		Hint:    "keep a ref to the object, or to what contains it, for as long as it is needed",
	}
}
