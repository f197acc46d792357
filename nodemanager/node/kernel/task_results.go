package kernel

import (
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/reconstruction"
)

// Object returns the object of result 0.
func (t *Task) Object() *ownership.Object {
	if t.Extra != nil {
		if known := t.Extend().Adopted[0]; known != nil {
			return known
		}
	}
	return &t.First
}

// Results yields the result objects of the task. A constructor that restarts an actor has none, and neither has an
// attempt beside the one that gives the results.
func (t *Task) Results(yield func(*ownership.Object) bool) {
	if t.Resultless() {
		return
	}
	if owner := t.Original(); owner != t {
		owner.Results(yield)
		return
	}
	if a := t.Actor(); a != nil && a.IsRestartTask(&t.Task) || !yield(t.Object()) {
		return
	}
	if t.Extra == nil {
		return
	}
	x := t.Extend()
	for i := range x.More {
		o := &x.More[i]
		if known := x.Adopted[uint32(i+1)]; known != nil {
			o = known
		}
		if !yield(o) {
			return
		}
	}
}

// Result returns the object of the result with that index, or nil.
func (t *Task) Result(index uint32) *ownership.Object {
	for o := range t.Results {
		if o.ID.Index() == index {
			return o
		}
	}
	return nil
}

// Adopt makes an existing object stand for the result with an index.
func (t *Task) Adopt(index uint32, o *ownership.Object) {
	x := t.Extend()
	if x.Adopted == nil {
		x.Adopted = make(map[uint32]*ownership.Object)
	}
	x.Adopted[index] = o
}

// HasAdopted reports whether a result existed on this node before a peer forwarded the task.
func (t *Task) HasAdopted(o *ownership.Object) bool { return t.Extras().Adopted[o.ID.Index()] == o }

// Failure returns the value of the first result that is an error, or nil. A generator with several results may fail
// after its first result.
func (t *Task) Failure() *ownership.Value {
	if v := t.Object().Value(); v != nil && v.Failed {
		return v
	}
	if t.Template.Returns > 1 {
		for o := range t.Results {
			if v := o.Value(); v != nil && v.Failed {
				return v
			}
		}
	}
	return nil
}

// Joinable reports whether a repeated submission can share the task's results: all of them are still held, none has
// failed, and the task is not being stopped.
func (t *Task) Joinable() bool {
	for o := range t.Results {
		if v := o.Value(); !o.Live() || v != nil && v.Failed || v == nil && t.Stopped() != nil {
			return false
		}
	}
	return true
}

// Recovery returns the state that a task shares with its reconstructions, or nil if the task has never needed any.
func (t *Task) Recovery() *reconstruction.Task {
	if t.Extra == nil {
		return nil
	}
	return t.Extend().Recovery
}

// EnsureRecovery is like Recovery, but creates the state if necessary.
func (t *Task) EnsureRecovery() *reconstruction.Task {
	x := t.Extend()
	if x.Recovery == nil {
		x.Recovery = t.Template.Job.Lineage.NewTask(t)
	}
	return x.Recovery
}

// ShareRecovery makes t a reconstruction of the original task.
func (t *Task) ShareRecovery(original *Task) { t.Extend().Recovery = original.Recovery() }

// Original returns the task that a reconstruction repeats. For any other task it returns the task itself.
func (t *Task) Original() *Task {
	if state := t.Recovery(); state != nil {
		if original, ok := state.Record.(*Task); ok {
			return original
		}
	}
	return t
}

// Latest returns the unfinished reconstruction of an original task, or the task itself if there is none.
func (t *Task) Latest() *Task {
	if state := t.Recovery(); state != nil {
		if run, ok := state.Reconstruction().(*Task); ok {
			return run
		}
	}
	return t
}
