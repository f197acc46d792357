package execution

import (
	"fmt"
	"iter"
	"maps"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// ActorTable holds the actors that this node owns, hosts or can call. It creates actors, routes calls to them, restarts
// them, and frees what they hold when they die. It also claims their names, keeps their checkpoints, and records their
// states in the control plane. The lifecycle machine decides when an actor restarts and when it gets which call.
//
// Invariants:
//   - An actor's handle is held by every unfinished call, and by the node while the actor is detached. When the last
//     hold is dropped, the actor dies.
//   - An entry whose key differs from its actor's id is an alias: the id of a creation that found its name taken.
type ActorTable struct {
	*kernel.Shared
	recorder  *recorder.Recorder
	jobs      *kernel.JobTable
	objects   *objects.Table
	templates *TemplateTable
	tasks     *TaskTable

	storage  *objects.Storage
	resolver *ActorResolver
	names    *NameReclaimer

	byID map[id.Actor]*kernel.Actor
	dead []*kernel.Actor // recently dead actors for listings, the newest last

	created chan struct{} // has room for one signal; see creations
}

// All yields every entry, including aliases, in no particular order.
func (at *ActorTable) All() iter.Seq2[id.Actor, *kernel.Actor] { return maps.All(at.byID) }

// Get returns the actor with that id or alias, or nil.
func (at *ActorTable) Get(key id.Actor) *kernel.Actor { return at.byID[key] }

// SortedIDs returns the keys of all entries in order.
func (at *ActorTable) SortedIDs() []id.Actor { return kernel.SortedIDs(at.byID) }

// Values yields the actor of every entry in no particular order. An actor with aliases is yielded more than once.
func (at *ActorTable) Values() iter.Seq[*kernel.Actor] { return maps.Values(at.byID) }

// RecentlyDead returns a copy of the list of actors that have died, the newest last.
func (at *ActorTable) RecentlyDead() []*kernel.Actor { return append([]*kernel.Actor(nil), at.dead...) }

// OfJob returns the actors of a job that this node owns or hosts, in the order of their ids.
func (at *ActorTable) OfJob(j *kernel.Job) []*lifecycle.Actor {
	var actors []*lifecycle.Actor
	for _, aid := range kernel.SortedIDs(at.byID) {
		if a := at.byID[aid]; a.Job == j && a.ID == aid && !a.Remote() { // An entry with another id is an alias.
			actors = append(actors, &a.Actor)
		}
	}
	return actors
}

// empty reports whether the table has no actors.
func (at *ActorTable) empty() bool { return len(at.byID) == 0 }

// creations signals that an actor was created. It has one receiver, and needs no lock.
func (at *ActorTable) creations() <-chan struct{} { return at.created }

// create adds an actor to the table and schedules its constructor.
func (at *ActorTable) create(t *kernel.Task) {
	before := at.byID[t.ID()]
	if isOutdated(before, t) {
		before.LeaveDeathToPeer()
		at.End(before, before.Identity().OwnerDied(), true)
	}
	if before != nil && before.State() != lifecycle.Dead && !before.Remote() {
		at.tasks.Fail(t, invalidSpec("a live actor has the same id as the task"))
		return
	}
	o := t.Template.Options
	a := &kernel.Actor{
		ID:        t.ID(),
		Template:  t.Template,
		Job:       t.Template.Job,
		Creation:  t,
		Handle:    t.Object(),
		Name:      o.GetName(),
		Namespace: o.GetNamespace(),
	}
	a.Init(&t.Task, a)
	select {
	case at.created <- struct{}{}:
	default:
	}
	if before != nil && before.Remote() {
		at.inheritAliases(before, a)
	}
	at.templates.Retain(a.Template)
	if a.Namespace == "" {
		a.Namespace = a.Job.Namespace
	}
	at.byID[a.ID] = a
	if a.Detached() {
		a.Retained = true
		at.Dir.Retain(a.Handle)
	}
	if a.Movable() { // Even without a restart left, the actor is restarted if its node is drained.
		at.retainSpec(a, t)
	}
	if a.Incarnation() > 1 {
		prepareRestartHint(at.Loop, a)
	}
	at.Cluster.Actors.Added(a)
	switch {
	case t.Template.Refused != nil: // See failBeforeStart.
	case t.ForwardedHere(), t.HasRun(): // The actor's owner, or its previous owner, has recorded it.
		at.tasks.Schedule(t)
	case a.Name != "", a.Detached() && at.Config.Network != nil && !a.Job.Transient():
		// The record of a detached actor keeps its job open.
		at.claimName(a)
	default:
		at.RecordCreation(a, nil)
		at.tasks.Schedule(t)
		at.Cluster.Actors.Scheduled(a)
	}
}

// isOutdated reports whether an actor, which may be nil, still waits to start for an owner whose successor has sent the
// constructor t. The control plane has granted that later incarnation, so it will refuse this one.
func isOutdated(a *kernel.Actor, t *kernel.Task) bool {
	return a != nil && !a.Remote() && a.State() != lifecycle.Dead && a.Creation.ForwardedHere() &&
		!a.Creation.HasRunHere() && t.ForwardedHere() && t.Attempt() > a.Incarnation()
}

// failBeforeStart adds an actor whose template is refused, or whose runtime environment cannot be set up, and fails its
// constructor. Its calls then report that cause.
func (at *ActorTable) failBeforeStart(t *kernel.Task, e *mobulav1.ErrorValue) {
	t.Await() // The constructor must not be dispatched.
	at.create(t)
	if !t.Done() {
		at.tasks.Fail(t, e)
	}
}

// AddRemote creates the entry of an actor whose handle is borrowed. It does nothing for another handle, or for the
// handle of an alias, whose release would not remove the entry.
func (at *ActorTable) AddRemote(aid id.Actor, handle *ownership.Object, class string) {
	if b, ok := handle.Producer.(kernel.Borrowed); ok && handle.ID == aid.Object(0) {
		at.byID[aid] = kernel.NewRemoteActor(aid, b.Job(), handle, class)
	}
}

// call queues a call at its actor, or fails the call if the actor does not exist.
func (at *ActorTable) call(s *kernel.Session, t *kernel.Task, m *mobulav1.Submit) {
	aid, err := id.FromBytes[id.Actor](m.GetActorId())
	if err != nil {
		at.tasks.Fail(t, invalidSpec(err.Error()))
		return
	}
	if routesItsOwnCalls(s) {
		at.callFromPeer(at.byID[aid], t, m)
		return
	}
	a := reconnectionOf(s).queueCall(aid, t)
	if a == nil {
		var refusal *mobulav1.ErrorValue
		if a, refusal = at.callee(s, aid, t.Template.Frame.GetClass()); refusal != nil {
			at.tasks.Fail(t, refusal)
			return
		}
	}
	if at.Lifecycle.Call(&a.Actor, t.Caller(m), &t.Task, at.Loop.Now()) {
		at.Dir.Retain(a.Handle) // A call holds the actor until the call has finished.
	}
	if a.Remote() {
		at.Cluster.Actors.CallQueued(a)
	} else if a.Job != s.Job {
		a.Handle.SharedAcrossJobs = true // The call grants access, as a lookup by name does.
	}
	at.Loop.ApplyLifecycleEffects()
}

// callFromPeer queues a peer's call, or refuses it. The peer has checked that its client may call the actor.
func (at *ActorTable) callFromPeer(a *kernel.Actor, t *kernel.Task, m *mobulav1.Submit) {
	var callee *lifecycle.Actor
	var earlier *lifecycle.Task
	if a != nil && string(a.ID[:]) == string(m.GetActorId()) { // The peer must learn what an alias stands for.
		callee, earlier = &a.Actor, a.EarlierAttempt(t, m)
	}
	if at.Lifecycle.Routing().PeerCall(callee, t.Caller(m), &t.Task, earlier, m, at.Loop.Now()) {
		at.Dir.Retain(a.Handle)
		kernel.MarkShared(t.Template.Job, a.Job, t.Refs) // The call may outlast its job.
	}
	at.Loop.ApplyLifecycleEffects()
}

// callee returns the record at which a client's call must be queued, or else the call's error. The id is enough,
// because a handle may have travelled as plain bytes.
func (at *ActorTable) callee(s *kernel.Session, aid id.Actor, class string) (*kernel.Actor, *mobulav1.ErrorValue) {
	a, handle := at.byID[aid], at.objects.Lookup(s, aid.Object(0))
	switch {
	case a == nil && handle != nil && !kernel.IsBorrowed(handle):
		if v := handle.Value(); v != nil && v.Failed { // The actor was never added, because its options were refused.
			return nil, NotCreated(aid, handle)
		}
		return nil, UnknownActor(aid)
	case at.Config.Network != nil || a == nil && handle != nil ||
		a != nil && (a.Remote() || a.OnTrial() || a.WasReplaced()):
		// A restorable actor may await its restart.
	case a == nil || !a.Handle.Live():
		return nil, UnknownActor(aid)
	default:
		return a, nil
	}
	return at.Cluster.Actors.Callee(s.Job, aid, handle, class), nil
}

// NotCreated returns the error of a call to an actor whose creation was refused.
func NotCreated(aid id.Actor, handle *ownership.Object) *mobulav1.ErrorValue {
	cause := errorvalue.Decode(handle.Value().Encoded)
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED,
		Message:   "the actor was not created: " + cause.GetMessage(),
		Cause:     cause,
		Reason:    mobulav1.ErrorReason_ERROR_REASON_ACTOR_CREATION_FAILED,
		ActorId:   aid[:],
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	}
}

