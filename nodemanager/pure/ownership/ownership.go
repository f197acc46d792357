// Package ownership keeps a node's directory of objects. For each object it records the value, the holds and the
// waiters.
//
// Directory is a pure state machine. Its methods are events, and Effects returns the actions that the caller must
// perform. There is one caller, which holds the node's lock.
//
// An object is PENDING until its value or error is known, and then READY. It is freed when its last hold is dropped:
//
//	Create ──► PENDING ──Resolve──► READY ──last hold dropped──► freed (effect Freed)
//	   └──────────────────────────────── last hold dropped ────► freed when Resolve comes
//
// Holds are reference counts, and there are two kinds. The holds of sessions (processes) are counted per session, so
// that those of a dead process can be dropped. Internal holds share a single count. They come from a task that needs
// the object as an argument or will produce it, from a value that contains a ref to it, or from an actor's name.
// Because a value holds the objects that it refers to, the holder of a container needs no holds on its contents.
package ownership

import (
	"errors"
	"fmt"
	"slices"

	"github.com/mobula-dev/mobula/internal/id"
)

// Session is the number of a client's session on this node.
type Session uint32

// ErrNotHeld means that a session released an object that it does not hold, which is a bug in the client.
var ErrNotHeld = errors.New("session releases an object that it does not hold")

// Residence says where the node keeps the bytes of an inline value.
type Residence uint8

const (
	// Resident: the bytes are in Value.Encoded.
	Resident Residence = iota
	// Queued: the bytes are in Value.Encoded, and will be moved.
	Queued
	// Moved: the bytes are in the object store, and Value.Encoded is nil.
	Moved
)

// Value is the outcome of an object.
type Value struct {
	// Encoded is the encoded Value message. The directory owns it, and its bytes never change. It does not contain the
	// location of a stored value, which can change and is tracked by the object store.
	Encoded []byte
	// Refs are the objects that the value refers to. The directory holds them until the value is freed.
	Refs []*Object
	// Size is the length of the value in bytes, stored or inline.
	Size uint64
	// Stored means that the bytes are in the object store.
	Stored bool
	// Failed means that the value is an error.
	Failed bool
	// AtSender means that the peer that sent this stored value had the bytes itself.
	AtSender bool
	// Residence is for the caller's use. The directory never reads it.
	Residence Residence
	// Stamp identifies the bytes of a stored value among all values that have had the object's id. It is 0 until a peer
	// learns of them.
	Stamp uint32
}

// Object is one entry of the directory. The caller may embed it in its own record, and must not copy it after Create. A
// node has millions of objects, so rarely used fields are behind one pointer.
type Object struct {
	// ID is the object's id.
	ID id.Object
	// CallSite is the caller's number for the source location that created the object.
	CallSite uint32
	// Producer is the caller's record of the task that produces the object, or nil for a put.
	Producer any

	internal int32 // number of internal holds
	holder   Session
	holds    uint32 // number of holds of holder; 0 if there is no holder
	at       uint32 // index in the heldSet of holder
	// The first subscriber; subSession is 0 if there is none. A separate struct would take more space.
	subSession    Session
	subReady      bool
	live          bool
	hasForwardRef bool // its value refers to itself or to an object that was pending; every cycle has such an object
	// SharedAcrossJobs means that a job other than the object's own has received a ref to it. It is stored here because
	// it fits into the struct's padding.
	SharedAcrossJobs bool
	value            *Value
	subSequence      uint64
	overflow         *overflow // nil until needed
}

// overflow holds an object's waiters, and its holders and subscribers beyond the first.
type overflow struct {
	holds          []holds
	subs           []subscription
	waiters        []any
	successor      *Object // see Directory.MoveHolds
	stamp          uint64  // see Directory.Stamp; 0 if the object has got a hold since it was last a suspect
	watched        bool    // see Directory.Watch
	watchedHolders bool    // see Directory.WatchHolders
}

type holds struct {
	session Session
	count   uint32
	at      uint32 // index in the heldSet of session
}

type subscription struct {
	session   Session
	readyOnly bool
	sequence  uint64
}

// ensureOverflow returns the object's overflow, and allocates it if necessary.
func (o *Object) ensureOverflow() *overflow {
	if o.overflow == nil {
		o.overflow = new(overflow)
	}
	return o.overflow
}

// moreHolds returns the holders beyond the first. The caller may change the elements in place.
func (o *Object) moreHolds() []holds {
	if o.overflow == nil {
		return nil
	}
	return o.overflow.holds
}

// Value returns the outcome, or nil while the object is pending.
func (o *Object) Value() *Value { return o.value }

