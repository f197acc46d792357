package forward

import (
	"cmp"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/node/observation"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/pure/speculation"
)

// Spillback forwards tasks to peers when they would wait on this node, cannot run here, or are better run elsewhere.
// This node remains the owner of a forwarded task: it keeps the spec, owns the results, and retries the task if the
// peer is lost.
//
// A peer gets only as many tasks of a template as it reports that it can start soon (spillback_capacity.go). The others
// wait on this node, except for a few that wait for their turn on peers that other jobs use (spillback_standby.go).
// Spillback also selects new peers (spillback_select.go), follows scheduling strategies (spillback_spread.go and
// spillback_targets.go) and preferences (spillback_preference.go), returns tasks that it cannot start
// (spillback_decline.go), and recalls tasks that wait on a busy peer (spillback_recall.go). Its state is in parts of
// the links (forwarding), the jobs (jobSpillback) and the templates (peerSearch).
//
// Invariants:
//   - An unfinished task that is assigned to a peer is either in the link's backlog or in its forwarded map.
//   - Tasks are sent on a link in the order in which they were assigned to it, and only within the peer's credit.
//   - The arguments of a forwarded task are held for as long as the peer may read them, even if the task is abandoned.
type Spillback struct {
	*kernel.Shared
	tracing      *observation.TaskTracer
	aliases      *remoteobjects.Aliases
	jobs         *kernel.JobTable
	objects      *objects.Table
	templates    *execution.TemplateTable
	tasks        *execution.TaskTable
	streams      *execution.StreamRouter
	peers        *peers.Links
	remote       *remoteobjects.Table
	remoteActors *RemoteActors
	nodes        *NodeDirectory
	rooms        *roomFinder
	decliner     *decliner
	silence      *silenceChecker
	arbiter      *Arbiter

	// Scratch messages are reused, so that frequent frames need no allocation.
	scratchSubmit mobulav1.Submit
	scratchValue  mobulav1.Value
}

// jobSpillback is what a job knows about other nodes that could run its tasks.
type jobSpillback struct {
	selection nodeSelection
	spread    spreadState
	kinds     map[uint64]*speculation.Kind // by a digest of the template
}

// spillbackOf returns the state of spillback for a job.
func spillbackOf(j *kernel.Job) *jobSpillback { return kernel.StateOf[jobSpillback](&j.Spillback) }

// peerSearch is how far the search for the peers that run the tasks of a template has come.
type peerSearch struct {
	selection  selectionBackoff
	preference preference
	outage     targetOutage
	refusals   refusalExpiry
	kind       *speculation.Kind // nil until kindOf is called

	spreadTurn     int   // the node that got the last task
	nextIdleSearch int64 // the earliest time at which overdue tasks cause another search for an idle node
	unbatched      int   // how many tasks peers have returned; as many of the next tasks are not forwarded in batches
}

// searchOf returns the state of spillback for a template.
func searchOf(t *kernel.Template) *peerSearch { return kernel.StateOf[peerSearch](&t.Spillback) }

// ForwardByStrategy forwards a new task if spreading or a preference asks for that, and reports whether it did.
func (sb *Spillback) ForwardByStrategy(t *kernel.Task) bool {
	return t.Template.Routing.Spread && !t.Template.Routing.Undecided && sb.forwardBySpread(t) ||
		t.Missing() == 0 && sb.ForwardByPreference(t)
}

// OnLinkOpened calls ForwardExcess for the templates whose queued tasks may use a new link.
func (sb *Spillback) OnLinkOpened(l *kernel.Link) {
	for _, t := range l.Job.Templates.QueuedFor(l.Node) {
		sb.ForwardExcess(t.Class)
	}
}

// usableLinks returns the links to the peers on which the tasks of a template may run. The caller must not change the
// slice.
func usableLinks(t *kernel.Template) (links []*kernel.Link) {
	if len(t.Routing.Targets) == 0 {
		return t.Job.Links
	}
	for _, node := range t.Routing.Targets {
		links = append(links, t.Job.LinksTo(node)...)
	}
	return links
}

// templateOf returns the template whose tasks are queued in a class. It returns nil if the job has ended, or the
// template has another class.
func templateOf(c *scheduler.Class) *kernel.Template {
	j, ok := c.Job().Record.(*kernel.Job)
	if !ok || j.Ended() {
		return nil
	}
	if t := j.Templates.ByNumber[uint32(c.Spec().Function)]; t != nil && t.Class == c {
		return t
	}
	return nil
}

// ForwardExcess forwards tasks of a class that would wait on this node to peers with free capacity. If that is not
// enough, it selects more peers.
func (sb *Spillback) ForwardExcess(c *scheduler.Class) {
	t := templateOf(c)
	if t == nil || sb.Config.Network == nil || t.Routing.Undecided {
		return
	}
	left, idle := sb.Sched.Backlog(c, sb.Loop.Now()), 0
	var links []*kernel.Link
	var rooms []scheduler.Room
	for _, l := range usableLinks(t) {
		if idle >= left {
			break
		}
		if room := inBatches(sb.rooms.roomAt(l, t), l, t); room.Free > 0 {
			links, rooms, idle = append(links, l), append(rooms, room), idle+room.Idle
		}
	}
	for i, n := range scheduler.Distribute(left, rooms) {
		left -= sb.forwardBacklog(links[i], t, n)
	}
	links, counts := assignStandby(t, left, sb.Sched, sb.Loop.Now())
	for i, n := range counts {
		sb.forwardBacklog(links[i], t, n)
	}
	sb.findPeers(t, left)
}