// UnknownActor returns the error of a call to an actor that the node does not know.
func UnknownActor(aid id.Actor) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED, Message: fmt.Sprintf("actor %s is not known to this node", aid),
		ActorId: aid[:], Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	}
}

// releaseHandle drops the node's hold on a detached actor.
func (at *ActorTable) releaseHandle(a *kernel.Actor) {
	if a.Retained {
		a.Retained = false
		at.Dir.Drop(a.Handle)
	}
}

// OnCreated is called when an actor's constructor has returned in a worker.
func (at *ActorTable) OnCreated(a *kernel.Actor, w *kernel.Worker) {
	a.LastWorker, w.Hosted = w, w.Hosting(at.Shared, a.ID)
	a.Lane().Record = a
	a.NoteAway(peerref.Ref{})
	at.recordAlive(a)
}

// Remove takes an actor out of the table, unless its id belongs to another actor by now.
func (at *ActorTable) Remove(aid id.Actor, a *kernel.Actor) {
	if at.byID[aid] == a {
		delete(at.byID, aid)
	}
}

// HandleDropped is called when no handle of an actor and no call to it is left.
func (at *ActorTable) HandleDropped(a *kernel.Actor) {
	switch {
	case a == nil:
		return
	case a.Alias.Target != nil:
		at.Remove(a.ID, a.Alias.Target)
		a.LeaveAliases()
		at.Dir.Drop(a.Alias.Target.Handle)
		return
	case a.State() == lifecycle.Dead:
		at.Remove(a.ID, a)
		return
	}
	at.Lifecycle.Unreachable(&a.Actor, at.Loop.Now())
	at.Loop.ApplyLifecycleEffects()
}

