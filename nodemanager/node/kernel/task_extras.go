package kernel

import (
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/reconstruction"
)

// Extras holds the fields that few tasks need.
type Extras struct {
	lifecycle.Extra
	More             []ownership.Object  // the results after the first
	Name             string              // the display name from the Submit frame
	timer            *time.Timer         // the timer of the deadline or of the cancellation's grace period, or nil
	WaitTicks        int                 // how many ticks of the deadlock detector the task has been blocked
	Awaited          []*mobulav1.Awaited // the objects for which the task is blocked, once its client has reported them
	DeadlockReported bool                // the driver has been warned of the deadlock that the task is in
	Returned         bool                // the task was returned to its owner, and is left out of this node's history
	KeepsChildren    bool                // the task was cancelled without the tasks that it has submitted
	// The deadlock through several nodes that this node reports for the task; it is never changed.
	ClusterDeadlock *mobulav1.Deadlock
	orphan          *OrphanMark         // set once the task's creator has died
	Recorded        bool                // a lineage record has counted a retry of the task
	groups          []CreatedGroup      // the groups that the task, or the actor that it constructs, has created
	collected       []*ownership.Object // the items that a stream holds for its result; see execution.CollectsItems
	// For the constructor of an actor: the task that its parent handle named, or nil.
	Submitter *Task
	// What the task, and the actor that it creates, have used.
	Use TaskUse

	speculation Speculation

	// Recovery is shared by a task and its reconstructions. It is nil until a result is remote or lost.
	Recovery *reconstruction.Task
	// Adopted has the results that existed here before a peer forwarded the task, or before an extra attempt
	// began. They replace Task.First and More.
	Adopted map[uint32]*ownership.Object
}

// newExtras allocates the extras of a task, and returns the part of them that the lifecycle machine owns.
func newExtras() *lifecycle.Extra {
	x := new(Extras)
	x.Record = x
	return &x.Extra
}

// Extras returns a copy of the task's extras, for reading. It does not allocate them.
func (t *Task) Extras() Extras {
	if t.Extra == nil {
		return Extras{}
	}
	return *t.Extend()
}

// Extend returns the task's extras, for writing. It allocates them on first use.
func (t *Task) Extend() *Extras {
	if t.Extra == nil {
		t.Extra = newExtras()
	}
	x, ok := t.Extra.Record.(*Extras)
	if !ok {
		panic("invariant: the extras of a task have the wrong type")
	}
	return x
}

// MarkReturned notes that the task goes back to its owner, and so is left out of this node's history.
func (t *Task) MarkReturned() { t.Extend().Returned = true }

// StartTimer starts the timer of the deadline or of the cancellation's grace period. expire runs without the lock.
func (t *Task) StartTimer(d time.Duration, expire func()) {
	t.Extend().timer = time.AfterFunc(d, expire)
}

// StopTimer stops that timer, if the task has one.
func (t *Task) StopTimer() {
	if t.Extra == nil {
		return
	}
	if x := t.Extend(); x.timer != nil {
		x.timer.Stop()
		x.timer = nil
	}
}

// NoteAwaited records the objects for which the task is blocked.
func (x *Extras) NoteAwaited(awaited []*mobulav1.Awaited) { x.Awaited = awaited }

// CountWaitTick counts a tick during which the task was blocked, and returns the number of such ticks.
func (x *Extras) CountWaitTick() int {
	x.WaitTicks++
	return x.WaitTicks
}

// EnterClusterDeadlock records the task's deadlock through several nodes, and reports whether the task had none before.
func (x *Extras) EnterClusterDeadlock(d *mobulav1.Deadlock) bool {
	first := x.ClusterDeadlock == nil
	x.ClusterDeadlock = d
	return first
}

// ClearClusterDeadlock notes that the task is in no deadlock through several nodes.
func (x *Extras) ClearClusterDeadlock() { x.ClusterDeadlock = nil }

// ClearWait forgets what is known about the wait of a blocked task.
func (x *Extras) ClearWait() { x.WaitTicks, x.Awaited, x.ClusterDeadlock = 0, nil, nil }

// Collect holds an item until the run has finished.
func (x *Extras) Collect(dir *ownership.Directory, item *ownership.Object) {
	dir.Retain(item)
	x.collected = append(x.collected, item)
}

// DropCollected reverses Collect.
func (x *Extras) DropCollected(dir *ownership.Directory) {
	for _, item := range x.collected {
		dir.Drop(item)
	}
	x.collected = nil
}

// OrphanMark is the state of a task that has lost its creator. The mark of an actor is on its first constructor.
type OrphanMark struct {
	Since  int64  // on the node's clock
	Parent *Task  // the task whose retry may join this task, or nil
	Told   *Link  // the link over which the actor's node was told of the mark
	Holder string // who reaches the orphan, as far as the last sweep knows
}

// Mark returns the mark of an orphan or of a dead creator's call. It returns nil for any other task.
func (t *Task) Mark() *OrphanMark {
	if t.Extra == nil {
		return nil
	}
	return t.Extend().orphan
}

// SetMark marks a task. If m is nil, it removes the mark of a task that has been adopted.
func (t *Task) SetMark(m *OrphanMark) { t.Extend().orphan = m }

// CreatedGroup is a group that is not detached. It is listed in the task, or in the first constructor of the actor,
// that has created it.
type CreatedGroup struct {
	Group *Group
	Run   uint64 // the handle of the task that has created it; 0 for an actor
}

// AddGroup lists a group that the task or its actor has created, and forgets the groups that have been removed.
func (t *Task) AddGroup(g CreatedGroup) {
	x := t.Extend()
	x.groups = append(slices.DeleteFunc(x.groups, func(old CreatedGroup) bool { return old.Group.Removed }), g)
}

// TakeGroups returns and forgets the groups that a task or its actor has created.
func (t *Task) TakeGroups() (groups []CreatedGroup) {
	if t != nil && t.Extra != nil {
		groups, t.Extend().groups = t.Extend().groups, nil
	}
	return groups
}
