package service

import (
	"fmt"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/life"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// task is the node's record of one submission until it is done, and of its results until nobody holds them. There may be millions: what few
// tasks have is in extras, and a test keeps the size.
type task struct {
	life.Task
	// first is the object of result 0: embedded, because nearly all tasks have one result.
	first ownership.Object

	tmpl *template
	from *session // who submitted it; may have ended
	raw  []byte   // the Submit frame's payload; what spec says aliases it
	refs []*ownership.Object

	parent    uint64
	submitted int64
}

// extras is what few tasks have.
type extras struct {
	life.Rare
	more    []ownership.Object  // results beyond the first
	timer   *time.Timer         // of its deadline or of its cancellation; nil when it has none
	stalled int                 // ticks that its gets have lasted; see circles.go
	awaited []*mobulav1.Awaited // what they wait for, once its client has said it
	told    bool                // the driver knows of the circle on which it is

	recovers  *task                        // whose lost results it makes again
	lineage   *lineage                     // how its own are made again
	again     *task                        // which does that now
	itemsAway int                          // of its stream, whose bytes lie at another node or are lost
	lostItems []*item                      // of its stream, which its next run gives again
	adopted   map[uint32]*ownership.Object // its results that were known here before it came from another node, in place of first and more
}

func newExtras() *life.Rare {
	x := new(extras)
	x.Record = x
	return &x.Rare
}

// extras returns a copy, to be read.
func (t *task) extras() extras {
	if t.Rare == nil {
		return extras{}
	}
	return *t.extend()
}

// extend returns what extras reads, to be changed.
func (t *task) extend() *extras {
	if t.Rare == nil {
		t.Rare = newExtras()
	}
	x, ok := t.Rare.Record.(*extras)
	if !ok {
		panic("invariant: a task has extras that the node did not make")
	}
	return x
}

func (t *task) id() id.Task { return t.first.ID.Task() }

// idBytes returns the task's id for a message, not to be kept.
func (t *task) idBytes() []byte { return t.first.ID[:id.TaskSize] }

// actor returns the actor that the task makes or calls, or nil.
func (t *task) actor() *actor { return actorOf(t.Actor()) }

// worker returns the worker that has the task, nil when none has: another node may.
func (t *task) worker() *worker {
	if x := t.Executor(); x != nil && linkBehind(x) == nil {
		return workerBehind(x)
	}
	return nil
}

// away returns the link to the node that has the task, nil when that is this one.
func (t *task) away() *link {
	if x := t.Executor(); x != nil {
		return linkBehind(x)
	}
	return nil
}

// results yields the objects that the task makes; the constructor of a restarted actor makes none.
func (t *task) results(yield func(*ownership.Object) bool) {
	if owner := t.owner(); owner != t {
		owner.results(yield)
		return
	}
	if a := t.Actor(); a != nil && a.Remakes(&t.Task) || !yield(t.object()) {
		return
	}
	if t.Rare == nil {
		return
	}
	x := t.extend()
	for i := range x.more {
		o := &x.more[i]
		if known := x.adopted[uint32(i+1)]; known != nil {
			o = known
		}
		if !yield(o) {
			return
		}
	}
}

// result returns the object of a result, or nil.
func (t *task) result(index uint32) *ownership.Object {
	for o := range t.results {
		if o.ID.Index() == index {
			return o
		}
	}
	return nil
}

// object returns the object of result 0.
func (t *task) object() *ownership.Object {
	if t.Rare != nil {
		if known := t.extend().adopted[0]; known != nil {
			return known
		}
	}
	return &t.first
}

// onSubmit enters a task. A spec that cannot be run resolves its refs to an error; only garbage ends the session.
func (n *Node) onSubmit(s *session, payload []byte) error {
	if err := s.spend(len(payload)); err != nil {
		return err
	}
	m := &n.scratchSubmit
	resetSubmit(m)
	raw := append(make([]byte, 0, len(payload)), payload...)
	if err := m.UnmarshalVTUnsafe(raw); err != nil {
		return err
	}
	if m.GetSequence() != s.sequence+1 {
		return &wire.ProtocolError{Reason: fmt.Sprintf("submission %d after %d", m.GetSequence(), s.sequence)}
	}
	s.sequence++
	tid, err := id.FromBytes[id.Task](m.GetTaskId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	tmpl := s.template(m.GetTemplate())
	if tmpl == nil {
		return &wire.ProtocolError{Reason: fmt.Sprintf("unknown template %d", m.GetTemplate())}
	}
	if !tmpl.options.GetStreaming() && s.link == nil && n.join(s, tid, tmpl, m.GetSequence()) { // its items would have to come again
		return nil
	}
	t := &task{
		first: ownership.Object{ID: tid.Object(0), CallSite: m.GetCallSite()}, tmpl: tmpl, from: s, raw: raw,
		submitted: n.now, parent: n.parentOf(s, m.GetParent()),
	}
	t.Sched.Record = t
	t.Init(&tmpl.life)
	t.Outlives = s.worker != nil && s.worker.Outlives(&s.job.Job, n.parentTask(t.parent))
	if tmpl.options.GetStreaming() {
		t.extend().Stream = &life.Stream{Sequence: m.GetSequence(), Reader: s.caller()}
	}
	if err := n.enter(s, t, m.GetSequence()); err != nil {
		return err
	}
	n.start(s, t, m)
	return nil
}

// parentOf returns the handle of the task inside which a session says that it submits, or 0 when its worker has no such task (any more).
// So a parent is always older than its children, and there are no circles.
func (n *Node) parentOf(s *session, handle uint64) uint64 {
	if p := n.handles.get(handle); p == nil || s.worker == nil || p.worker() != s.worker {
		return 0
	}
	return handle
}

// parentTask returns the task with that number, nil for none.
func (n *Node) parentTask(handle uint64) *life.Task {
	if p := n.handles.get(handle); p != nil {
		return &p.Task
	}
	return nil
}

// resetSubmit empties a message but keeps its lists.
func resetSubmit(m *mobulav1.Submit) {
	refs, keywords := m.RefArgs[:0], m.Keywords[:0]
	*m = mobulav1.Submit{}
	m.RefArgs, m.Keywords = refs, keywords
}

// join lets a task that a re-run of its parent submits again share the work that exists. A failed one is not shared.
func (n *Node) join(s *session, tid id.Task, tmpl *template, sequence uint64) bool {
	existing := n.dir.Lookup(tid.Object(0))
	if existing == nil {
		return false
	}
	t, ok := existing.Maker.(*task)
	if !ok || t.tmpl.returns != tmpl.returns || !t.joinable() {
		return false // enter takes its place
	}
	for o := range t.results {
		n.dir.Hold(o, s.id)
		n.dir.Subscribe(o, s.id, sequence, false)
	}
	return true
}

// joinable reports whether the work can be shared: all of its results are there or will be, and none failed.
func (t *task) joinable() bool {
	for o := range t.results {
		if v := o.Value(); !o.Live() || (v != nil && v.Failed) {
			return false
		}
	}
	return true
}

// enter puts the results of a task into the directory, held by the submitter, who is told of each.
func (n *Node) enter(s *session, t *task, sequence uint64) error {
	if extra := int(t.tmpl.returns) - 1; extra > 0 {
		t.extend().more = make([]ownership.Object, extra)
	}
	for o := range t.results {
		o.Maker, o.CallSite = t, t.first.CallSite
	}
	tid, index := t.id(), uint32(0)
	for o := range t.results {
		if old := n.dir.Lookup(tid.Object(index)); old != nil && n.adopt(t, index, old) {
			o = old
		} else if err := n.replace(old, o, tid.Object(index)); err != nil {
			n.abort(t)
			return &wire.ProtocolError{Reason: err.Error()}
		}
		n.dir.Hold(o, s.id)
		n.dir.Subscribe(o, s.id, sequence, false)
		index++
	}
	t.tmpl.job.charge(len(t.raw))
	t.tmpl.job.count(t, 1)
	t.tmpl.uses++
	if s.link != nil {
		s.link.take(t.tmpl)
	}
	if t.parent != 0 {
		n.children[t.parent] = append(n.children[t.parent], t)
	}
	return nil
}

// replace enters an object. There may be an old one with its id, of an earlier run of the task's parent, which is not to be shared.
func (n *Node) replace(old, o *ownership.Object, oid id.Object) error {
	if old != nil {
		n.dir.Supersede(old)
	}
	if err := n.dir.Create(o, oid); err != nil {
		return err
	}
	if old != nil {
		n.dir.MoveHolds(old, o)
	}
	return nil
}

// abort resolves those results of a task that were entered before its submission turned out to be a violation.
func (n *Node) abort(t *task) {
	e := failedValue(n.describe(t, t.invalid("the submission violates the protocol")))
	for o := range t.results {
		if o.Live() {
			n.resolve(o, e)
		}
	}
}

// start holds what the task needs and gives it to the scheduler or to its actor.
func (n *Node) start(s *session, t *task, m *mobulav1.Submit) {
	if t.tmpl.refused != nil {
		n.fail(t, t.tmpl.refused)
		return
	}
	if e := n.holdArgs(s, t, m); e != nil {
		n.fail(t, e)
		return
	}
	if m.GetTimeoutNs() > 0 {
		t.extend().Deadline = n.now + m.GetTimeoutNs()
		n.arm(t, time.Duration(m.GetTimeoutNs()))
	}
	if e := n.awaitEnvironment(t); e != nil && t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		n.fail(t, e)
		return
	} else if e != nil {
		n.stillborn(t, e)
		return
	}
	switch t.tmpl.kind {
	case mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		if s.link != nil {
			t.Remakes(m.GetIncarnation())
			if m.GetSpared() > 0 {
				t.extend().Spared = m.GetSpared()
			}
		}
		n.createActor(t)
	case mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		n.callActor(s, t, m.GetActorId())
	default:
		n.schedule(t)
	}
}

// holdArgs retains the objects that the arguments name and counts those that are not ready.
func (n *Node) holdArgs(s *session, t *task, m *mobulav1.Submit) *mobulav1.ErrorValue {
	args := &n.scratchValue
	resetValue(args)
	if err := args.UnmarshalVTUnsafe(m.GetArgs()); err != nil {
		return t.invalid("arguments cannot be read: " + err.Error())
	}
	inside, err := id.Objects(args.GetRefs())
	if err != nil {
		return t.invalid(err.Error())
	}
	if count := len(m.RefArgs) + len(args.GetRefs())/id.ObjectSize; count > 0 {
		t.refs = make([]*ownership.Object, 0, count)
	}
	for _, r := range m.RefArgs {
		oid, err := id.ObjectFromBytes(r.GetObjectId())
		if err != nil {
			return t.invalid(err.Error())
		}
		o := n.find(s, oid, true)
		if o == nil {
			return t.unknownArg(oid)
		}
		n.dir.Retain(o)
		t.refs = append(t.refs, o)
		t.Args++
		if s.link == nil {
			n.want(o)
		}
		if n.dir.Wait(o, t) {
			t.Await()
		} else if o.Value().Failed {
			t.Spoilt = true
		}
	}
	for oid := range inside {
		o := n.find(s, oid, false)
		if o == nil {
			return t.unknownArg(oid)
		}
		n.dir.Retain(o)
		t.refs = append(t.refs, o)
	}
	return nil
}

func resetValue(v *mobulav1.Value) {
	buffers := v.Buffers[:0]
	*v = mobulav1.Value{}
	v.Buffers = buffers
}

// failedArg returns the first argument whose outcome is an error, or nil.
func (t *task) failedArg() *ownership.Object {
	for _, o := range t.refs[:t.Args] {
		if v := o.Value(); v != nil && v.Failed {
			return o
		}
	}
	return nil
}

// schedule gives a task to the scheduler.
func (n *Node) schedule(t *task) {
	if t.tmpl.spread && !t.tmpl.undecided && n.spreadOut(t) || t.Missing() == 0 && n.follow(t) {
		return
	}
	n.life.Schedule(&t.Task, n.now)
	n.carry()
}

// finish gives back what a task holds that has ended, and its share of the job's budget. last is who had it last, nil when nobody had, and ran for
// how many nanoseconds it ran there, 0 when it did not run to its end.
func (n *Node) finish(t *task, last *life.Executor, ran int64) {
	n.history.add(n, t, last, ran)
	n.giveUpItems(t.owner())
	if len(n.abroad) > 0 || t.owner() != t {
		n.settleLineage(t)
	}
	if t.tmpl.job.home != nil && !t.errand() {
		n.settleWills(t)
	}
	t.stopTimer()
	if len(n.memory.waiting) > 0 {
		n.endPause(t)
	}
	for _, o := range t.refs {
		n.dir.Drop(o)
	}
	if t.parent != 0 {
		n.orphan(t)
	}
	t.tmpl.job.count(t, -1)
	if t.from.link != nil {
		t.from.link.give(t.tmpl)
	}
	t.tmpl.job.refund(len(t.raw))
	t.refs, t.raw = nil, nil
	n.unuse(t.tmpl)
	n.feed(t.tmpl.job)
	if a := t.actor(); a != nil && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		n.dir.Drop(a.handle) // the call's hold
	}
}