// End makes an actor permanently dead. If kill is set and the actor has a process to itself, that process is killed.
// If that would delete a durable state without a request, only the current incarnation ends.
func (at *ActorTable) End(a *kernel.Actor, death *mobulav1.ErrorValue, kill bool) {
	if a.MustNotEnd(at.Shared) {
		at.Lifecycle.StopIncarnation(&a.Actor, death, at.Loop.Now())
	} else {
		at.Lifecycle.TerminateActor(&a.Actor, death, kill, at.Loop.Now())
	}
	at.Loop.ApplyLifecycleEffects()
}

// OnDead frees what a permanently dead actor held, and reports its death.
func (at *ActorTable) OnDead(a *kernel.Actor, death *mobulav1.ErrorValue) {
	if a.Remote() {
		return // The actor's owner reports its death.
	}
	if o := a.Creation.Object(); o.Value() == nil && !kernel.IsBorrowed(o) {
		at.objects.Resolve(o, objects.FailedValue(at.tasks.encodeError(a.Creation,
			a.DeathError(mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED))))
	}
	at.reportDeath(a, death)
	reportFailedConstructor(at.Loop, a, death)
	at.dropCheckpoint(&a.Checkpoint.Next)
	at.DropSpec(a)
	if a.Unreachable() {
		at.Remove(a.ID, a)
	}
	at.releaseHandle(a)
}

