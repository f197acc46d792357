package service

import (
	"math"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/life"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// handles numbers the tasks that workers have, so that their frames find them without a map. A number is used once: its upper half
// counts the uses of the slot that its lower half names.
type handles struct {
	slots []handleSlot
	free  []uint32
}

type handleSlot struct {
	task *task
	use  uint32
	lent bool // the task's stored arguments stay where they are
}

func (h *handles) add(t *task) uint64 {
	var i uint32
	if n := len(h.free); n > 0 {
		i, h.free = h.free[n-1], h.free[:n-1]
	} else {
		i = uint32(len(h.slots))
		h.slots = append(h.slots, handleSlot{})
	}
	s := &h.slots[i]
	s.task = t
	s.use++
	return uint64(s.use)<<32 | uint64(i)
}

// get returns the task with that number, or nil when it is done.
func (h *handles) get(handle uint64) *task {
	i := uint32(handle & math.MaxUint32)
	if int(i) >= len(h.slots) || uint64(h.slots[i].use) != handle>>32 {
		return nil
	}
	return h.slots[i].task
}

// slot returns what is noted of a task that a worker has.
func (h *handles) slot(handle uint64) *handleSlot { return &h.slots[uint32(handle)] }

func (h *handles) remove(handle uint64) {
	i := uint32(handle)
	h.slots[i].task, h.slots[i].lent = nil, false
	h.free = append(h.free, i)
}

// executeOverhead is what an Execute has at most that its Submit has not, but for arguments: resources, ids.
const executeOverhead = 32 << 10

// execute sends a task to a worker when the bytes of its arguments are here.
func (n *Node) execute(t *task, w *worker, lane uint32, gpus []uint32) {
	if a := t.actor(); a != nil && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD && !a.tmpl.options.GetAllowOutOfOrderExecution() {
		if len(a.arriving) > 0 || t.Args > 0 && len(n.abroad) > 0 {
			n.arrives(a, t)
			return
		}
	} else if run := runOf(t); len(n.abroad) > 0 && n.bringArgs(t, func() {
		if run.goesOn() {
			n.execute(t, w, lane, gpus)
		}
	}) {
		return
	}
	n.hand(t, w, lane, gpus)
}

// run is a run of a task that has yet to reach its worker.
type run struct {
	task     *task
	executor *life.Executor
	attempt  uint32
}

func runOf(t *task) run { return run{task: t, executor: t.Executor(), attempt: t.Attempt()} }

// goesOn reports whether the task is still to be sent to that worker.
func (r run) goesOn() bool {
	return r.task.Executor() == r.executor && r.task.Run == 0 && r.task.Attempt() == r.attempt && !r.task.Done()
}

// arrives has a call wait for the bytes of its arguments, and for the calls before it that wait for theirs.
func (n *Node) arrives(a *actor, t *task) {
	t.Lost() // should its worker end meanwhile
	a.arriving = append(a.arriving, runOf(t))
	if len(a.arriving) == 1 {
		n.sendArrived(a)
	} else if len(n.abroad) > 0 {
		n.bringArgs(t, func() {}) // they come meanwhile
	}
}

// sendArrived sends an actor its calls, up to the first that has to wait for bytes.
func (n *Node) sendArrived(a *actor) {
	for len(a.arriving) > 0 {
		next := a.arriving[0]
		if next.goesOn() {
			if !n.bringArgs(next.task, func() { n.sendArrived(a) }) {
				n.hand(next.task, workerBehind(next.executor), a.Lane().Number(), nil)
			} else if next.goesOn() {
				return
			}
		}
		a.arriving = a.arriving[1:]
	}
	a.arriving = nil
}

// hand gives a task to its worker.
func (n *Node) hand(t *task, w *worker, lane uint32, gpus []uint32) {
	t.Reaches()
	s := w.session
	t.Run = n.handles.add(t)
	if t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		w.latest = n.now
	}
	n.watchMemory()
	if s == nil || w.Leaving() {
		t.Lost() // the process is ending: its end decides
		return
	}
	m := &n.scratchSubmit
	resetSubmit(m)
	if err := m.UnmarshalVTUnsafe(t.raw); err != nil {
		panic("invariant: a spec that was read once can be read again: " + err.Error())
	}
	if !s.sent[t.tmpl.number] {
		s.sent[t.tmpl.number] = true
		n.send(s, mobulav1.FrameKind_FRAME_KIND_TEMPLATE, t.tmpl.frame)
	}
	n.staff(w.job, w.language)
	if w.language != mobulav1.Language_LANGUAGE_GO {
		w.process.Served() // it is up: a crash from now on is the task's, whose retries bound it, and the next process costs little
	}
	e := &n.scratchExecute
	resolved := e.Resolved[:0]
	n.handles.slot(t.Run).lent = true
	*e = mobulav1.Execute{
		Handle: t.Run, Lane: lane, Template: t.tmpl.number, TaskId: t.idBytes(), Attempt: t.Attempt(), Args: m.GetArgs(),
		TimeoutNs: m.GetTimeoutNs(), Traceparent: m.GetTraceparent(), Tracestate: m.GetTracestate(), Keywords: m.GetKeywords(),
		MayRunAgain: t.tmpl.retries != 0, QueuedNs: max(1, n.now-t.Ready), Gpus: gpus, Resources: t.tmpl.assigned,
	}
	if t.actor() != nil {
		e.ActorId, e.Incarnation = t.actor().id[:], t.Actor().Incarnation()
	}
	n.cross(t.tmpl.job, w.job, t.refs)
	room := wire.MaxPayload - len(t.raw) - executeOverhead - 8*len(m.RefArgs) // for inline values; what names them is in the Submit too
	for i, r := range m.RefArgs {
		o := t.refs[i]
		var value []byte // nothing when it was lost and is being made again: the worker gets it
		if v := o.Value(); v != nil {
			n.cross(n.jobOf(o), w.job, v.Refs)
			if value = v.Encoded; v.Stored {
				value = n.lendTo(s, o)
			}
		}
		if room -= len(value); room < 0 {
			room += len(value)
			value = nil // the worker gets it
		}
		arg := &mobulav1.ResolvedArg{Position: r.GetPosition(), Value: value, ObjectId: o.ID[:]}
		if r.GetCheckpoint() {
			e.Checkpoint = arg
			continue
		}
		resolved = append(resolved, arg)
	}
	e.Resolved = resolved
	if e.TimeoutNs > 0 {
		e.TimeoutNs = max(1, e.TimeoutNs-(n.now-t.submitted))
	}
	n.trace(t, e)
	if err := s.conn.Send(mobulav1.FrameKind_FRAME_KIND_EXECUTE, e); err != nil {
		n.executeFailed(t, err)
		return
	}
	n.mark(s)
	n.streamSent(t)
}

