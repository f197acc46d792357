package service

import (
	"cmp"
	"fmt"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// spillback forwards tasks to peers when they would wait on this node, cannot run here, or are better run elsewhere.
// This node remains the owner of a forwarded task: it keeps the spec, owns the results, and retries the task if the
// peer is lost.
//
// A peer gets only as many tasks of a template as it reports that it can start soon (spillback_capacity.go). The others
// wait on this node, except for a few that wait for their turn on peers that other jobs use (spillback_standby.go).
// spillback also selects new peers (spillback_select.go), follows scheduling strategies (spillback_routing.go) and
// preferences (spillback_preference.go), returns tasks that it cannot start (spillback_decline.go), and recalls tasks
// that wait on a busy peer (spillback_recall.go). Its state is kept in the links, the jobs and the templates.
//
// Invariants:
//   - An unfinished task that is assigned to a peer is either in the link's backlog or in its forwarded map.
//   - Tasks are sent on a link in the order in which they were assigned to it, and only within the peer's credit.
//   - The arguments of a forwarded task are held for as long as the peer may read them, even if the task is abandoned.
type spillback struct {
	*shared
	loop           *eventLoop
	tracing        *taskTracer
	jobs           *jobTable
	objects        *objectTable
	templates      *templateTable
	tasks          *taskTable
	streams        *streamRouter
	actors         *actorTable
	peers          *peerLinks
	remote         *remoteObjects
	remoteActors   *remoteActors
	reconstruction *reconstructor

	drainer drainListener

	// Scratch messages are reused, so that frequent frames need no allocation.
	scratchSubmit mobulav1.Submit
	scratchValue  mobulav1.Value
}

// drainListener handles the capacity reports with which nodes coordinate a drain. The drainer implements it.
type drainListener interface {
	onPeerDraining(l *link, m *mobulav1.Vacancy)
}

// forwardAllExcess calls forwardExcess for every template of a job that has queued tasks.
func (sb *spillback) forwardAllExcess(j *job) {
	for _, t := range j.sortedTemplates() {
		if t.class != nil && t.class.Queued() > 0 {
			sb.forwardExcess(t.class)
		}
	}
}

// templateOf returns the template whose tasks are queued in a class. It returns nil if the job has ended, or the
// template has another class.
func templateOf(c *scheduler.Class) *template {
	j, ok := c.Job().Record.(*job)
	if !ok || j.Ended() {
		return nil
	}
	if t := j.templates.byNumber[uint32(c.Spec().Function)]; t != nil && t.class == c {
		return t
	}
	return nil
}

// forwardExcess forwards tasks of a class that would wait on this node to peers with free capacity. If that is not
// enough, it selects more peers.
func (sb *spillback) forwardExcess(c *scheduler.Class) {
	t := templateOf(c)
	if t == nil || sb.cfg.Network == nil || t.routing.undecided {
		return
	}
	if e := t.routing.noNode; e != nil { // These are the restarts and retries of work that ran on that node.
		for _, w := range t.queuedTasks() {
			if !w.Done() {
				sb.tasks.fail(w, e)
			}
		}
		return
	}
	left, idle := sb.sched.Backlog(c, sb.loop.now()), 0
	var links []*link
	var rooms []scheduler.Room
	for _, l := range t.job.links {
		if idle >= left {
			break
		}
		if room := inBatches(sb.roomAt(l, t), l, t); room.Free > 0 {
			links, rooms, idle = append(links, l), append(rooms, room), idle+room.Idle
		}
	}
	for i, n := range scheduler.Distribute(left, rooms) {
		left -= sb.forwardBacklog(links[i], t, n)
	}
	links, counts := t.assignStandby(left, sb.sched, sb.loop.now())
	for i, n := range counts {
		sb.forwardBacklog(links[i], t, n)
	}
	sb.findPeers(t, left)
}

// refill is forwardExcess for one peer that has finished a task or has reported capacity. Its cost does not depend on
// the number of peers.
func (sb *spillback) refill(l *link, t *template) {
	if t.class == nil || t.class.Queued() == 0 || templateOf(t.class) != t || t.routing.undecided {
		return
	}
	if left := sb.sched.Backlog(t.class, sb.loop.now()); left > 0 {
		peers := cmp.Or(len(t.routing.targets), len(t.job.links))
		left -= sb.forwardBacklog(l, t, inBatches(sb.roomAt(l, t), l, t).Share(left, peers))
		if peer := l.standbyFor(t, sb.loop.now()); peer.Room > 0 {
			sb.forwardBacklog(l, t, peer.Refill(left, peers, t.standbyHere(sb.sched, sb.loop.now())))
		}
		sb.findPeers(t, left)
	}
}

// forwardBacklog forwards up to n tasks of a template's backlog to a peer, and returns their number.
func (sb *spillback) forwardBacklog(l *link, t *template, n int) int {
	if n == 0 {
		return 0
	}
	tasks := sb.sched.TakeBacklog(t.class, n, sb.loop.now())
	for _, s := range tasks {
		excess := taskOf(s)
		sb.lifecycle.Forwarded(&excess.Task, &l.Executor, sb.loop.now())
		l.useCapacity(t)
		sb.forward(l, excess)
	}
	t.routing.unbatched = max(0, t.routing.unbatched-len(tasks))
	return len(tasks)
}

// findPeers looks for more peers for the tasks of a template's backlog that are left over.
func (sb *spillback) findPeers(t *template, left int) {
	if left <= 0 || len(t.routing.targets) > 0 && sb.failIfRefused(t, t.routing.targets) {
		return
	}
	// For a remote job, the node looks for more peers only if the task names its nodes, can never run here, or makes no
	// progress here.
	if c := t.class; t.job.driverLink == nil || len(t.routing.targets) > 0 || c.Infeasible() ||
		c.UnservedFor(sb.loop.now()) >= int64(stalledAfter) {
		sb.selectNodes(t, left)
	}
}

// templateNumber returns the number under which the peer of a link knows a template. It first sends the template if
// necessary.
func (sb *spillback) templateNumber(l *link, t *template) uint32 {
	if number := l.numbers[t]; number != 0 {
		return number
	}
	number := l.assignNumber(t)
	m := proto.CloneOf(t.frame)
	m.Id = number
	if t.code != nil {
		sb.remote.announceOwners(l, t.code)
	}
	sb.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_TEMPLATE, m)
	return number
}

