package execution

import (
	"iter"
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
)

// family has the unfinished tasks that one run of a task has submitted. It outlasts that run.
type family struct {
	parent   *kernel.Task
	worker   *kernel.Worker // where the parent ran
	children []*kernel.Task
}

// linkToParent enters a task that a worker has submitted into the family of its parent.
func (ts *TaskTable) linkToParent(t *kernel.Task, w *kernel.Worker) {
	if t.Parent == 0 {
		w.SubmitsWithoutParent = true
		return
	}
	parent := ts.running.Get(t.Parent)
	ts.children[t.Parent] = family{parent: parent, worker: w, children: append(ts.children[t.Parent].children, t)}
	if t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR { // The actor outlasts its constructor.
		t.Extend().Submitter = parent
	}
}

// unlinkFromParent removes a finished task from its family. The search is short, because a parent either has few
// unfinished children or its children finish roughly in the order of their submission.
func (ts *TaskTable) unlinkFromParent(t *kernel.Task) {
	f := ts.children[t.Parent]
	if f.children = kernel.Without(f.children, t); len(f.children) > 0 {
		ts.children[t.Parent] = f
	} else {
		delete(ts.children, t.Parent)
	}
}

// families yields the families by the handles of their parents, in no particular order.
func (ts *TaskTable) families() iter.Seq2[uint64, family] { return maps.All(ts.children) }

// forgetFamily forgets the children of a dead parent, which may be stopped in any order.
func (ts *TaskTable) forgetFamily(handle uint64) { delete(ts.children, handle) }

// adopt makes an orphan the child of the retry that has joined it. handle is the parent that the retry's session has
// named.
func (ts *TaskTable) adopt(t *kernel.Task, s *kernel.Session, handle uint64) {
	t.SetMark(nil)
	if t.Parent = ts.parentOf(s, handle); t.Parent != 0 {
		ts.linkToParent(t, s.Worker)
	}
}

// submitsForDetached reports whether the work that a worker submits outlives the driver. parent is the running task
// that the work has named by the handle, or nil.
func submitsForDetached(w *kernel.Worker, parent *lifecycle.Task, handle uint64) bool {
	if parent == nil && w.Job.Driverless() { // The work that the driver's exit has stopped may still be running.
		if stopped := w.Abandoned[handle]; stopped != nil {
			parent = &stopped.Task
		} else if w.Killed != "" {
			return false
		}
	}
	return w.OutlivesDriver(&w.Job.Job, parent)
}

// runsForDetached reports whether a worker has an actor or a task that outlives the driver.
func (ts *TaskTable) runsForDetached(w *kernel.Worker) bool {
	// After the driver's exit, a worker without such work may still run the tasks that the exit has stopped.
	hasStopped := w.Job.Driverless() && w.Tasks()+len(w.Abandoned) > 0 && !w.HasActorThatOutlivesDriver()
	return !hasStopped && submitsForDetached(w, nil, 0) ||
		slices.ContainsFunc(ts.running.Slots(), func(s kernel.HandleSlot) bool {
			return s.Task != nil && s.Task.Worker() == w && !s.Task.StopsWithDriver()
		})
}

// submittedByDeadActor reports whether a function task comes from a call that has outlasted its actor in a shared
// process. Nothing would ever mark that task as an orphan. handle is the parent that the task has named.
func submittedByDeadActor(t *kernel.Task, handle uint64) bool {
	return t.From.Worker != nil && t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION &&
		t.From.Worker.RunsLeftover(handle)
}