// Live reports whether the object is in the directory.
func (o *Object) Live() bool { return o.live }

// EffectKind identifies the action that an Effect requests.
type EffectKind uint8

const (
	// Freed: Object is gone. Release the memory of its value.
	Freed EffectKind = iota + 1
	// Deliver: send the outcome of Object to Session.
	Deliver
	// ArgReady: Object has its outcome. Notify the Waiters.
	ArgReady
	// Released: the watched Object has lost a holder or an internal hold, and is still held.
	Released
	// HolderGone: a session no longer holds Object, whose holders are watched. Object may have been freed since.
	HolderGone
)

// Effect is an action that the caller must perform.
type Effect struct {
	Kind    EffectKind
	Object  *Object
	Session Session
	// Sequence is set for Deliver. It identifies the submission whose result Object is, or is 0 for the answer to a
	// Get.
	Sequence uint64
	// ReadyOnly means that Deliver reports only that the object is ready, without the value.
	ReadyOnly bool
	// Waiters is set for ArgReady. It lists the values passed to Wait, in order. One effect covers them all, because a
	// million tasks may wait for one object.
	Waiters []any
}

// Directory is the set of objects that the node knows.
type Directory struct {
	objects     index
	sessions    map[Session]*heldSet
	latest      Session // the session that latestSet belongs to
	latestSet   *heldSet
	forwardRefs map[*Object]struct{} // objects with hasForwardRef set
	scanned     int                  // see Scanned
	stamps      uint64               // the last stamp of a suspect
	effects     []Effect
	returned    []Effect  // the buffer that Effects returned last
	release     []*Object // work list of maybeFree, so that nested containers need no recursion
}

// New returns an empty directory.
func New(seed Seed) *Directory {
	return &Directory{
		objects: index{seed: seed}, sessions: make(map[Session]*heldSet), forwardRefs: make(map[*Object]struct{}),
	}
}

// Len returns the number of objects.
func (d *Directory) Len() int { return d.objects.n }

// effectsKept is the largest capacity of an effect buffer that is reused.
const effectsKept = 1 << 14

// Effects returns the effects since the last call. The slice is valid until the next call.
func (d *Directory) Effects() []Effect {
	clear(d.returned) // so that freed objects are not kept alive
	if cap(d.returned) > effectsKept {
		d.returned = nil
	}
	d.effects, d.returned = d.returned[:0], d.effects
	return d.returned
}

// Lookup returns the object, or nil.
func (d *Directory) Lookup(oid id.Object) *Object { return d.objects.get(oid) }

// Create adds a pending object with one internal hold, which belongs to its producer.
func (d *Directory) Create(o *Object, oid id.Object) error {
	if !d.objects.add(o, oid) {
		return fmt.Errorf("object %v exists", oid)
	}
	o.ID, o.internal, o.live = oid, 1, true
	return nil
}

// Hold adds one hold of the session.
func (d *Directory) Hold(o *Object, s Session) {
	o.clearStamp()
	switch more := o.moreHolds(); {
	case o.holds == 0 && len(more) == 0:
		o.holder, o.holds, o.at = s, 1, d.addHeld(o, s)
	case o.holds > 0 && o.holder == s:
		o.holds++
	default:
		for i := range more {
			if more[i].session == s {
				more[i].count++
				return
			}
		}
		m := o.ensureOverflow()
		m.holds = append(m.holds, holds{session: s, count: 1, at: d.addHeld(o, s)})
	}
}

// Release drops one hold of the session.
func (d *Directory) Release(o *Object, s Session) error {
	if o.holds > 0 && o.holder == s {
		if o.holds--; o.holds == 0 {
			d.removeHeld(s, o.at)
			d.reportHolderGone(o)
			d.maybeFree(o)
		}
		return nil
	}
	for i, h := range o.moreHolds() {
		if h.session == s {
			if o.overflow.holds[i].count--; h.count == 1 {
				o.overflow.holds = slices.Delete(o.overflow.holds, i, i+1)
				d.removeHeld(s, h.at)
				d.reportHolderGone(o)
				d.maybeFree(o)
			}
			return nil
		}
	}
	return fmt.Errorf("object %v: %w", o.ID, ErrNotHeld)
}

// HeldBy returns how many holds the session has.
func (o *Object) HeldBy(s Session) int {
	if o.holds > 0 && o.holder == s {
		return int(o.holds)
	}
	for _, h := range o.moreHolds() {
		if h.session == s {
			return int(h.count)
		}
	}
	return 0
}