// forward sends a task to the peer of a link, or adds it to the backlog if there is no credit. It also does that if the
// connection is lost and the link has not ended yet, because a task that was never sent keeps its retries.
func (sb *spillback) forward(l *link, t *task) {
	if l.sentCount >= l.mayCount || l.sentBytes+wire.MaxPayload > l.mayBytes || len(l.backlog) > 0 ||
		l.channel != nil && l.channel.ConnectionLost() {
		l.backlog = append(l.backlog, t)
		return
	}
	m := &sb.scratchSubmit
	resetSubmit(m)
	if err := m.UnmarshalVTUnsafe(t.raw); err != nil {
		panic("invariant: decode a spec that was decoded before: " + err.Error())
	}
	l.addForwarded(t, sb.loop.now())
	m.Sequence, m.Template, m.CallSite, m.Parent = l.sequence, sb.templateNumber(l, t.tmpl), 0, 0
	m.OutlivesDriver, m.Attempts = !t.StopsWithDriver(), nil
	if t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		t.actor().noteAway(l.node)
		m.Incarnation, m.Spared = t.Actor().Incarnation(), t.Actor().UncountedRestarts()
	} else if t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && t.Attempt() > 1 {
		m.Attempts = sb.lifecycle.Routing().Attempts(&t.Task)
	}
	if a := t.actor(); a != nil && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		m.ActorId = a.id[:] // The caller may have used an alias, which only this node knows.
		m.Caller, m.Incarnation = callerNumber(t.caller(m)), a.Route()
		m.CallAttempt, m.CallerRetries = t.Attempt(), t.HasRetries()
	}
	sb.actors.announceAliases(l, t.refs[t.Args:])
	markShared(t.tmpl.job, l.job, t.refs) // The called actor may belong to another job.
	if m.TimeoutNs > 0 {
		m.TimeoutNs = max(1, m.TimeoutNs-(sb.loop.now()-t.submitted))
	}
	sb.tracing.onForward(l, t, m)
	l.sentBytes, l.sentCount = l.sentBytes+uint64(m.SizeVT()), l.sentCount+1
	sb.remote.announceOwners(l, t.refs...)
	sb.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_SUBMIT, m)
	for _, o := range t.refs[:t.Args] {
		switch x := sb.remote.get(o.ID); {
		case x != nil && x.link == l && x.held:
			// Send nothing: the peer has the argument, and this node's hold keeps it there.
		case o.Value() == nil, o.Value().Residence == ownership.Moved:
			// The argument is being reconstructed, or must be read back.
			sb.dir.Subscribe(o, l.session.id, 0, false)
		default:
			sb.remote.sendResult(l.session, o, 0)
		}
	}
	sb.streams.onSent(t)
}

