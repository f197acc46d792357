package lifecycle

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// ActorState is the state of an actor. The package comment shows the transitions.
type ActorState uint8

const (
	// Creating means that the constructor has not yet returned for the first time.
	Creating ActorState = iota + 1
	// Alive means that the actor runs calls.
	Alive
	// Restarting means that the actor's process has died and its constructor runs again.
	Restarting
	// Dead means that the actor is permanently dead.
	Dead
)

// String returns the state as state listings show it.
func (s ActorState) String() string {
	switch s {
	case Creating:
		return "CREATING"
	case Alive:
		return "ALIVE"
	case Restarting:
		return "RESTARTING"
	case Dead:
		return "DEAD"
	default:
		return fmt.Sprintf("ActorState(%d)", uint8(s))
	}
}

// Class holds the options that all actors of one Spec share.
type Class struct {
	// Restarts is how many times an actor is restarted after its process dies; -1 means no limit.
	Restarts int32
	// CallRetries is how many times a call is retried when the actor dies; -1 means no limit.
	CallRetries int32
	// Limited means that an actor rejects new calls while PendingMax calls are pending.
	Limited    bool
	PendingMax int32
	// Capacity is how many calls run at the same time.
	Capacity int
	// Grouped means that the executor has a queue for each concurrency group, so it gets GroupedWindow calls at a time.
	Grouped bool
	// Detached means that an actor outlives its driver.
	Detached bool
	// remote means that another node owns the actors, and applies their real options.
	remote bool
	// OutOfOrder means that a call need not wait for earlier calls whose arguments are missing.
	OutOfOrder bool
	// Durable means that an attempt of a call is undone if its error is retried (undo.go).
	Durable bool
}

// ActorRecord is the node manager's record of an actor.
type ActorRecord interface {
	fmt.Stringer
	// Identity returns the actor as errors identify it.
	Identity() errorreason.Actor
}

// Actor is the lifecycle state of an actor. The node manager embeds it in its own record of the actor.
type Actor struct {
	// Record is the node manager's record. It names the actor in messages.
	Record ActorRecord

	class             *Class
	state             ActorState
	incarnation       uint32
	restarts          int32  // restarts that remain; -1 means no limit
	uncountedRestarts uint32 // restarts caused by draining nodes, which do not count against the limit
	creation          *Task  // the first creation task
	unreachedTask     *Task  // the constructor task whose nodes this node cannot reach, or nil
	restartTask       *Task  // the constructor task of a restart in progress, or nil
	executor          *Executor
	lane              *scheduler.Lane // the lane in which the actor was last created; nil if it never ran on this node
	killedStart       killedStart
	death             *mobulav1.ErrorValue
	diedAt            int64
	restartPause      int64 // before the next restart, if the latest one has failed
	unreachable       bool  // no handle to the actor remains
	killPending       bool  // see ExpectKill
	livesRemotely     bool  // see LivesRemotely
	hostUnknown       bool  // see AwaitsHost
	nameDecided       bool  // the claim on the actor's name has been answered
	outlivesDriver    bool  // the actor is detached, or descends from a detached actor
	blocked           int   // number of calls at the executor that are blocked in a get
	calls
	replacement
	crashes
}

// killedStart records that an incarnation was killed while an executor ran its constructor. That incarnation gets no
// calls, even if the constructor returns.
type killedStart struct {
	executor *Executor // nil if there was no such kill
	cause    *mobulav1.ErrorValue
}

// Init initializes an actor whose creation task is t. The node manager calls Schedule once it knows that the actor may
// have its name.
func (a *Actor) Init(t *Task, record ActorRecord) {
	a.Record, a.class, a.state, a.creation = record, &t.Spec.Class, Creating, t
	a.restarts = a.class.Restarts
	if t.Extra != nil {
		a.addUncountedRestarts(t.Extra.UncountedRestarts)
	}
	a.SetIncarnation(t.attempt)
	a.outlivesDriver = a.class.Detached || t.OutlivesDriver
	if a.class.Detached {
		t.Spec.Job.detached++
	}
	t.actor = a
}

// SetIncarnation records that the actor has reached an incarnation, counted from 1. Each incarnation since the last
// known one uses up a restart.
func (a *Actor) SetIncarnation(incarnation uint32) {
	if a.restarts > 0 {
		a.restarts = max(0, a.restarts-int32(incarnation-max(1, a.incarnation)))
	}
	a.incarnation = incarnation
}

// addUncountedRestarts grants the actor additional restarts, if its class allows restarts at all.
func (a *Actor) addUncountedRestarts(restarts uint32) {
	a.uncountedRestarts += restarts
	if a.class.Restarts > 0 {
		a.restarts += int32(restarts)
	}
}

// Movable reports whether the actor is restarted on another node when its node is drained.
func (a *Actor) Movable() bool { return a.class.Restarts != 0 }