// Holders returns the sessions that hold the object, and the number of internal holds.
func (o *Object) Holders() (sessions []Session, internal int) {
	if o.holds > 0 {
		sessions = append(sessions, o.holder)
	}
	for _, h := range o.moreHolds() {
		sessions = append(sessions, h.session)
	}
	return sessions, int(o.internal)
}

// Retain adds one internal hold.
func (d *Directory) Retain(o *Object) {
	o.clearStamp()
	o.internal++
}

// Stamp returns a number that is unique in the directory. It is new if the object has got a hold since the last call.
func (d *Directory) Stamp(o *Object) uint64 {
	m := o.ensureOverflow()
	if m.stamp == 0 {
		d.stamps++
		m.stamp = d.stamps
	}
	return m.stamp
}

// clearStamp must be called whenever the object gets a hold. Package orphan relies on it.
func (o *Object) clearStamp() {
	if o.overflow != nil {
		o.overflow.stamp = 0
	}
}

// Drop drops one internal hold.
func (d *Directory) Drop(o *Object) {
	if o.internal <= 0 {
		panic(fmt.Sprintf("invariant: object %v dropped more often than retained", o.ID))
	}
	o.internal--
	d.maybeFree(o)
}

// Resolve sets the outcome of a pending object, retains the objects that the value refers to, and drops the producer's
// hold. If the object already has an outcome, Resolve keeps that outcome and returns false.
func (d *Directory) Resolve(o *Object, v *Value) (first bool) {
	if o.value != nil {
		return false
	}
	o.value = v
	for _, r := range v.Refs {
		d.Retain(r)
		if (r.value == nil || r == o) && !o.hasForwardRef {
			o.hasForwardRef = true
			d.forwardRefs[o] = struct{}{}
		}
	}
	if o.subSession != 0 {
		d.deliver(o, subscription{session: o.subSession, sequence: o.subSequence, readyOnly: o.subReady})
	}
	o.subSession = 0
	if m := o.overflow; m != nil {
		for _, s := range m.subs {
			d.deliver(o, s)
		}
		if len(m.waiters) > 0 {
			d.effects = append(d.effects, Effect{Kind: ArgReady, Object: o, Waiters: m.waiters})
		}
		if m.subs, m.waiters = nil, nil; len(m.holds) == 0 && !m.watched && !m.watchedHolders && m.successor == nil {
			o.overflow = nil
		}
	}
	d.Drop(o)
	return true
}

// MarkLost makes an object whose bytes are lost pending again. It adds a hold for the producer that will reconstruct
// the object.
func (d *Directory) MarkLost(o *Object) {
	refs := o.refs()
	o.value = nil
	d.Retain(o)
	if o.hasForwardRef {
		o.hasForwardRef = false
		delete(d.forwardRefs, o)
	}
	for _, r := range refs {
		d.Drop(r)
	}
}

// Subscribe requests one delivery of the outcome to the session. If the outcome is known, it is delivered at once.
func (d *Directory) Subscribe(o *Object, s Session, sequence uint64, readyOnly bool) {
	sub := subscription{session: s, sequence: sequence, readyOnly: readyOnly}
	switch {
	case o.value != nil:
		d.deliver(o, sub)
	case o.subSession == 0:
		o.subSession, o.subSequence, o.subReady = s, sequence, readyOnly
	default:
		m := o.ensureOverflow()
		m.subs = append(m.subs, sub)
	}
}

// Withdraw drops a session's holds on an object and its subscriptions to it. The object must have an internal hold.
func (d *Directory) Withdraw(o *Object, s Session) {
	for o.HeldBy(s) > 0 {
		if err := d.Release(o, s); err != nil {
			panic("invariant: " + err.Error())
		}
	}
	o.forget(s)
}

// AwaitedBy reports whether the session has subscribed to the pending object.
func (o *Object) AwaitedBy(s Session) bool {
	if o.subSession == s {
		return true
	}
	return o.overflow != nil &&
		slices.ContainsFunc(o.overflow.subs, func(sub subscription) bool { return sub.session == s })
}

func (d *Directory) deliver(o *Object, s subscription) {
	d.effects = append(d.effects, Effect{
		Kind: Deliver, Object: o, Session: s.session, Sequence: s.sequence, ReadyOnly: s.readyOnly,
	})
}

// Wait adds a waiter that is listed in ArgReady when the outcome is known. If the outcome is already known, it does
// nothing and returns false.
func (d *Directory) Wait(o *Object, waiter any) bool {
	if o.value != nil {
		return false
	}
	m := o.ensureOverflow()
	m.waiters = append(m.waiters, waiter)
	return true
}

