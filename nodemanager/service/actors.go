package service

import (
	"fmt"
	"iter"
	"maps"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
)

// actorTable holds the actors that this node owns, hosts or can call. It creates actors, routes calls to them, restarts
// them, and frees what they hold when they die. It also claims their names, keeps their checkpoints, and records their
// states in the control plane. The lifecycle machine decides when an actor restarts and when it gets which call.
//
// Invariants:
//   - An actor's handle is held by every unfinished call, and by the node while the actor is detached. When the last
//     hold is dropped, the actor dies.
//   - An entry whose key differs from its actor's id is an alias: the id of a creation that found its name taken.
type actorTable struct {
	*shared
	loop      *eventLoop
	recorder  *recorder.Recorder
	jobs      *jobTable
	objects   *objectTable
	templates *templateTable
	tasks     *taskTable
	kills     *killRecords

	remote         checkpointPuller
	lineageRecords recordRevoker
	durable        actorPersister
	handover       actorClaimer
	resolver       holderFinder
	router         remoteCaller

	byID        map[id.Actor]*actor
	peerAliases map[id.Actor]id.Actor // the actors for which the aliases of other nodes stand
	dead        []*actor              // recently dead actors for listings, the newest last

	created chan struct{} // has room for one signal; see creations
}

// checkpointPuller fetches the checkpoints of an actor that runs on a peer.
type checkpointPuller interface {
	announceOwners(l *link, refs ...*ownership.Object)
	encodeFor(l *link, o *ownership.Object) []byte
	onOwnerResult(s *session, m *mobulav1.Result) error
	pull(o *ownership.Object, then func()) bool
	pullError(o *ownership.Object) *mobulav1.ErrorValue
}

// remoteCaller sends calls and kills to the actors of other nodes. The callRouter implements it.
type remoteCaller interface {
	callee(j *job, aid id.Actor, handle *ownership.Object, class string) *actor
	queued(a *actor)
	kill(a *actor, m *mobulav1.KillActor)
	killUpstream(s *session, m *mobulav1.KillActor, aid id.Actor) bool
}

// recordRevoker deletes the lineage record of an actor that a new owner must not create again.
type recordRevoker interface {
	revoke(j *job, oid id.Object)
}

// actorPersister stores the large code of a durable actor before its constructor runs, and its spec once the
// constructor has returned. It deletes the spec when no node must restart the actor.
type actorPersister interface {
	checkSize(a *actor)
	onCreation(a *actor)
	persist(a *actor)
	onFirstCheckpoint(a *actor)
	forget(aid id.Actor)
}

// actorClaimer records that this node is about to start an actor of another owner, or has declined it. The owner
// releases an actor whose handle it has dropped.
type actorClaimer interface {
	claim(a *actor)
	release(a *actor)
}

// holderFinder deals with the actor that has a name for which a new actor has asked. Both methods call then under the
// lock.
type holderFinder interface {
	// findHolder finds such an actor on another node.
	findHolder(j *job, q *mobulav1.GetActor, then func())
	// replaceOrphan kills such an actor if it is an orphan of the job.
	replaceOrphan(j *job, holder id.Actor, then func(replaced bool))
}

// all yields every entry, including aliases, in no particular order.
func (ab *actorTable) all() iter.Seq2[id.Actor, *actor] { return maps.All(ab.byID) }

// get returns the actor with that id or alias, or nil.
func (ab *actorTable) get(key id.Actor) *actor { return ab.byID[key] }

// set makes calls for that id go to v.
func (ab *actorTable) set(key id.Actor, v *actor) { ab.byID[key] = v }

// sortedIDs returns the keys of all entries in order.
func (ab *actorTable) sortedIDs() []id.Actor { return sortedIDs(ab.byID) }

// values yields the actor of every entry in no particular order. An actor with aliases is yielded more than once.
func (ab *actorTable) values() iter.Seq[*actor] { return maps.Values(ab.byID) }

// empty reports whether the table has no actors.
func (ab *actorTable) empty() bool { return len(ab.byID) == 0 }

// creations signals that an actor was created. It has one receiver, and needs no lock.
func (ab *actorTable) creations() <-chan struct{} { return ab.created }