// refill is ForwardExcess for one peer that has finished a task or has reported capacity. Its cost does not depend on
// the number of peers.
func (sb *Spillback) refill(l *kernel.Link, t *kernel.Template) {
	if t.Class == nil || t.Class.Queued() == 0 || templateOf(t.Class) != t || t.Routing.Undecided {
		return
	}
	if left := sb.Sched.Backlog(t.Class, sb.Loop.Now()); left > 0 {
		nodes := cmp.Or(len(t.Routing.Targets), len(t.Job.Links))
		left -= sb.forwardBacklog(l, t, inBatches(sb.rooms.roomAt(l, t), l, t).Share(left, nodes))
		if peer := standbyFor(l, t, sb.Loop.Now()); peer.Room > 0 {
			sb.forwardBacklog(l, t, peer.Refill(left, nodes, standbyHere(t, sb.Sched, sb.Loop.Now())))
		}
		sb.findPeers(t, left)
	}
}

// forwardBacklog forwards up to n tasks of a template's backlog to a peer, and returns their number.
func (sb *Spillback) forwardBacklog(l *kernel.Link, t *kernel.Template, n int) int {
	if n == 0 {
		return 0
	}
	tasks := sb.Sched.TakeBacklog(t.Class, n, sb.Loop.Now())
	fw := forwardingOf(l)
	for _, s := range tasks {
		excess := kernel.TaskOf(s)
		sb.Lifecycle.Forwarded(&excess.Task, &l.Executor, sb.Loop.Now())
		fw.useCapacity(t)
		sb.Forward(l, excess)
	}
	search := searchOf(t)
	search.unbatched = max(0, search.unbatched-len(tasks))
	return len(tasks)
}

// findPeers looks for more peers for the tasks of a template's backlog that are left over.
func (sb *Spillback) findPeers(t *kernel.Template, left int) {
	if left <= 0 || len(t.Routing.Targets) > 0 && sb.failIfRefused(t, t.Routing.Targets) {
		return
	}
	// For a remote job, the node looks for more peers only if the task names its nodes, can never run here, or makes no
	// progress here.
	if c := t.Class; t.Job.DriverLink == nil || len(t.Routing.Targets) > 0 || c.Infeasible() ||
		c.UnservedFor(sb.Loop.Now()) >= int64(stalledAfter) {
		sb.selectNodes(t, left)
	}
}

// forwardNext forwards the queued tasks of a template after the set of nodes that may run them has changed.
func (sb *Spillback) forwardNext(t *kernel.Template) {
	if c := t.Class; c != nil && c.Queued() > 0 && sb.Config.Network != nil {
		sb.ForwardExcess(c)
	}
}

// Forward sends a task to the peer of a link, or adds it to the backlog if there is no credit. It also does that if the
// connection is lost and the link has not ended yet, because a task that was never sent keeps its retries.
func (sb *Spillback) Forward(l *kernel.Link, t *kernel.Task) {
	fw := forwardingOf(l)
	if other := t.OtherAttempt(); other != nil && other.ForwardedTo() == l {
		sb.arbiter.Keep(other) // The attempt was queued again, and the peer has the same object ids already.
		return
	}
	if len(fw.backlog) > 0 || fw.silence.holdsBacklog || !peers.MaySubmit(l) {
		fw.addToBacklog(t)
		return
	}
	m := &sb.scratchSubmit
	execution.ResetSubmit(m)
	if err := m.UnmarshalVTUnsafe(t.Raw); err != nil {
		panic("invariant: decode a spec that was decoded before: " + err.Error())
	}
	fw.addForwarded(t, sb.Loop.Now())
	m.Sequence, m.Template, m.CallSite, m.Parent = fw.sequence, sb.rooms.templateNumber(l, t.Template), 0, 0
	m.OutlivesDriver, m.Attempts = !t.StopsWithDriver(), nil
	describeAttempt(t, m)
	if t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		t.Target().NoteAway(l.Ref())
		m.Incarnation, m.Spared = t.Actor().Incarnation(), t.Actor().UncountedRestarts()
	} else if t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && t.Attempt() > 1 {
		m.Attempts = sb.Lifecycle.Routing().Attempts(&t.Task)
	}
	if a := t.Target(); a != nil && t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		m.ActorId = a.ID[:] // The caller may have used an alias, which only this node knows.
		m.Caller, m.Incarnation = kernel.CallerNumber(t.Caller(m)), a.Route()
		m.CallAttempt, m.CallerRetries = t.Attempt(), t.HasRetries()
		m.Origin = kernel.OriginOf(sb.Shared, t)
	}
	sb.aliases.AnnounceAliases(l, t.Refs[t.Args:])
	kernel.MarkShared(t.Template.Job, l.Job, t.Refs) // The called actor may belong to another job.
	if m.TimeoutNs > 0 {
		m.TimeoutNs = max(1, m.TimeoutNs-(sb.Loop.Now()-t.Submitted))
	}
	sb.tracing.OnForward(l, t, m)
	peers.SpendCredit(l, m.SizeVT())
	sb.remote.AnnounceOwners(l, t.Refs...)
	sb.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_SUBMIT, m)
	for _, o := range t.Refs[:t.Args] {
		switch x := sb.remote.Get(o.ID); {
		case x != nil && x.Link == l && x.Held:
			// Send nothing: the peer has the argument, and this node's hold keeps it there.
		case o.Value() == nil, o.Value().Residence == ownership.Moved:
			// The argument is being reconstructed, or must be read back.
			sb.Dir.Subscribe(o, l.Session.ID, 0, false)
		default:
			sb.remote.SendResult(l.Session, o, 0)
		}
	}
	if t.Stream() != nil {
		sb.onStreamSent(t)
	}
}