func (t *task) stopTimer() {
	if t.Rare == nil {
		return
	}
	if x := t.extend(); x.timer != nil {
		x.timer.Stop()
		x.timer = nil
	}
}

// orphan takes a finished task off its parent's list. A parent has few unfinished children at a time, or they end in about the order in
// which they came: the search is short.
func (n *Node) orphan(t *task) {
	if left := without(n.children[t.parent], t); len(left) > 0 {
		n.children[t.parent] = left
	} else {
		delete(n.children, t.parent)
	}
}

// without takes something off a list, at the front of which it mostly is.
func without[T any](list []*T, t *T) []*T {
	if len(list) > 0 && list[0] == t {
		list[0] = nil
		return list[1:]
	}
	return slices.DeleteFunc(list, func(x *T) bool { return x == t })
}

// feed grants credit to sessions that waited for room in the job's budget.
func (n *Node) feed(j *job) {
	if len(j.starved) > 0 && !j.full() {
		starved := j.starved
		j.starved = nil
		for _, s := range starved {
			n.replenish(s)
		}
	}
}

// fail ends a task that does not run, or not any more, with an error.
func (n *Node) fail(t *task, e *mobulav1.ErrorValue) {
	n.life.Fail(&t.Task, e, n.now)
	n.carry()
}

// failedValue is the outcome that an encoded error is.
func failedValue(encoded []byte) *ownership.Value {
	return &ownership.Value{Encoded: encoded, Size: uint64(len(encoded)), Failed: true}
}

// arm has the task expire after d.
func (n *Node) arm(t *task, d time.Duration) {
	t.extend().timer = time.AfterFunc(d, func() {
		n.locked(func() { n.expire(t) })
	})
}

// expire ends a task whose deadline has passed.
func (n *Node) expire(t *task) {
	n.life.Expire(&t.Task, n.now)
	n.carry()
}