// create adds an actor to the table and schedules its constructor.
func (ab *actorTable) create(t *task) {
	before := ab.byID[t.id()]
	if before != nil && before.State() != lifecycle.Dead && !before.Remote() {
		ab.tasks.fail(t, t.invalid("a live actor has the same id as the task"))
		return
	}
	o := t.tmpl.options
	a := &actor{
		id:        t.id(),
		tmpl:      t.tmpl,
		job:       t.tmpl.job,
		creation:  t,
		handle:    t.object(),
		name:      o.GetName(),
		namespace: o.GetNamespace(),
	}
	a.Init(&t.Task, a)
	select {
	case ab.created <- struct{}{}:
	default:
	}
	if before != nil && before.Remote() {
		ab.inheritAliases(before, a)
	}
	ab.templates.retain(a.tmpl)
	if a.namespace == "" {
		a.namespace = a.job.namespace
	}
	ab.byID[a.id] = a
	if a.detached() {
		a.retained = true
		ab.dir.Retain(a.handle)
	}
	if a.Movable() { // Even without a restart left, the actor is restarted if its node is drained.
		ab.retainSpec(a, t)
		ab.durable.checkSize(a)
	}
	if a.Incarnation() > 1 {
		prepareRestartHint(ab.loop, a)
	}
	switch {
	case t.from.link != nil: // The actor's owner has claimed its name.
		ab.peering.claimActor(ab.handover, a)
		ab.tasks.schedule(t)
	case t.HasRun(): // Its previous owner has recorded it.
		ab.tasks.schedule(t)
	case a.name != "", a.detached() && ab.cfg.Network != nil && !a.job.transient():
		// The record of a detached actor keeps its job open.
		ab.claimName(a)
	default:
		ab.recordCreation(a, nil)
		ab.tasks.schedule(t)
		ab.durable.onCreation(a)
	}
}

// call queues a call at its actor, or fails the call if the actor does not exist.
func (ab *actorTable) call(s *session, t *task, m *mobulav1.Submit) {
	aid, err := id.FromBytes[id.Actor](m.GetActorId())
	if err != nil {
		ab.tasks.fail(t, t.invalid(err.Error()))
		return
	}
	if s.link != nil {
		ab.callFromPeer(ab.byID[aid], t, m)
		return
	}
	a := s.reconnection.queueCall(aid, t)
	if a == nil {
		var refusal *mobulav1.ErrorValue
		if a, refusal = ab.callee(s, aid, t.tmpl.frame.GetClass()); refusal != nil {
			ab.tasks.fail(t, refusal)
			return
		}
	}
	if ab.lifecycle.Call(&a.Actor, t.caller(m), &t.Task, ab.loop.now()) {
		ab.dir.Retain(a.handle) // A call holds the actor until the call has finished.
	}
	if a.Remote() {
		ab.router.queued(a)
	} else if a.job != s.job {
		a.handle.SharedAcrossJobs = true // The call grants access, as a lookup by name does.
	}
	ab.loop.applyLifecycleEffects()
}

// callFromPeer queues a peer's call, or refuses it. The peer has checked that its client may call the actor.
func (ab *actorTable) callFromPeer(a *actor, t *task, m *mobulav1.Submit) {
	var callee *lifecycle.Actor
	var earlier *lifecycle.Task
	if a != nil && string(a.id[:]) == string(m.GetActorId()) { // The peer must learn what an alias stands for.
		callee, earlier = &a.Actor, a.earlierAttempt(t, m)
	}
	if ab.lifecycle.Routing().PeerCall(callee, t.caller(m), &t.Task, earlier, m, ab.loop.now()) {
		ab.dir.Retain(a.handle)
		markShared(t.tmpl.job, a.job, t.refs) // The call may outlast its job.
	}
	ab.loop.applyLifecycleEffects()
}

// callee returns the record at which a client's call must be queued, or else the call's error. The id is enough,
// because a handle may have travelled as plain bytes.
func (ab *actorTable) callee(s *session, aid id.Actor, class string) (*actor, *mobulav1.ErrorValue) {
	a, handle := ab.byID[aid], ab.objects.lookup(s, aid.Object(0))
	switch {
	case a == nil && handle != nil && !isBorrowed(handle):
		if v := handle.Value(); v != nil && v.Failed { // The actor was never added, because its options were refused.
			return nil, notCreated(aid, handle)
		}
		return nil, unknownActor(aid)
	case ab.cfg.Network != nil || a == nil && handle != nil || a != nil && a.Remote():
		// A durable actor may await its restart.
	case a == nil || !a.handle.Live():
		return nil, unknownActor(aid)
	default:
		return a, nil
	}
	return ab.router.callee(s.job, aid, handle, class), nil
}

