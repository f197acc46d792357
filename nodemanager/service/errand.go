package service

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/life"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// An errand is a task that another node runs for this one. This node stays the task's owner: it keeps the spec, the results are its own, and if the other
// node is lost the task runs again. The other node gets only as many tasks of a kind as it says that it can begin soon (Vacancy); the rest waits here.

// errands are what the other node of a link does for this one, and what this one does for it.
type errands struct {
	life.Executor // the other node, as one that runs tasks and has actors

	numbers  map[*template]uint32 // under which the other node knows templates
	spare    []uint32             // numbers that were given back
	sequence uint64               // of the last task that was sent
	away     map[uint64]*errand   // by sequence
	backlog  []*task              // that wait for credit, in their order
	places   map[*template]*places
	sought   *template // for whose tasks the other node was found
	hint     uint32    // for how many of them it had room then

	sentBytes, sentCount, mayBytes, mayCount uint64 // credit for Submit, in totals

	orders map[*template]*order // what this node does for the other one
}

// errand is one task that the other node has.
type errand struct {
	id   id.Task
	task *task               // nil when it was given up
	refs []*ownership.Object // held for the other node when the task was given up
	left int                 // results that have not come; items of a stream are not counted
	sent int64

	stream bool
}

func (x *errands) init(l *link, hint uint32) {
	x.InitAway()
	x.Record, x.hint = l, hint
	x.numbers, x.away = make(map[*template]uint32), make(map[uint64]*errand)
	x.places, x.orders = make(map[*template]*places), make(map[*template]*order)
}

// linkBehind is the link behind an executor, nil when that is a worker.
func linkBehind(x *life.Executor) *link {
	l, _ := x.Record.(*link)
	return l
}

// offloadAll is offload for all classes of a job.
func (n *Node) offloadAll(j *job) {
	for _, t := range j.sortedTemplates() {
		if t.classes.plain != nil && t.classes.plain.Queued() > 0 {
			n.offload(t.classes.plain)
		}
	}
}

// offload gives tasks that would wait here to nodes that have room for them, and looks for more such nodes when that is not enough.
func (n *Node) offload(c *scheduler.Class) {
	j, ok := c.Job().Record.(*job)
	if !ok || j.Ended() || n.cfg.Network == nil {
		return
	}
	t := j.numbered[uint32(c.Spec().Function)]
	if t == nil || t.classes.plain != c || t.undecided {
		return
	}
	left := n.sched.Surplus(c, n.now)
	for _, l := range slices.Clone(j.links) {
		if left == 0 {
			return
		}
		if l.session == nil || len(t.targets) > 0 && !slices.Contains(t.targets, l.node) {
			continue
		}
		for _, s := range n.sched.Yield(c, min(left, n.placesAt(l, t)), n.now) {
			away := taskOf(s)
			n.life.Away(&away.Task, &l.Executor, n.now)
			l.places[t].taken++
			n.sendAway(l, away)
			left--
		}
	}
	if left > 0 && (j.home == nil || len(t.targets) > 0 || c.Infeasible()) { // what a guest could run, its home has run elsewhere
		n.seek(t, left)
	}
}

// numberOf returns the number under which the other node of a link knows a template, which it is told first if it does not.
func (n *Node) numberOf(l *link, t *template) uint32 {
	if number := l.numbers[t]; number != 0 {
		return number
	}
	number := uint32(len(l.numbers) + len(l.spare) + 1)
	if last := len(l.spare) - 1; last >= 0 {
		number, l.spare = l.spare[last], l.spare[:last]
	}
	l.numbers[t] = number
	m := proto.CloneOf(t.frame)
	m.Id = number
	n.send(l.session, mobulav1.FrameKind_FRAME_KIND_TEMPLATE, m)
	return number
}

// forget gives back the number of a template that nobody uses any more.
func (l *link) forget(n *Node, t *template) {
	delete(l.places, t)
	if number := l.numbers[t]; number != 0 {
		delete(l.numbers, t)
		l.spare = append(l.spare, number)
		n.send(l.session, mobulav1.FrameKind_FRAME_KIND_TEMPLATE, &mobulav1.Template{Id: number})
	}
}