// refs returns the objects that the value refers to.
func (o *Object) refs() []*Object {
	if o.value == nil {
		return nil
	}
	return o.value.Refs
}

// SessionGone drops the holds of a closed session. It visits only the objects that the session holds. An object to
// which the session subscribed without a hold may still be delivered to it, and the caller must ignore that effect.
func (d *Directory) SessionGone(s Session) {
	m := d.sessions[s]
	if m == nil {
		return
	}
	delete(d.sessions, s)
	d.latest, d.latestSet = 0, nil
	sortByID(m.objects)
	for _, o := range m.objects {
		o.forget(s)
	}
	for _, o := range m.objects {
		d.reportHolderGone(o)
		d.maybeFree(o)
	}
}

// forget clears a session's holds on the object and its subscriptions to it.
func (o *Object) forget(s Session) {
	if o.holder == s {
		o.holds = 0
	}
	if o.subSession == s {
		o.subSession = 0
	}
	if m := o.overflow; m != nil {
		m.holds = slices.DeleteFunc(m.holds, func(h holds) bool { return h.session == s })
		m.subs = slices.DeleteFunc(m.subs, func(sub subscription) bool { return sub.session == s })
	}
}

// MayHaveCycles reports whether a reference cycle may exist. If it returns false, CollectCycles would find nothing.
func (d *Directory) MayHaveCycles() bool { return len(d.forwardRefs) > 0 }

// maybeFree frees the object if it has no holds, and then the objects that only its value held.
func (d *Directory) maybeFree(o *Object) {
	if o.held() {
		d.reportRelease(o)
		return
	}
	d.release = append(d.release, o)
	for len(d.release) > 0 {
		last := len(d.release) - 1
		o, d.release[last], d.release = d.release[last], nil, d.release[:last]
		if !o.live || o.held() {
			continue
		}
		o.live = false
		if o.hasForwardRef {
			delete(d.forwardRefs, o)
		}
		d.Supersede(o)
		d.effects = append(d.effects, Effect{Kind: Freed, Object: o})
		for _, r := range o.refs() {
			d.releaseLater(r)
		}
		if o.overflow != nil && o.overflow.successor != nil {
			d.releaseLater(o.overflow.successor)
		}
	}
}

// releaseLater drops an internal hold while maybeFree runs.
func (d *Directory) releaseLater(o *Object) {
	if o.internal--; o.held() {
		d.reportRelease(o)
	} else {
		d.release = append(d.release, o)
	}
}

// Watch asks for the effect Released for an object, until it is freed.
func (d *Directory) Watch(o *Object) { o.ensureOverflow().watched = true }

// WatchHolders asks for the effect HolderGone for an object, until it is freed.
func (d *Directory) WatchHolders(o *Object) { o.ensureOverflow().watchedHolders = true }

func (d *Directory) reportHolderGone(o *Object) {
	if o.overflow != nil && o.overflow.watchedHolders {
		d.effects = append(d.effects, Effect{Kind: HolderGone, Object: o})
	}
}

func (d *Directory) reportRelease(o *Object) {
	if o.overflow != nil && o.overflow.watched {
		d.effects = append(d.effects, Effect{Kind: Released, Object: o})
	}
}

func (o *Object) held() bool { return o.internal > 0 || o.holds > 0 || len(o.moreHolds()) > 0 }

// Each calls f for every object, in order of id.
func (d *Directory) Each(f func(*Object)) {
	all := slices.Collect(d.All())
	sortByID(all)
	for _, o := range all {
		f(o)
	}
}

// Supersede removes an object from the index, so that another object can be created with its id. Existing holders keep
// the old object.
func (d *Directory) Supersede(o *Object) { d.objects.remove(o) }

// MoveHolds moves the sessions' holds from a superseded object to its successor, because sessions hold objects by id. A
// task or a value that still refers to the old object can give that id to a session, so the old object holds its
// successor.
func (d *Directory) MoveHolds(old, successor *Object) {
	successor.clearStamp()
	successor.holder, successor.holds, successor.at = old.holder, old.holds, old.at
	if old.holds > 0 {
		d.heldBy(old.holder).objects[old.at] = successor
	}
	old.holds = 0
	if more := old.moreHolds(); len(more) > 0 {
		successor.ensureOverflow().holds, old.overflow.holds = more, nil
		for _, h := range more {
			d.heldBy(h.session).objects[h.at] = successor
		}
	}
	if old.internal > 0 {
		old.ensureOverflow().successor = successor
		d.Retain(successor)
	}
	d.maybeFree(old)
}