// OnKillActor kills an actor, or passes the request on to the peer that owns or hosts the actor.
func (at *ActorTable) OnKillActor(s *kernel.Session, m *mobulav1.KillActor) error {
	aid, err := id.FromBytes[id.Actor](m.GetActorId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	a, handle := at.byID[aid], at.objects.Lookup(s, aid.Object(0))
	if handle == nil && !s.ChecksAccessItself() && !m.GetFromHandle() {
		at.jobs.Warn(s.Job, fmt.Sprintf("actor %v was not killed, because this job has no handle of it; "+
			"get the actor by its name, or upgrade the client", aid))
		return nil
	}
	if a != nil { // Only this node knows what an alias stands for.
		aid, handle, m.ActorId = a.ID, a.Handle, a.ID[:]
	}
	if !routesItsOwnCalls(s) {
		if callee, _ := at.callee(s, aid, ""); callee != nil && callee.Remote() {
			if at.Cluster.Actors.KillRemote(callee, m); !m.GetNoRestart() {
				return nil
			}
		} else if callee != nil { // The id may be another node's alias of this node's actor.
			a, aid, handle, m.ActorId = callee, callee.ID, callee.Handle, callee.ID[:]
		}
	}
	if handle == nil {
		return nil
	}
	if a != nil && !kernel.IsBorrowed(handle) {
		a.NoteKill(!m.GetNoRestart())
	}
	if !at.Cluster.Actors.KillUpstream(s, m, aid, handle) && a != nil && !a.Remote() {
		at.Kill(a, m)
	}
	return nil
}

// Kill kills the current incarnation of an actor that this node owns or hosts.
func (at *ActorTable) Kill(a *kernel.Actor, m *mobulav1.KillActor) {
	if a.State() == lifecycle.Dead {
		return
	}
	if a.NoteKill(!m.GetNoRestart()); a.AwaitsHost() && !m.GetNoRestart() && a.MayRestart() {
		a.DelayKill()
		return
	}
	at.Lifecycle.KillActor(&a.Actor, a.Identity().Killed(), !m.GetNoRestart(), at.Loop.Now())
	at.Loop.ApplyLifecycleEffects()
}

// DropFromWorker tells a worker to drop a dead actor, which cancels the contexts of the actor's running calls. If those
// calls do not return in time, the worker gets no new work, and exits when its other work has finished.
func (at *ActorTable) DropFromWorker(a *kernel.Actor, e lifecycle.Effect) {
	at.Loop.SendAndSignal(kernel.WorkerBehind(e.Executor), mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE,
		&mobulav1.ActorGone{ActorId: a.ID[:]})
	if !e.StillRunning {
		return
	}
	time.AfterFunc(time.Duration(e.Delay), func() {
		at.Loop.Locked(func() {
			at.Lifecycle.LeftoverGraceExpired(e.Executor, e.Actor, e.LeftoverRuns, at.Loop.Now())
			at.Loop.ApplyLifecycleEffects()
		})
	})
}

// DropSpec frees the constructor's spec of a dead actor, unless a replacement actor may need the spec.
func (at *ActorTable) DropSpec(a *kernel.Actor) {
	if a.Job.Lineage.RetainSpec(&a.Lineage.Actor, a.Reconstructible()) {
		return
	}
	for _, r := range a.Spec.Refs {
		at.Dir.Drop(r)
	}
	a.Spec.Raw, a.Spec.Refs = nil, nil
	at.dropCheckpoint(&a.Checkpoint.Saved)
	at.templates.Release(a.Template)
}