// sendAway sends a task to the other node of a link, at once or when there is credit.
func (n *Node) sendAway(l *link, t *task) {
	if l.sentCount >= l.mayCount || l.sentBytes+wire.MaxPayload > l.mayBytes || len(l.backlog) > 0 {
		l.backlog = append(l.backlog, t)
		return
	}
	m := &n.scratchSubmit
	resetSubmit(m)
	if err := m.UnmarshalVTUnsafe(t.raw); err != nil {
		panic("invariant: a spec that was read once can be read again: " + err.Error())
	}
	l.sequence++
	t.Run = l.sequence
	l.away[t.Run] = &errand{id: t.id(), task: t, left: int(t.tmpl.returns), sent: n.now, stream: t.Stream() != nil}
	m.Sequence, m.Template, m.CallSite, m.Parent = l.sequence, n.numberOf(l, t.tmpl), 0, 0
	if t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		m.Incarnation, m.Spared = t.Actor().Incarnation(), t.Actor().Spared()
	}
	if m.TimeoutNs > 0 {
		m.TimeoutNs = max(1, m.TimeoutNs-(n.now-t.submitted))
	}
	n.traceAway(l, t, m)
	l.sentBytes, l.sentCount = l.sentBytes+uint64(m.SizeVT()), l.sentCount+1
	n.send(l.session, mobulav1.FrameKind_FRAME_KIND_SUBMIT, m)
	for _, o := range t.refs[:t.Args] {
		switch x := n.abroad[o.ID]; {
		case x != nil && x.link == l && x.held: // it is the other node's, or its bytes lie there; what that one has only lent it may have freed since
		case o.Value() == nil: // it was lost, and is being made again
			n.dir.Subscribe(o, l.session.id, 0, false)
		default:
			n.answerNode(l.session, o, 0)
		}
	}
	n.streamSent(t)
}

// onErrandCredit takes from another node how much more it may be sent.
func (n *Node) onErrandCredit(s *session, m *mobulav1.Credit) error {
	l := s.link
	l.mayBytes, l.mayCount = max(l.mayBytes, m.GetBytes()), max(l.mayCount, m.GetCount())
	backlog := l.backlog
	l.backlog = nil
	for _, t := range backlog {
		if !t.Done() && t.Executor() == &l.Executor {
			n.sendAway(l, t)
		}
	}
	return nil
}

// answerNode tells another node of an outcome: of a task that it has sent, or with sequence 0 of an object. What lies in the object store stays there until it
// is fetched.
func (n *Node) answerNode(s *session, o *ownership.Object, sequence uint64) {
	v := o.Value()
	r := &n.scratchResult
	*r = mobulav1.Result{Sequence: sequence, Value: awayValue(v)}
	if sequence == 0 {
		r.ObjectId = o.ID[:]
	} else {
		r.Index = o.ID.Index()
	}
	n.cross(n.jobOf(o), s.job, v.Refs)
	if len(v.Refs) > 0 && s.link == s.job.home {
		n.bequeath(s.job, v.Refs)
	}
	n.send(s, mobulav1.FrameKind_FRAME_KIND_RESULT, r)
	if sequence == 0 {
		return
	}
	if t, ok := o.Maker.(*task); ok {
		n.tellPlaces(s, t.tmpl, false)
	}
	if n.actors[o.ID.Task()] != nil {
		if x := n.abroad[o.ID]; x != nil && x.link == s.link { // else the actor lives at a third node
			n.leaveAbroad(o.ID) // now that the other node has a hold here
		}
	} else if _, ok := o.Maker.(*item); !ok && !v.Stored && len(v.Refs) == 0 && o.HeldBy(s.id) > 0 {
		if err := n.dir.Release(o, s.id); err != nil { // the other node has all of it
			panic("invariant: " + err.Error())
		}
	}
}

// awayValue is a value for another node: of one that lies in the object store it says only how long it is.
func awayValue(v *ownership.Value) []byte {
	if !v.Stored {
		return v.Encoded
	}
	return appendTo(v.Encoded, &mobulav1.Value{AwayBytes: v.Size})
}

// onResult takes from another node the outcome of an errand, or of an object.
func (n *Node) onResult(s *session, m *mobulav1.Result) error {
	if m.GetSequence() == 0 {
		return n.heard(s, m)
	}
	l := s.link
	e := l.away[m.GetSequence()]
	if e == nil {
		return &wire.ProtocolError{Reason: fmt.Sprintf("outcome of task %d, which it does not have", m.GetSequence())}
	}
	if e.stream && m.GetIndex() > 0 {
		return n.onItem(l, e, m)
	}
	if e.left--; e.left == 0 {
		delete(l.away, m.GetSequence())
	}
	t := e.task
	if t == nil {
		n.forgoResult(l, e, m)
		return nil
	}
	o := t.result(m.GetIndex())
	if a := t.actor(); a != nil && a.Remakes(&t.Task) {
		o = a.handle
	}
	if o == nil {
		return &wire.ProtocolError{Reason: fmt.Sprintf("%s has no result %d", t.tmpl.name, m.GetIndex())}
	}
	v, err := n.value(s, o.ID, m.GetValue())
	if err != nil {
		return err
	}
	if v.Failed {
		e.task = nil // the other results say the same
		n.errandFailed(l, t, v, n.now-e.sent)
		return nil
	}
	if handle := t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR; handle || o.Value() == nil {
		n.keepAbroad(l, o, v, handle)
		n.resolve(o, v)
	} else if v.Stored || len(v.Refs) > 0 { // another result of its task was lost, not this one
		n.send(s, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: o.ID[:]})
	}
	if e.left == 0 {
		n.freePlace(l, t)
		if t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
			l.occupy(t.tmpl)
		}
		n.life.Returned(&t.Task, n.now-e.sent, n.now)
		n.life.Finished(&t.Task, &l.Executor, n.now)
		n.finish(t, &l.Executor, max(1, n.now-e.sent))
		n.carry()
		n.nextErrand(t.tmpl)
	}
	return nil
}