// onCredit handles new credit from a peer, and sends as much of the backlog as the credit allows.
func (sb *spillback) onCredit(s *session, m *mobulav1.Credit) error {
	l := s.link
	l.raiseCredit(m.GetBytes(), m.GetCount())
	backlog := l.backlog
	l.backlog = nil
	for _, t := range backlog {
		if !t.Done() && t.Executor() == &l.Executor {
			sb.forward(l, t)
		}
	}
	return nil
}

// onResult handles a result of a forwarded task, or the outcome of a borrowed object.
func (sb *spillback) onResult(s *session, m *mobulav1.Result) error {
	if m.GetSequence() == 0 {
		return sb.remote.onOwnerResult(s, m)
	}
	l := s.link
	e := l.forwarded[m.GetSequence()]
	if e == nil {
		return &wire.ProtocolError{
			Reason: fmt.Sprintf("result of task %d, which was not forwarded to this peer", m.GetSequence()),
		}
	}
	if e.stream && m.GetIndex() > 0 {
		return sb.onItem(l, e, m)
	}
	l.countResult(m.GetSequence(), e)
	t := e.task
	if t == nil {
		sb.discardResult(l, e, m)
		return nil
	}
	o := t.result(m.GetIndex())
	if a := t.actor(); a != nil && a.IsRestartTask(&t.Task) {
		o = a.handle
	}
	if o == nil {
		return &wire.ProtocolError{Reason: fmt.Sprintf("%s has no result %d", t.tmpl.name, m.GetIndex())}
	}
	v, err := sb.objects.decode(s, o.ID, m.GetValue())
	if err != nil {
		return err
	}
	if v.Failed {
		e.task = nil // the remaining results carry the same error
		if why := m.GetReturned(); why != mobulav1.CallReturn_CALL_RETURN_UNSPECIFIED &&
			t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
			sb.onCallReturned(t, why, errorvalue.Decode(v.Encoded), sb.loop.now()-e.sent)
		} else {
			if len(v.Refs) > 0 { // The peer holds the error until this node has borrowed its stored parts.
				sb.remote.trackResult(l, o, v, false)
			}
			sb.onForwardedFailed(l, t, v, sb.loop.now()-e.sent)
		}
		return nil
	}
	if handle := t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR; handle || o.Value() == nil {
		sb.remote.trackResult(l, o, v, handle)
		sb.objects.resolve(o, v)
	} else if v.Stored || len(v.Refs) > 0 { // the task was reconstructed for another of its results
		sb.loop.send(s, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: o.ID[:]})
	}
	if e.left == 0 {
		l.freeCapacity(t.tmpl)
		if t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
			l.occupy(t.tmpl)
		}
		sb.lifecycle.Returned(&t.Task, sb.loop.now()-e.sent, sb.loop.now())
		sb.lifecycle.Finished(&t.Task, &l.Executor, sb.loop.now())
		sb.tasks.finish(t, &l.Executor, max(1, sb.loop.now()-e.sent))
		sb.loop.applyLifecycleEffects()
		sb.refill(l, t.tmpl)
	}
	return nil
}

// discardResult releases a result of an abandoned or failed task. After the last result, it also releases the task's
// arguments.
func (sb *spillback) discardResult(l *link, e *forwardedTask, m *mobulav1.Result) {
	v := &sb.scratchValue
	resetValue(v)
	if v.UnmarshalVTUnsafe(m.GetValue()) == nil && (v.GetAwayBytes() > 0 || len(v.GetRefs()) > 0) {
		oid := e.id.Object(m.GetIndex())
		sb.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: oid[:]})
	}
	if e.left == 0 {
		for _, o := range e.refs {
			sb.dir.Drop(o)
		}
	}
}