// notCreated returns the error of a call to an actor whose creation was refused.
func notCreated(aid id.Actor, handle *ownership.Object) *mobulav1.ErrorValue {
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

// releaseHandle drops the node's hold on a detached actor.
func (ab *actorTable) releaseHandle(a *actor) {
	if a.retained {
		a.retained = false
		ab.dir.Drop(a.handle)
	}
}

// onCreated is called when an actor's constructor has returned in a worker.
func (ab *actorTable) onCreated(a *actor, w *worker) {
	a.lastWorker, w.hosted = w, w.hosting(ab.shared, a.id)
	a.Lane().Record = a
	a.noteAway(id.Node{})
	ab.recordAlive(a)
	ab.durable.persist(a)
}

// remove takes an actor out of the table, unless its id belongs to another actor by now.
func (ab *actorTable) remove(aid id.Actor, a *actor) {
	if ab.byID[aid] == a {
		delete(ab.byID, aid)
	}
}

// handleDropped is called when no handle of an actor and no call to it is left.
func (ab *actorTable) handleDropped(a *actor) {
	switch {
	case a == nil:
		return
	case a.alias.target != nil:
		ab.remove(a.id, a.alias.target)
		a.leaveAliases()
		ab.dir.Drop(a.alias.target.handle)
		return
	case a.State() == lifecycle.Dead:
		ab.remove(a.id, a)
		return
	}
	ab.lifecycle.Unreachable(&a.Actor, ab.loop.now())
	ab.loop.applyLifecycleEffects()
}

// end makes an actor permanently dead. If kill is set and the actor has a process to itself, that process is killed.
func (ab *actorTable) end(a *actor, death *mobulav1.ErrorValue, kill bool) {
	ab.lifecycle.TerminateActor(&a.Actor, death, kill, ab.loop.now())
	ab.loop.applyLifecycleEffects()
}

// onDead frees what a permanently dead actor held, and reports its death.
func (ab *actorTable) onDead(a *actor, death *mobulav1.ErrorValue) {
	if a.Remote() {
		return // The actor's owner reports its death.
	}
	if o := a.creation.object(); o.Value() == nil {
		ab.objects.resolve(o, failedValue(ab.tasks.encodeError(a.creation,
			a.DeathError(mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED))))
	}
	ab.lineageRecords.revoke(a.job, a.handle.ID)
	ab.reportDeath(a, death)
	ab.dropCheckpoint(&a.checkpoint.next)
	ab.dropSpec(a)
	if a.Unreachable() {
		ab.remove(a.id, a)
	}
	ab.releaseHandle(a)
}

// restart runs the constructor of an actor's next incarnation.
func (ab *actorTable) restart(a *actor) {
	if a.State() == lifecycle.Dead {
		return
	}
	prepareRestartHint(ab.loop, a)
	a.noteAway(id.Node{})
	ab.lifecycle.ScheduleRestart(&a.Actor, &ab.tasks.newRestart(a).Task, ab.loop.now())
}

// unknownActor returns the error of a call to an actor that the node does not know.
func unknownActor(aid id.Actor) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED, Message: fmt.Sprintf("actor %s is not known to this node", aid),
		ActorId: aid[:], Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	}
}

// recentlyDead returns a copy of the list of actors that have died, the newest last.
func (ab *actorTable) recentlyDead() []*actor { return append([]*actor(nil), ab.dead...) }