// UncountedRestarts returns how many of the actor's restarts were caused by draining nodes. They do not count against
// its limit.
func (a *Actor) UncountedRestarts() uint32 { return a.uncountedRestarts }

// State returns the actor's state.
func (a *Actor) State() ActorState { return a.state }

// Incarnation returns the number of the actor's current incarnation, counted from 1.
func (a *Actor) Incarnation() uint32 { return a.incarnation }

// MayRestart reports whether the actor has restarts left.
func (a *Actor) MayRestart() bool { return a.restarts != 0 }

// Executor returns the executor that hosts the actor, or nil.
func (a *Actor) Executor() *Executor { return a.executor }

// Lane returns the lane that the scheduler most recently gave the actor.
func (a *Actor) Lane() *scheduler.Lane { return a.lane }

// Death returns the reason for the actor's death, or nil if the actor is not dead.
func (a *Actor) Death() *mobulav1.ErrorValue { return a.death }

// DiedAt returns the time at which the actor died permanently, or 0 if it has not.
func (a *Actor) DiedAt() int64 { return a.diedAt }

// Unreachable reports whether no handle to the actor remains.
func (a *Actor) Unreachable() bool { return a.unreachable }

// OutlivesDriver reports whether the actor outlives its driver.
func (a *Actor) OutlivesDriver() bool { return a.outlivesDriver }

// IsRestartTask reports whether t is the constructor task of a restart in progress.
func (a *Actor) IsRestartTask(t *Task) bool { return a.restartTask == t }

// CreationTask returns the constructor task of a restart in progress, or else the first creation task.
func (a *Actor) CreationTask() *Task {
	if a.restartTask != nil {
		return a.restartTask
	}
	return a.creation
}

// actorStarted starts an incarnation after the constructor has returned.
func (l *Machine) actorStarted(a *Actor, x *Executor) {
	if a.state == Dead { // killed while the constructor ran
		l.emit(Effect{Kind: ForgetActor, Actor: a, Executor: x})
		l.freeLane(a)
		return
	}
	a.state, a.executor, a.restartTask, a.onTrial = Alive, x, nil, false
	if a.startedAt, a.served = l.now, false; a.killedStart.executor != x {
		a.restartPause = 0
	}
	x.actors = append(x.actors, a)
	l.emit(Effect{Kind: ActorStarted, Actor: a, Executor: x})
	if x.remote {
		a.route = a.incarnation
		l.Routing().RefuseQueued(a, l.cfg.FromPeer, l.now)
	}
	killed := a.killedStart
	if a.killedStart = (killedStart{}); killed.executor == x {
		l.KillActor(a, killed.cause, true, l.now)
		return
	}
	l.sendCalls(a)
	if a.unreachable {
		l.Unreachable(a, l.now)
	}
}

// LivesRemotely reports whether the actor is dead for this node but was left running on a remote node. It lives there
// until that node has no handle to it either.
func (a *Actor) LivesRemotely() bool { return a.livesRemotely }

// Unreachable records that no handle to the actor and no call to it remains.
func (l *Machine) Unreachable(a *Actor, now int64) {
	a.unreachable = true
	if a.state == Alive {
		a.livesRemotely = a.executor.remote
		l.TerminateActor(a, a.Record.Identity().OutOfScope(), false, now)
	}
}

// ExpectKill records that a final kill is on its way to the actor's host. If the host is lost before it confirms the
// kill, the actor does not restart.
func (a *Actor) ExpectKill() { a.killPending = true }

// KillActor kills the actor's current incarnation. If restart is set and the actor has restarts left, it restarts.
// Otherwise it dies permanently.
func (l *Machine) KillActor(a *Actor, death *mobulav1.ErrorValue, restart bool, now int64) {
	l.now = now
	switch {
	case !restart || a.restarts == 0 || a.state == Dead:
		l.TerminateActor(a, death, true, now)
	case a.state != Alive:
		l.killConstructor(a, death)
	default:
		if l.removeActor(a, true); !a.executor.isolated {
			l.sched.ActorGone(a.lane, now)
		}
		l.crashed(a, death)
	}
}

// killConstructor kills an incarnation that is starting, so that the actor restarts. If no executor has received the
// constructor, there is nothing to kill. A shared executor is not killed, so the actor restarts when the constructor
// has returned.
func (l *Machine) killConstructor(a *Actor, cause *mobulav1.ErrorValue) {
	t := a.CreationTask()
	switch {
	case t.phase != sent:
	case t.executor.remote:
		l.emit(Effect{Kind: RestartRemotely, Actor: a, Executor: t.executor})
	default:
		a.killedStart = killedStart{t.executor, cause}
		if t.executor.isolated {
			l.emit(Effect{Kind: Kill, Executor: t.executor, Why: fmt.Sprintf("actor %s was killed", a.Record)})
		}
	}
}

