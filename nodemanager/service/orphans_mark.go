package service

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// creator selects a part of what a worker runs. If neither actor nor task is set, it stands for the whole process.
type creator struct {
	worker *worker
	actor  *actor // the incarnation of this actor in the worker
	task   *task  // this function task, which the worker runs
}

// includes reports whether the creator has submitted some work. parent is the task that the work has named as its
// parent, under a handle.
func (c creator) includes(w *worker, parent *task, handle uint64) bool {
	switch {
	case w != c.worker || parent == nil:
		return false
	case c.task != nil:
		return parent == c.task && parent.Run == handle
	case c.actor != nil:
		return parent.actor() == c.actor
	case parent.actor() != nil && slices.Contains(w.Actors(), parent.Actor()):
		return true // The work of an actor belongs to its incarnation, even if the method has returned.
	default:
		return parent.worker() == w && parent.Run == handle || w.abandoned[handle] == parent
	}
}

// submittedByActorOf reports whether a task was submitted in an isolated worker after that worker had got its actor.
// Such a worker runs nothing else, so the task belongs to the actor even if it names no parent.
func (t *task) submittedByActorOf(w *worker) bool {
	return t.from.worker == w && w.isolated && t.submitted > w.lastDispatch && t.original() == t
}

// soleActor returns the actor that has an isolated worker to itself, even if its constructor still runs, or nil.
func (w *worker) soleActor() *actor {
	if a := w.constructed; a != nil && (a.Executor() == &w.Executor || a.CreationTask().Executor() == &w.Executor) {
		return a
	}
	return nil
}

// onProcessLost marks the work of a worker whose session has closed. All of its frames have been handled, and it still
// has its holds.
func (op *orphanage) onProcessLost(s *session) {
	if s.sequence == 0 {
		return
	}
	w := s.worker
	op.markWorkOf(creator{worker: w})
	if w.actorKilled { // The process may have submitted more before it died.
		op.markWorkOf(creator{worker: w, actor: w.constructed})
	}
}

// onLinkEnded marks the function tasks that the peer of a closed link has forwarded. That peer retries them or is dead,
// so only other holders can still need them.
func (op *orphanage) onLinkEnded(l *link) {
	if j := l.job; j.budget.forwardedHere > 0 && !j.Ended() && !op.loop.closing() {
		tasks := j.unfinished(func(c *scheduler.Class) bool { return !c.Spec().Actor })
		op.add(slices.DeleteFunc(tasks, func(t *task) bool { return t.from.link != l || t.original() != t }), nil)
	}
}

// onActorLost marks the work of an incarnation that was killed on this node. onProcessLost handles a crash.
func (op *orphanage) onActorLost(a *actor, cause *mobulav1.ErrorValue) {
	if a.creation == nil {
		return // Another node owns and runs the actor.
	}
	w := a.lastWorker
	if t := taskBehind(a.CreationTask()); !t.Done() && t.worker() != nil {
		w = t.worker()
	}
	if w == nil || w.session == nil || w.isolated && w.constructed != a {
		return
	}
	reason := cause.GetReason()
	if reason == mobulav1.ErrorReason_ERROR_REASON_ACTOR_KILLED ||
		reason == mobulav1.ErrorReason_ERROR_REASON_ACTOR_STOPPED || w.isolated && w.killed != "" {
		if w.noteActorKilled(); w.session.sequence > 0 {
			op.markWorkOf(creator{worker: w, actor: a})
		}
	}
}

// markWorkOf marks the unfinished tasks and calls that a creator has submitted, and the actors that it has created.
func (op *orphanage) markWorkOf(c creator) {
	w := c.worker
	if op.loop.closing() || w.job.Ended() {
		return
	}
	whole := w.isolated && c.task == nil && (c.actor != nil || w.soleActor() != nil)
	var work []*task
	parentOf := make(map[*task]*task)
	for handle, f := range op.tasks.families() {
		if !c.includes(f.worker, f.parent, handle) {
			continue
		}
		retried := c.task == nil && w.language == mobulav1.Language_LANGUAGE_GO && f.parent.tmpl.retries != 0
		for _, t := range f.children {
			if t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR {
				work = append(work, t)
			}
			if retried && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION && t.Stream() == nil {
				parentOf[t] = f.parent
			}
		}
		op.tasks.forgetFamily(handle)
	}
	if whole && w.submitsWithoutParent {
		work = append(work, op.withoutParent(w)...)
	}
	for aid, a := range op.actors.all() {
		if t := a.creation; aid == a.id && t != nil && t.from.worker == w &&
			a.State() != lifecycle.Dead && !a.detached() &&
			(c.includes(w, t.extras().submitter, t.parent) || whole && t.submittedByActorOf(w)) {
			work = append(work, t)
		}
	}
	op.add(work, parentOf)
}

// withoutParent returns the unfinished tasks and calls that the actor of an isolated worker has submitted outside its
// methods.
func (op *orphanage) withoutParent(w *worker) []*task {
	work := w.job.unfinished(func(c *scheduler.Class) bool { return !c.Spec().Actor })
	for aid, a := range op.actors.all() {
		if aid == a.id {
			for call := range a.Calls() {
				work = append(work, taskBehind(call))
			}
		}
	}
	for a := range op.router.records {
		for call := range a.Calls() {
			work = append(work, taskBehind(call))
		}
	}
	return slices.DeleteFunc(work, func(t *task) bool { return t.parent != 0 || !t.submittedByActorOf(w) })
}