// forgoResult gives back a result that nobody wants any more, and with the last one what the other node may have read.
func (n *Node) forgoResult(l *link, e *errand, m *mobulav1.Result) {
	v := &n.scratchValue
	resetValue(v)
	if v.UnmarshalVTUnsafe(m.GetValue()) == nil && (v.GetAwayBytes() > 0 || len(v.GetRefs()) > 0) {
		oid := e.id.Object(m.GetIndex())
		n.send(l.session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: oid[:]})
	}
	if e.left == 0 {
		for _, o := range e.refs {
			n.dir.Drop(o)
		}
	}
}

// errandFailed ends a task that has failed at another node, or has it run here when that node could not begin it.
func (n *Node) errandFailed(l *link, t *task, v *ownership.Value, ran int64) {
	n.freePlace(l, t)
	e := errorvalue.Decode(v.Encoded)
	if t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD && declines(e) && t.Stopped() == nil {
		n.declined(l, t, e)
		return
	}
	n.life.Returned(&t.Task, ran, n.now)
	n.life.Failed(&t.Task, e, false, n.now)
	n.carry()
	n.nextErrand(t.tmpl)
}

// declines reports whether an error says that a node could not begin a task, for reasons that are the node's.
func declines(e *mobulav1.ErrorValue) bool {
	if e.GetExecution() != mobulav1.Execution_EXECUTION_NOT_EXECUTED {
		return false
	}
	switch e.GetKind() {
	case mobulav1.ErrorKind_ERROR_KIND_WORKER_START, mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV, mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE,
		mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED, mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT:
		return true
	default:
		return false
	}
}

func (n *Node) freePlace(l *link, t *task) {
	if p := l.places[t.tmpl]; p != nil && p.taken > 0 {
		p.taken--
	}
}

// nextErrand sends more tasks of a template, now that there is a place for one.
func (n *Node) nextErrand(t *template) {
	if c := t.classes.plain; c != nil && c.Queued() > 0 {
		n.offload(c)
	}
}

// giveUpErrand forgets a task that another node has and may still run. What it reads stays until that has ended.
func (n *Node) giveUpErrand(l *link, t *task, run uint64, runs bool) {
	n.freePlace(l, t)
	e := l.away[run]
	if e == nil {
		l.backlog = without(l.backlog, t)
		return
	}
	e.task = nil
	if !runs {
		return
	}
	e.refs = t.refs
	for _, o := range e.refs {
		n.dir.Retain(o)
	}
}

// stopErrand has another node end a task.
func (n *Node) stopErrand(l *link, t *task, force bool) {
	if t.Done() || t.Executor() != &l.Executor {
		return // what comes before in the queue of effects has ended it
	}
	if t.Run == 0 { // it waits for credit
		l.backlog = without(l.backlog, t)
		n.freePlace(l, t)
		n.life.Returned(&t.Task, 0, n.now)
		n.life.Failed(&t.Task, &mobulav1.ErrorValue{Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED}, false, n.now)
		return
	}
	if t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		n.endAway(l, t.id())
		return
	}
	n.send(l.session, mobulav1.FrameKind_FRAME_KIND_CANCEL, &mobulav1.Cancel{ObjectId: t.first.ID[:], Force: force, Recursive: true})
}

// errandsGone deals with what the other node of a link had to do when it is lost.
func (n *Node) errandsGone(l *link, cause *mobulav1.ErrorValue) {
	tasks := l.tasks()
	n.life.AwayGone(&l.Executor, tasks, cause, n.now)
	n.carry()
	for _, e := range l.away {
		for _, o := range e.refs {
			n.dir.Drop(o)
		}
	}
	clear(l.away)
}

// tasks returns the tasks that the other node has, in the order in which they were sent.
func (x *errands) tasks() []*life.Task {
	var tasks []*life.Task
	for _, sequence := range slices.Sorted(maps.Keys(x.away)) {
		if t := x.away[sequence].task; t != nil {
			tasks = append(tasks, &t.Task)
		}
	}
	for _, t := range x.backlog {
		tasks = append(tasks, &t.Task)
	}
	return tasks
}
