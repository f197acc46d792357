package execution

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// creator selects a part of what a worker runs. If neither actor nor task is set, it stands for the whole process.
type creator struct {
	worker *kernel.Worker
	actor  *kernel.Actor // the incarnation of this actor in the worker
	task   *kernel.Task  // this function task, which the worker runs
}

// includes reports whether the creator has submitted some work. parent is the task that the work has named as its
// parent, under a handle.
func (c creator) includes(w *kernel.Worker, parent *kernel.Task, handle uint64) bool {
	switch {
	case w != c.worker || parent == nil:
		return false
	case c.task != nil:
		return parent == c.task && parent.Run == handle
	case c.actor != nil:
		return parent.Target() == c.actor
	case parent.Target() != nil && slices.Contains(w.Actors(), parent.Actor()):
		return true // The work of an actor belongs to its incarnation, even if the method has returned.
	default:
		return parent.Worker() == w && parent.Run == handle || w.Abandoned[handle] == parent
	}
}

// submittedByActorOf reports whether a task was submitted in an isolated worker after that worker had got its actor.
// Such a worker runs nothing else, so the task belongs to the actor even if it names no parent.
func submittedByActorOf(t *kernel.Task, w *kernel.Worker) bool {
	return t.From.Worker == w && w.Isolated && t.Submitted > w.LastDispatch && t.Original() == t
}

// OnProcessLost marks the work of a worker whose session has closed. All of its frames have been handled, and it still
// has its holds.
func (op *OrphanTable) OnProcessLost(s *kernel.Session) {
	if s.Sequence == 0 {
		return
	}
	w := s.Worker
	op.markWorkOf(creator{worker: w})
	if w.ActorKilled { // The process may have submitted more before it died.
		op.markWorkOf(creator{worker: w, actor: w.Constructed})
	}
}

// OnLinkEnded marks the function tasks that the peer of a closed link has forwarded. That peer retries them or is dead,
// so only other holders can still need them.
func (op *OrphanTable) OnLinkEnded(l *kernel.Link) {
	if j := l.Job; j.Budget.ForwardedHere > 0 && !j.Ended() && !op.Loop.Closing() {
		tasks := op.jobs.Unfinished(j, func(c *scheduler.Class) bool { return !c.Spec().Actor })
		tasks = slices.DeleteFunc(tasks, func(t *kernel.Task) bool { return t.From.Link != l || t.Original() != t })
		op.Add(tasks, nil)
	}
}

// CancelLoser cancels an attempt of this node that has lost against another one. What it has submitted is not cancelled
// with it, because other work may hold those refs, and a call may be changing its actor. That work becomes orphans.
func (op *OrphanTable) CancelLoser(t *kernel.Task, predicate string) {
	if w := t.Worker(); w != nil && t.Run != 0 {
		op.markWorkOf(creator{worker: w, task: t})
	}
	op.tasks.Cancel(t, false, false, predicate)
}

// OnActorLost marks the work of an incarnation that was killed on this node. OnProcessLost handles a crash.
func (op *OrphanTable) OnActorLost(a *kernel.Actor, cause *mobulav1.ErrorValue) {
	if a.Creation == nil {
		return // Another node owns and runs the actor.
	}
	w := a.LastWorker
	if t := kernel.TaskBehind(a.CreationTask()); !t.Done() && t.Worker() != nil {
		w = t.Worker()
	}
	if w == nil || w.Session == nil || w.Isolated && w.Constructed != a {
		return
	}
	reason := cause.GetReason()
	if reason == mobulav1.ErrorReason_ERROR_REASON_ACTOR_KILLED ||
		reason == mobulav1.ErrorReason_ERROR_REASON_ACTOR_STOPPED || w.Isolated && w.Killed != "" {
		if w.NoteActorKilled(); w.Session.Sequence > 0 {
			op.markWorkOf(creator{worker: w, actor: a})
		}
	}
}

// markWorkOf marks the unfinished tasks and calls that a creator has submitted, and the actors that it has created.
func (op *OrphanTable) markWorkOf(c creator) {
	w := c.worker
	if op.Loop.Closing() || w.Job.Ended() {
		return
	}
	whole := w.Isolated && c.task == nil && (c.actor != nil || w.SoleActor() != nil)
	var work []*kernel.Task
	parentOf := make(map[*kernel.Task]*kernel.Task)
	for handle, f := range op.tasks.families() {
		if !c.includes(f.worker, f.parent, handle) {
			continue
		}
		retried := c.task == nil && w.Language == mobulav1.Language_LANGUAGE_GO && f.parent.Template.Retries != 0
		for _, t := range f.children {
			if t.Template.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
				work = append(work, t)
			}
			if retried && t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && t.Stream() == nil {
				parentOf[t] = f.parent
			}
		}
		op.tasks.forgetFamily(handle)
	}
	if whole && w.SubmitsWithoutParent {
		work = append(work, op.withoutParent(w)...)
	}
	for aid, a := range op.actors.All() {
		if t := a.Creation; aid == a.ID && t != nil && t.From.Worker == w &&
			a.State() != lifecycle.Dead && !a.Detached() &&
			(c.includes(w, t.Extras().Submitter, t.Parent) || whole && submittedByActorOf(t, w)) {
			work = append(work, t)
		}
	}
	op.Add(work, parentOf)
}

// withoutParent returns the unfinished tasks and calls that the actor of an isolated worker has submitted outside its
// methods.
func (op *OrphanTable) withoutParent(w *kernel.Worker) []*kernel.Task {
	work := op.jobs.Unfinished(w.Job, func(c *scheduler.Class) bool { return !c.Spec().Actor })
	for aid, a := range op.actors.All() {
		if aid == a.ID {
			for call := range a.Calls() {
				work = append(work, kernel.TaskBehind(call))
			}
		}
	}
	for a := range op.Cluster.Actors.Callees {
		for call := range a.Calls() {
			work = append(work, kernel.TaskBehind(call))
		}
	}
	return slices.DeleteFunc(work, func(t *kernel.Task) bool { return t.Parent != 0 || !submittedByActorOf(t, w) })
}
