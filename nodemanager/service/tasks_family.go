package service

import (
	"iter"
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
)

// family has the unfinished tasks that one run of a task has submitted. It outlasts that run.
type family struct {
	parent   *task
	worker   *worker // where the parent ran
	children []*task
}

// linkToParent enters a task that a worker has submitted into the family of its parent.
func (ts *taskTable) linkToParent(t *task, w *worker) {
	if t.parent == 0 {
		w.submitsWithoutParent = true
		return
	}
	parent := ts.running.get(t.parent)
	ts.children[t.parent] = family{parent: parent, worker: w, children: append(ts.children[t.parent].children, t)}
	if t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR { // The actor outlasts its constructor.
		t.extend().submitter = parent
	}
}

// unlinkFromParent removes a finished task from its family. The search is short, because a parent either has few
// unfinished children or its children finish roughly in the order of their submission.
func (ts *taskTable) unlinkFromParent(t *task) {
	f := ts.children[t.parent]
	if f.children = without(f.children, t); len(f.children) > 0 {
		ts.children[t.parent] = f
	} else {
		delete(ts.children, t.parent)
	}
}

// families yields the families by the handles of their parents, in no particular order.
func (ts *taskTable) families() iter.Seq2[uint64, family] { return maps.All(ts.children) }

// forgetFamily forgets the children of a dead parent, which may be stopped in any order.
func (ts *taskTable) forgetFamily(handle uint64) { delete(ts.children, handle) }

// adopt makes an orphan the child of the retry that has joined it. handle is the parent that the retry's session has
// named.
func (ts *taskTable) adopt(t *task, s *session, handle uint64) {
	t.setMark(nil)
	if t.parent = ts.parentOf(s, handle); t.parent != 0 {
		ts.linkToParent(t, s.worker)
	}
}

// submitsForDetached reports whether the work that a worker submits outlives the driver. parent is the running task
// that the work has named by the handle, or nil.
func (w *worker) submitsForDetached(parent *lifecycle.Task, handle uint64) bool {
	if parent == nil && w.job.Driverless() { // The work that the driver's exit has stopped may still be running.
		if stopped := w.abandoned[handle]; stopped != nil {
			parent = &stopped.Task
		} else if w.killed != "" {
			return false
		}
	}
	return w.OutlivesDriver(&w.job.Job, parent)
}

// runsForDetached reports whether a worker has an actor or a task that outlives the driver.
func (ts *taskTable) runsForDetached(w *worker) bool {
	// After the driver's exit, a worker without such work may still run the tasks that the exit has stopped.
	hasStopped := w.job.Driverless() && w.Tasks()+len(w.abandoned) > 0 && !w.HasActorThatOutlivesDriver()
	return !hasStopped && w.submitsForDetached(nil, 0) ||
		slices.ContainsFunc(ts.running.slots(), func(s handleSlot) bool {
			return s.task != nil && s.task.worker() == w && !s.task.StopsWithDriver()
		})
}

// submittedByDeadActor reports whether a function task comes from a call that has outlasted its actor in a shared
// process. Nothing would ever mark that task as an orphan. handle is the parent that the task has named.
func (t *task) submittedByDeadActor(handle uint64) bool {
	return t.from.worker != nil && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION &&
		t.from.worker.RunsLeftover(handle)
}