// onForwardedFailed handles a task that has failed on a peer. If the peer could not start the task, the task is queued
// here again.
func (sb *spillback) onForwardedFailed(l *link, t *task, v *ownership.Value, ran int64) {
	l.freeCapacity(t.tmpl)
	e := errorvalue.Decode(v.Encoded)
	if t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD && declines(e) && t.Stopped() == nil {
		sb.onDeclined(l, t, e)
		return
	}
	sb.lifecycle.Returned(&t.Task, ran, sb.loop.now())
	sb.lifecycle.Failed(&t.Task, e, false, sb.loop.now())
	sb.loop.applyLifecycleEffects()
	sb.refill(l, t.tmpl)
}

// declines reports whether an error means that a peer could not start a task, for a reason that may not apply on other
// nodes.
func declines(e *mobulav1.ErrorValue) bool {
	if e.GetExecution() != mobulav1.Execution_EXECUTION_NOT_EXECUTED {
		return false
	}
	switch e.GetKind() {
	case mobulav1.ErrorKind_ERROR_KIND_WORKER_START, mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV,
		mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE,
		mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED,
		mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT:
		return true
	default:
		return false
	}
}

// forwardNext forwards the queued tasks of a template after the set of nodes that may run them has changed.
func (sb *spillback) forwardNext(t *template) {
	if c := t.class; c != nil && c.Queued() > 0 && sb.cfg.Network != nil {
		sb.peering.forwardExcess(sb, c)
	}
}

// abandon stops waiting for a forwarded task. If the peer may still be running the task, its arguments stay held until
// its results arrive.
func (sb *spillback) abandon(l *link, t *task, run uint64, runs bool) {
	l.freeCapacity(t.tmpl)
	e := l.forwarded[run]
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
		sb.dir.Retain(o)
	}
}

// stop asks a peer to cancel a forwarded task. A task in the backlog fails at once.
func (sb *spillback) stop(l *link, t *task, force bool) {
	if t.Done() || t.Executor() != &l.Executor {
		return // an earlier effect has finished the task or taken it back
	}
	if t.Run == 0 { // the task is in the backlog
		l.backlog = without(l.backlog, t)
		l.freeCapacity(t.tmpl)
		sb.lifecycle.Returned(&t.Task, 0, sb.loop.now())
		sb.lifecycle.Failed(&t.Task, &mobulav1.ErrorValue{Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED},
			false, sb.loop.now())
		return
	}
	if t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		sb.remoteActors.killAt(l, t.id())
		return
	}
	// The peer knows which of them stop with the driver.
	keepsChildren := t.extras().keepsChildren || t.tmpl.job.Driverless() && t.StopsWithDriver()
	sb.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_CANCEL,
		&mobulav1.Cancel{ObjectId: t.first.ID[:], Force: force, Recursive: !keepsChildren})
}

// nodeLost retries or fails the tasks and actors of a lost peer.
func (sb *spillback) nodeLost(l *link, cause *mobulav1.ErrorValue) {
	tasks := l.tasks()
	sb.lifecycle.RemoteGone(&l.Executor, tasks, cause, sb.loop.now())
	sb.loop.applyLifecycleEffects()
	l.dropForwarded(sb.dir)
}

// jobHasEnded is the reason in the Goodbye of a link whose job has ended.
const jobHasEnded = "the job has ended"

// endJob fails the forwarded tasks of a job that has finished, and says goodbye to its peers.
func (sb *spillback) endJob(j *job) {
	for _, l := range j.links {
		sb.lifecycle.FailForwarded(&j.Job, l.tasks(), sb.loop.now())
		sb.loop.applyLifecycleEffects()
		if l.session != nil {
			sb.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_GOODBYE, &mobulav1.Goodbye{Reason: jobHasEnded})
		}
	}
}

// onItem handles an item of a forwarded stream. The peer keeps the item until this node releases it, so that unread
// items use up the producer's credit there.
func (sb *spillback) onItem(l *link, e *forwardedTask, m *mobulav1.Result) error {
	if e.task != nil {
		wanted, err := sb.lifecycle.Item(&l.Executor, &e.task.Task, m.GetIndex(), 0)
		if err != nil {
			return &wire.ProtocolError{Reason: err.Error()}
		}
		sb.loop.applyLifecycleEffects()
		if !sb.reconstruction.readIfReconstruction(e.task, m.GetIndex()) && wanted ||
			sb.reconstruction.awaitsItem(e.task, m.GetIndex()) || collectsItems(e.task) {
			return sb.streams.yield(l.session, e.task.original(), m.GetIndex(), m.GetValue(), wanted)
		}
	}
	oid := e.id.Object(m.GetIndex())
	sb.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: oid[:]})
	return nil
}