// executeFailed fails a task whose Execute frame cannot be sent: its arguments together are too long.
func (n *Node) executeFailed(t *task, err error) {
	if t.worker().session.conn.Err() != nil {
		t.Lost() // the process is ending: its end decides
		return
	}
	n.release(t, t.Run)
	n.life.Unsendable(&t.Task, t.invalid("the arguments cannot be sent: "+err.Error()+"; put large values and pass their refs"), n.now)
	n.carry()
}

// takeBack releases a task that its worker gives back.
func (n *Node) takeBack(t *task) {
	n.release(t, t.Run)
	t.Run = 0
}

// release forgets the number under which a worker had a task, and lets go of what it had for it there.
func (n *Node) release(t *task, number uint64) {
	if number == 0 {
		return
	}
	if n.handles.slot(number).lent {
		n.returnArgs(t.refs[:t.Args])
	}
	n.handles.remove(number)
	t.goesOn()
}

// giveUp keeps what a task reads that its worker may still run, until it has returned or its process has ended. So nothing else is written where
// it looks, and what it keeps of it can be held.
func (n *Node) giveUp(t *task, w *worker, number uint64) {
	if number == 0 || len(t.refs) == 0 { // without a number the worker has not got it, or has given it back
		return
	}
	r := reading{refs: t.refs}
	if slot := n.handles.slot(number); slot.lent {
		slot.lent, r.lent = false, t.refs[:t.Args]
	}
	w.reading[number] = r
	for _, o := range t.refs {
		n.dir.Retain(o)
	}
}

// returnedLate takes note that a worker has returned a task that was given up.
func (n *Node) returnedLate(w *worker, number uint64, runNs int64) {
	var t *life.Task
	if given := w.abandoned[number]; given != nil {
		t = &given.Task
	}
	n.life.StrayReturned(&w.Executor, number, t, runNs, n.now)
	n.hasReturned(w, number)
}

// hasReturned lets go of what a task that was given up may have read.
func (n *Node) hasReturned(w *worker, handle uint64) {
	r := w.reading[handle]
	delete(w.reading, handle)
	delete(w.abandoned, handle)
	n.returnArgs(r.lent)
	for _, o := range r.refs {
		n.dir.Drop(o)
	}
}

// reading is what a task that was given up may still read.
type reading struct {
	refs []*ownership.Object // the node holds them
	lent []*ownership.Object // those among them that are arguments: they stay where they are
}

// returnArgs lets stored arguments move again.
func (n *Node) returnArgs(lent []*ownership.Object) {
	for _, o := range lent {
		if v := o.Value(); v != nil && v.Stored {
			n.store.Return(o.ID)
		}
	}
}