// removeActor removes an actor from its executor. If kill is set and the executor is isolated, the executor is killed.
func (l *Machine) removeActor(a *Actor, kill bool) {
	x := a.executor
	x.actors = without(x.actors, a)
	if x.remote {
		if !a.Remote() && !a.livesRemotely {
			l.emit(Effect{Kind: ForgetActor, Actor: a, Executor: x})
		}
		return
	}
	if kill && x.isolated {
		l.emit(Effect{Kind: Kill, Executor: x, Why: fmt.Sprintf("actor %s was killed", a.Record)})
		return
	}
	e := Effect{Kind: ForgetActor, Actor: a, Executor: x, Delay: l.cfg.LeftoverCallGrace}
	for _, t := range a.inFlight {
		if x.leftovers == nil {
			x.leftovers = make(map[uint64]bool)
		}
		x.leftovers[t.Run] = true
		e.StillRunning, e.LeftoverRuns = true, append(e.LeftoverRuns, t.Run)
	}
	l.emit(e)
}

// freeLane releases the resources that an actor held on this node.
func (l *Machine) freeLane(a *Actor) {
	if a.lane != nil { // nil for an actor that only ran on remote nodes
		l.sched.ActorGone(a.lane, l.now)
	}
}

// crashed handles the end of an incarnation. The actor restarts if it may.
func (l *Machine) crashed(a *Actor, cause *mobulav1.ErrorValue) { l.endIncarnation(a, cause, cause, 0) }

// endIncarnation is crashed with the least pause before the restart. described is cause together with what the
// actor was running.
func (l *Machine) endIncarnation(a *Actor, cause, described *mobulav1.ErrorValue, pause int64) {
	if a.state == Dead {
		return
	}
	a.state, a.executor, a.callsHeld = Restarting, nil, false
	if a.killPending {
		l.TerminateActor(a, a.Record.Identity().Killed(), false, l.now)
		return
	}
	if a.restarts == 0 || a.unreachable || a.onTrial {
		l.TerminateActor(a, a.diedOf(cause), false, l.now)
		return
	}
	if a.restarts > 0 {
		a.restarts--
	}
	l.Routing().takeBackCalls(a, described)
	l.Routing().requeueReturned(a, a.Record.Identity().Restarting)
	l.Routing().RefuseQueued(a, l.cfg.FromPeer, l.now)
	a.lastEnd = described
	l.emit(Effect{Kind: ActorCrashed, Actor: a, Error: described})
	l.emit(Effect{Kind: RestartActor, Actor: a, Delay: max(pause, a.restartPause)})
}

// BeginRestart makes t the constructor task of the actor's next incarnation. ScheduleRestart follows, unless t fails.
func (a *Actor) BeginRestart(t *Task) {
	a.incarnation++
	t.attempt, t.actor, a.restartTask = a.incarnation, a, t
}

// ScheduleRestart schedules the task of BeginRestart.
func (l *Machine) ScheduleRestart(a *Actor, now int64) {
	if l.Schedule(a.restartTask, now); a.HasCalls() {
		l.restartFirst(a)
	}
}

// restartFirst lets an actor that somebody calls restart before the others of its class.
func (l *Machine) restartFirst(a *Actor) {
	if a.state != Alive && a.incarnation > 1 && !a.Remote() {
		l.sched.MoveToFront(&a.CreationTask().Sched)
	}
}

// CreationFailed records that an actor's constructor task has failed, and terminates the actor. It modifies and keeps
// death.
func (l *Machine) CreationFailed(a *Actor, death *mobulav1.ErrorValue, now int64) {
	errorreason.MarkCreationFailed(death)
	l.TerminateActor(a, death, false, now)
}

// TerminateActor marks an actor as permanently dead. Queued calls fail, and running calls fail with an unknown outcome.
// The executor is told to forget the actor. If kill is set and the executor is isolated, the executor is killed
// instead.
func (l *Machine) TerminateActor(a *Actor, death *mobulav1.ErrorValue, kill bool, now int64) {
	l.now = now
	if a.state == Dead {
		return
	}
	was, x := a.state, a.executor
	a.state, a.death, a.diedAt, a.hostUnknown = Dead, death, now, false
	if was == Alive {
		l.removeActor(a, kill)
		l.freeLane(a)
	}
	a.executor = nil
	l.failCalls(a)
	for _, t := range []*Task{a.creation, a.restartTask} {
		if was != Alive && t != nil && t.phase != done {
			l.Stop(t, a.DeathError(mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED),
				kill && (t.executor == nil || t.executor.isolated), now)
		}
	}
	l.emit(Effect{Kind: ActorDied, Actor: a, Error: death})
	l.detachedActorDied(a)
	if was == Alive && !x.remote {
		l.KillIfRetired(x)
	}
}
