package service

import (
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/life"
)

// carry carries out what the life of tasks and actors asks for, until it asks for nothing more. Whoever tells it an event calls this next.
func (n *Node) carry() {
	if n.carrying {
		return // what an effect causes comes after it: the loop below sees to it
	}
	n.carrying = true
	for e, ok := n.life.Next(); ok; e, ok = n.life.Next() {
		n.lifeEffect(e)
	}
	n.carrying = false
}

func (n *Node) lifeEffect(e life.Effect) {
	if e.Executor != nil {
		if l := linkBehind(e.Executor); l != nil && n.linkEffect(l, e) {
			return
		}
	}
	switch e.Kind {
	case life.Fail:
		n.failed(taskBehind(e.Task), e)
	case life.Drop:
		n.finish(taskBehind(e.Task), e.Executor, 0)
	case life.Leave:
		t, w := taskBehind(e.Task), workerBehind(e.Executor)
		if e.Runs {
			n.giveUp(t, w, e.Run)
		}
		n.release(t, e.Run)
	case life.Send:
		if e.Task.Executor() == e.Executor && e.Task.Run == 0 { // it was not stopped meanwhile
			n.execute(taskBehind(e.Task), workerBehind(e.Executor), e.Actor.Lane().Number(), nil)
		}
	case life.Interrupt:
		n.interrupt(taskBehind(e.Task), e)
	case life.Kill:
		n.killWorker(workerBehind(e.Executor), e.Why)
	case life.Retire:
		n.log.Info("worker is retired", "worker", workerBehind(e.Executor).id, "reason", e.Why)
	case life.Pause:
		n.pause(taskBehind(e.Task), time.Duration(e.Delay))
	case life.Alias:
		n.useOther(actorOf(e.Actor), actorOf(e.Holder))
	case life.Made:
		n.made(actorOf(e.Actor), workerBehind(e.Executor))
	case life.Remake:
		n.remake(actorOf(e.Actor))
	case life.Died:
		n.restarts(actorOf(e.Actor), e.Error)
	case life.Forget:
		n.forget(actorOf(e.Actor), e)
	case life.Ended:
		n.actorEnded(actorOf(e.Actor), e.Error)
	case life.Progress:
		n.send(workerBehind(e.Executor).session, mobulav1.FrameKind_FRAME_KIND_CONSUMED, &mobulav1.Consumed{Handle: e.Task.Run, Items: e.Count})
	case life.Grant:
		n.send(workerBehind(e.Executor).session, mobulav1.FrameKind_FRAME_KIND_CREDIT, &mobulav1.Credit{ItemBytes: e.Count})
	case life.Orphan:
		n.orphaned(jobBehind(e.Job))
	case life.EndJob:
		n.endJob(jobBehind(e.Job))
	default:
		panic(fmt.Sprintf("invariant: effect %d of a life", e.Kind))
	}
}

// linkEffect carries out what is asked of another node, and reports whether the effect is such a thing.
func (n *Node) linkEffect(l *link, e life.Effect) bool {
	switch e.Kind {
	case life.Leave:
		n.giveUpErrand(l, taskBehind(e.Task), e.Run, e.Runs)
	case life.Send:
		if e.Task.Executor() == e.Executor && e.Task.Run == 0 { // it was not stopped meanwhile
			n.sendAway(l, taskBehind(e.Task))
		}
	case life.Interrupt:
		n.stopErrand(l, taskBehind(e.Task), e.Force)
	case life.Progress:
		oid := taskBehind(e.Task).id().Object(0)
		n.send(l.session, mobulav1.FrameKind_FRAME_KIND_CONSUMED, &mobulav1.Consumed{ObjectId: oid[:], Items: e.Count})
	case life.Made: // where it lives is recorded there
		n.recordLasting(actorOf(e.Actor))
	case life.Forget:
		n.endAway(l, actorOf(e.Actor).id)
	default:
		return false
	}
	return true
}

// failed resolves all results of a task that has failed, and gives back what it held.
func (n *Node) failed(t *task, e life.Effect) {
	why := e.Error
	if why == nil {
		why = t.spoilt()
	}
	encoded := n.describe(t, why)
	for o := range t.results {
		if !n.disown(t, o, encoded) {
			n.resolve(o, failedValue(encoded))
		}
	}
	n.finish(t, e.Executor, e.Ran)
	if a := t.Actor(); a != nil && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
		n.life.Unmade(a, errorvalue.Decode(encoded), n.now)
	}
}

// interrupt tells a worker to end a task, and gives the task up when it does not return in time.
func (n *Node) interrupt(t *task, e life.Effect) {
	if t.Executor() != e.Executor {
		return // it has ended meanwhile
	}
	if t.Run == 0 { // its arguments are on their way here
		n.life.Unsendable(&t.Task, t.Stopped(), n.now)
		return
	}
	n.nudge(workerBehind(e.Executor), mobulav1.FrameKind_FRAME_KIND_CANCEL_TASK, &mobulav1.CancelTask{Handle: t.Run, Reason: e.Error.GetMessage()})
	t.stopTimer()
	if e.Delay > 0 {
		t.extend().timer = time.AfterFunc(time.Duration(e.Delay), func() {
			n.locked(func() { n.abandon(t) })
		})
	}
}

// abandon gives a task up that was stopped and does not return.
func (n *Node) abandon(t *task) {
	if w := t.worker(); w != nil {
		w.abandoned[t.Run] = t
	}
	n.life.Overdue(&t.Task, n.now)
	n.carry()
}

// forget has a worker forget an actor that has ended. Calls that it runs have their contexts ended; when they do not return in time, the process
// takes nothing new and ends with its last other work.
func (n *Node) forget(a *actor, e life.Effect) {
	n.nudge(workerBehind(e.Executor), mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE, &mobulav1.ActorGone{ActorId: a.id[:]})
	if !e.Runs {
		return
	}
	time.AfterFunc(time.Duration(e.Delay), func() {
		n.locked(func() {
			n.life.StraysDue(e.Executor, e.Actor, e.Strays, n.now)
			n.carry()
		})
	})
}

// taskBehind is the node's record of a task.
func taskBehind(t *life.Task) *task { return taskOf(&t.Sched) }

// jobBehind is the node's record of a job.
func jobBehind(j *life.Job) *job {
	record, ok := j.Record.(*job)
	if !ok {
		panic(fmt.Sprintf("invariant: the record of a job is a %T", j.Record))
	}
	return record
}

// workerBehind is the node's record of an executor.
func workerBehind(x *life.Executor) *worker {
	w, ok := x.Record.(*worker)
	if !ok {
		panic(fmt.Sprintf("invariant: the record of an executor is a %T", x.Record))
	}
	return w
}