// onKillActor kills an actor, or passes the request on to the peer that owns or hosts the actor.
func (ab *actorTable) onKillActor(s *session, m *mobulav1.KillActor) error {
	aid, err := id.FromBytes[id.Actor](m.GetActorId())
	if err != nil {
		return &wire.ProtocolError{Reason: err.Error()}
	}
	a, handle := ab.byID[aid], ab.objects.lookup(s, aid.Object(0))
	if handle == nil && s.link == nil && !m.GetFromHandle() {
		ab.jobs.warn(s.job, fmt.Sprintf("actor %v was not killed, because this job has no handle of it; "+
			"get the actor by its name, or upgrade the client", aid))
		return nil
	}
	if a != nil { // Only this node knows what an alias stands for.
		aid, handle, m.ActorId = a.id, a.handle, a.id[:]
	}
	if s.link == nil {
		if callee, _ := ab.callee(s, aid, ""); callee != nil && callee.Remote() {
			if ab.router.kill(callee, m); !m.GetNoRestart() {
				return nil
			}
			ab.peering.recordKill(ab.kills, callee.id)
		} else if callee != nil { // The id may be another node's alias of this node's actor.
			a, aid, handle, m.ActorId = callee, callee.id, callee.handle, callee.id[:]
		}
	}
	// A final kill also follows the holds to the owner, which would otherwise restart the actor if the host were lost
	// at once.
	if handle == nil || ownerLost(handle) && !m.GetNoRestart() {
		return nil
	}
	if f, ok := handle.Producer.(*borrowedObject); ok && m.GetNoRestart() {
		f.state.Apply(ownertransfer.Stop)
		if f.name != nil { // The actor's node may be lost already, so no other node must restart the actor.
			ab.durable.forget(aid)
		}
	} else if a != nil {
		a.noteKill(!m.GetNoRestart())
	}
	if !ab.router.killUpstream(s, m, aid) && a != nil && !a.Remote() {
		ab.kill(a, m)
	}
	return nil
}

// kill kills the current incarnation of an actor that this node owns or hosts.
func (ab *actorTable) kill(a *actor, m *mobulav1.KillActor) {
	if a.State() == lifecycle.Dead {
		return
	}
	if a.noteKill(!m.GetNoRestart()); a.AwaitsHost() && !m.GetNoRestart() && a.MayRestart() {
		a.delayKill()
		return
	}
	ab.lifecycle.KillActor(&a.Actor, a.Identity().Killed(), !m.GetNoRestart(), ab.loop.now())
	ab.loop.applyLifecycleEffects()
}

// killIfRecorded kills an actor that this node owns or hosts if its record has a kill.
func (ab *actorTable) killIfRecorded(a *actor) {
	ab.peering.checkKill(ab.kills, a.id, func(killed bool) {
		if killed {
			ab.kill(a, &mobulav1.KillActor{NoRestart: true})
		}
	})
}

// dropFromWorker tells a worker to drop a dead actor, which cancels the contexts of the actor's running calls. If those
// calls do not return in time, the worker gets no new work, and exits when its other work has finished.
func (ab *actorTable) dropFromWorker(a *actor, e lifecycle.Effect) {
	ab.loop.sendAndSignal(workerBehind(e.Executor), mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE,
		&mobulav1.ActorGone{ActorId: a.id[:]})
	if !e.StillRunning {
		return
	}
	time.AfterFunc(time.Duration(e.Delay), func() {
		ab.loop.locked(func() {
			ab.lifecycle.LeftoverGraceExpired(e.Executor, e.Actor, e.LeftoverRuns, ab.loop.now())
			ab.loop.applyLifecycleEffects()
		})
	})
}

// dropSpec frees the constructor's spec of a dead actor, unless a replacement actor may need the spec.
func (ab *actorTable) dropSpec(a *actor) {
	if a.job.lineage.RetainSpec(&a.lineage.Actor, a.reconstructible()) {
		return
	}
	for _, r := range a.spec.refs {
		ab.dir.Drop(r)
	}
	a.spec.raw, a.spec.refs = nil, nil
	ab.dropCheckpoint(&a.checkpoint.saved)
	ab.templates.release(a.tmpl)
}

// ofJob returns the actors of a job that this node owns or hosts, in the order of their ids.
func (ab *actorTable) ofJob(j *job) []*lifecycle.Actor {
	var actors []*lifecycle.Actor
	for _, aid := range sortedIDs(ab.byID) {
		if a := ab.byID[aid]; a.job == j && a.id == aid && !a.Remote() { // An entry with another id is an alias.
			actors = append(actors, &a.Actor)
		}
	}
	return actors
}

// failBeforeStart adds an actor whose runtime environment cannot be set up, and fails its constructor. Its calls then
// report that cause.
func (ab *actorTable) failBeforeStart(t *task, e *mobulav1.ErrorValue) {
	t.Await() // The constructor must not be dispatched.
	ab.create(t)
	if !t.Done() {
		ab.tasks.fail(t, e)
	}
}