// OnCredit handles new credit from a peer, and sends as much of the backlog as the credit allows.
func (sb *Spillback) OnCredit(s *kernel.Session, m *mobulav1.Credit) error {
	peers.RaiseCredit(s.Link, m.GetBytes(), m.GetCount())
	sb.sendBacklog(s.Link)
	return nil
}

func (sb *Spillback) sendBacklog(l *kernel.Link) {
	for _, t := range forwardingOf(l).takeBacklog(func(*kernel.Task) bool { return true }) {
		if !t.Done() && t.Executor() == &l.Executor {
			sb.Forward(l, t)
		}
	}
}

// Abandon stops waiting for a forwarded task. If the peer may still be running the task, its arguments stay held until
// its results arrive.
func (sb *Spillback) Abandon(l *kernel.Link, t *kernel.Task, run uint64, runs bool) {
	fw := forwardingOf(l)
	fw.freeCapacity(t.Template)
	e := fw.forwarded[run]
	if e == nil {
		fw.removeFromBacklog(t)
		return
	}
	e.task = nil
	if !runs {
		return
	}
	e.refs = t.Refs
	for _, o := range e.refs {
		sb.Dir.Retain(o)
	}
}

// Stop asks a peer to cancel a forwarded task. A task in the backlog fails at once.
func (sb *Spillback) Stop(l *kernel.Link, t *kernel.Task, force bool) {
	if t.Done() || t.Executor() != &l.Executor {
		return // an earlier effect has finished the task or taken it back
	}
	if t.Run == 0 { // the task is in the backlog
		fw := forwardingOf(l)
		fw.removeFromBacklog(t)
		fw.freeCapacity(t.Template)
		sb.Lifecycle.Returned(&t.Task, 0, sb.Loop.Now())
		sb.Lifecycle.Failed(&t.Task, &mobulav1.ErrorValue{Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED},
			false, sb.Loop.Now())
		return
	}
	if t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		sb.remoteActors.KillAt(l, t.ID())
		return
	}
	// The peer knows which of them stop with the driver.
	keepsChildren := t.Extras().KeepsChildren || t.Template.Job.Driverless() && t.StopsWithDriver()
	sb.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_CANCEL,
		&mobulav1.Cancel{ObjectId: t.First.ID[:], Force: force, Recursive: !keepsChildren})
}

// LentTo returns the code and the arguments of the tasks that the peer of a link may still run.
func (sb *Spillback) LentTo(l *kernel.Link) (lent []*ownership.Object) {
	for _, e := range forwardingOf(l).forwarded {
		refs := e.refs
		if e.task != nil {
			refs = e.task.Refs
			if code := e.task.Template.Code; code != nil {
				lent = append(lent, code)
			}
		}
		for _, o := range refs {
			if sb.Dir.Lookup(o.ID) == o {
				lent = append(lent, o)
			}
		}
	}
	return lent
}

// NodeLost retries or fails the tasks and actors of a lost peer.
func (sb *Spillback) NodeLost(l *kernel.Link, cause *mobulav1.ErrorValue) {
	fw := forwardingOf(l)
	unstarted := make(map[*lifecycle.Task]bool)
	for _, t := range fw.unstarted() {
		unstarted[&t.Task] = true
	}
	sb.Lifecycle.RemoteGone(&l.Executor, fw.tasks(), unstarted, cause, sb.Loop.Now())
	sb.Loop.ApplyLifecycleEffects()
	fw.dropForwarded(sb.Dir)
}

// EndJob fails the forwarded tasks of a job that has finished, and says goodbye to its peers.
func (sb *Spillback) EndJob(j *kernel.Job) {
	for _, l := range j.Links {
		sb.Lifecycle.FailForwarded(&j.Job, forwardingOf(l).tasks(), sb.Loop.Now())
		sb.Loop.ApplyLifecycleEffects()
		if l.Session != nil {
			sb.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_GOODBYE,
				&mobulav1.Goodbye{Reason: kernel.JobHasEnded})
		}
	}
}
