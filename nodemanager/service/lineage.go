package service

import (
	"cmp"
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/nodemanager/life"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// Results whose bytes lie at another node are lost with it. This node, which owns the task, keeps its spec until the bytes are here or nobody needs them, and
// runs it again if they are lost: with it, those that made its arguments, if these are lost too. The call of an actor is made again likewise, if it may run more
// than once and the actor lives, wherever that is by then, or can have a double (double.go).

// lineage is how the results of a task are made again.
type lineage struct {
	raw  []byte
	refs []*ownership.Object // held
	args uint16
	runs uint32 // attempts so far
	left int32  // how often; -1 is without limit
	turn uint64 // in which the job's tasks ended: an actor has its calls again in that order
}

// lineageShare is the part of a job's budget that lineage may take.
const lineageShare = 4

// settleLineage keeps how a task is run again, which is about to end, while the bytes of some of its results lie at another node, and forgets it otherwise.
func (n *Node) settleLineage(t *task) {
	owner, j := t.owner(), t.tmpl.job
	if owner.latest() == t && owner != t {
		owner.extend().again = nil
	}
	away := owner.Stream() != nil && owner.extend().itemsAway > 0
	for o := range owner.results {
		away = away || n.abroad[o.ID] != nil && o.Value() != nil && o.Value().Stored
	}
	kept := owner.Rare != nil && owner.extend().lineage != nil
	switch {
	case kept && !away:
		n.dropLineage(owner)
	case kept || !away || t.Stopped() != nil && t.Stream() != nil || t.Repeats() == 0 || t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR || j.lineage+len(t.raw) > int(j.MaxBytes/lineageShare):
	default:
		j.turn++
		owner.extend().lineage = &lineage{raw: t.raw, refs: append([]*ownership.Object(nil), t.refs...), args: t.Args, runs: t.Attempt(), left: t.Repeats(), turn: j.turn}
		for _, o := range t.refs {
			n.dir.Retain(o)
		}
		j.lineage += len(t.raw)
		t.tmpl.uses++
		if a := owner.actor(); a != nil {
			a.lineages++
		}
	}
}

// latest returns the task that makes the lost results of this one again, or else this one.
func (t *task) latest() *task {
	if t.Rare != nil && t.extend().again != nil {
		return t.extend().again
	}
	return t
}

// taskOfObject returns the task whose result or item an object is, or nil.
func taskOfObject(o *ownership.Object) *task {
	if x, ok := o.Maker.(*item); ok {
		return x.task
	}
	t, _ := o.Maker.(*task)
	return t
}

// owner returns the task whose results this one makes: itself, unless it runs to make lost ones again.
func (t *task) owner() *task {
	if t.Rare != nil {
		if first := t.extend().recovers; first != nil {
			return first
		}
	}
	return t
}

// cameHome takes note that the bytes of a result are here, or lost for good, or that nobody needs them.
func (n *Node) cameHome(o *ownership.Object) {
	if x, ok := o.Maker.(*item); ok {
		x.setAway(false)
	}
	t := taskOfObject(o)
	if t == nil || t.Rare == nil || t.extend().lineage == nil || t.extend().itemsAway > 0 {
		return
	}
	for r := range t.results {
		if r != o && n.abroad[r.ID] != nil {
			return
		}
	}
	n.dropLineage(t)
}

// dropLineage forgets how a task is run again.
func (n *Node) dropLineage(t *task) {
	x := t.extend().lineage
	t.extend().lineage = nil
	for _, o := range x.refs {
		n.dir.Drop(o)
	}
	t.tmpl.job.lineage -= len(x.raw)
	n.unuse(t.tmpl)
	if a := t.actor(); a != nil {
		if a.lineages--; a.dormant {
			n.dropSpec(a)
		}
	}
}

// recoverable reports whether a lost result can be made again.
func (n *Node) recoverable(o *ownership.Object) bool {
	t := taskOfObject(o)
	if t == nil || t.Stream() != nil && t.latest() != t || t.tmpl.job.Ended() || t.tmpl.refused != nil || t.Rare == nil || t.extend().lineage == nil || t.extend().lineage.left == 0 {
		return false
	}
	a := t.actor()
	return a == nil || a.callable() || a.revivable()
}

// callable reports whether an actor can have calls: it is not dead, and will not end for want of a handle.
func (a *actor) callable() bool { return a.State() != life.Dead && a.handle.Live() }

// recover runs the tasks again that made lost objects. All of them must be pending by then: they may be each other's arguments.
func (n *Node) recover(lost []*ownership.Object) {
	var tasks []*task
	running := make(map[*task]bool)
	for _, o := range lost {
		if t := taskOfObject(o); !running[t] {
			running[t] = true
			tasks = append(tasks, t)
		}
	}
	slices.SortFunc(tasks, func(a, b *task) int { return cmp.Compare(a.extend().lineage.turn, b.extend().lineage.turn) })
	var actors []*actor // in a set order
	calls := make(map[*actor][]*task)
	for _, t := range tasks {
		n.log.Info("a task runs again, because its results were lost with their node", "function", t.tmpl.name, "task", t.id())
		again, a := n.rerun(t), t.actor()
		if a == nil {
			n.schedule(again)
			continue
		}
		if len(calls[a]) == 0 {
			actors = append(actors, a)
		}
		calls[a] = append(calls[a], again)
	}
	for _, a := range actors {
		n.callAgain(a, calls[a])
	}
}

// rerun enters the task that makes the results of one again, by its lineage.
func (n *Node) rerun(t *task) *task {
	x := t.extend().lineage
	if x.runs++; x.left > 0 {
		x.left--
	}
	again := &task{
		first: ownership.Object{ID: t.first.ID, CallSite: t.first.CallSite}, tmpl: t.tmpl, from: t.from, raw: x.raw,
		refs: append([]*ownership.Object(nil), x.refs...), submitted: n.now,
	}
	again.Sched.Record, again.Args = again, x.args
	again.Init(&t.tmpl.life)
	again.Remakes(x.runs)
	again.Outlives = t.Outlives
	again.extend().recovers, t.extend().again = t, again
	if t.Stream() != nil {
		again.extend().Stream = new(life.Stream)
	}
	t.tmpl.job.charge(len(again.raw))
	t.tmpl.job.count(t, 1)
	t.tmpl.uses++
	for i, r := range again.refs {
		n.dir.Retain(r)
		if i < int(again.Args) && n.dir.Wait(r, again) {
			again.Await()
		} else if i < int(again.Args) && r.Value().Failed {
			again.Spoilt = true
		}
	}
	return again
}

// callAgain gives calls once more to an actor, or to its double.
func (n *Node) callAgain(a *actor, again []*task) {
	callee := a
	if !a.callable() {
		s := n.standIn(a.job)
		defer n.dir.SessionGone(s.id)
		callee = n.makeDouble(s, a)
	}
	if callee == nil {
		for _, t := range again {
			n.fail(t, unknownActor(a.id))
		}
		return
	}
	lives := make([]*life.Task, len(again))
	for i, t := range again {
		if callee != a {
			t.tmpl.job.refund(len(t.raw))
			t.raw = amended(t.raw, &mobulav1.Submit{ActorId: callee.id[:]})
			t.tmpl.job.charge(len(t.raw))
		}
		n.dir.Retain(callee.handle) // a call holds the actor until it is done
		lives[i] = &t.Task
	}
	n.life.CallAgain(&callee.Actor, lives, n.now)
	n.carry()
}

// lostWith is the outcome of an object that was lost with a node. Of one that another node owned nobody here knows how it was made: only what gave a ref to it.
func lostWith(o *ownership.Object, l *link, cause *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	e := &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST, Message: fmt.Sprintf("object %v is lost with its node: %s", o.ID, cause.GetMessage()),
		Node: l.node.String(), Cause: cause, Hint: "submit the task again that made it, or put the value again",
	}
	if t, ok := o.Maker.(*task); ok && t.actor() != nil && t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		e.Hint = t.actor().whyNotAgain(t)
	}
	if f, ok := o.Maker.(*foreign); ok {
		giver := "the task"
		if f.giver != "" {
			giver = f.giver
		}
		e.Message = fmt.Sprintf("object %v is lost: a task at another node had put it, or had it made, and it ended with that node: %s", o.ID, cause.GetMessage())
		e.Hint = "run " + giver + " again, which gave the ref; a value that is to outlive its node it should return itself"
	}
	return e
}

// Why a result is not made again though its task has retries. The Python client chooses the class of the error by these words.
const noAttempts, noLineage = "its task has no retries left", "its job had no room for its lineage"

// explainLoss adds to the error of a result that is lost for good where it was asked for, and which limit keeps it from being made again.
func explainLoss(o *ownership.Object, e *mobulav1.ErrorValue) {
	t := taskOfObject(o)
	if t == nil {
		return
	}
	e.CallSite = t.from.callSite(t.first.CallSite)
	switch kept := t.extras().lineage; {
	case kept != nil && kept.left == 0, t.Repeats() == 0 && t.Attempt() > 1:
		e.Message += "; " + noAttempts
	case kept == nil && t.Repeats() != 0 && t.Done() && t.Stopped() == nil:
		e.Message += "; " + noLineage
	}
}

// whyNotAgain says why a lost result of a call is not made again.
func (a *actor) whyNotAgain(t *task) string {
	switch {
	case t.Repeats() == 0:
		return fmt.Sprintf("%s runs at most once; with max_task_retries it is called again when its result is lost", t.tmpl.name)
	case a.State() == life.Dead && a.Unreachable():
		return fmt.Sprintf("%s could be called again if its actor lived: keep a handle of that for as long as its results are needed", t.tmpl.name)
	case a.State() == life.Dead:
		return fmt.Sprintf("%s could be called again if its actor lived: max_restarts lets it be made again elsewhere", t.tmpl.name)
	default:
		return "make the call again"
	}
}

// lose takes the outcome of an object back whose bytes are lost, and reports whether it is to be made again: else it has an error, or waits for its stream.
func (n *Node) lose(o *ownership.Object, e *mobulav1.ErrorValue) (again bool) {
	if again = n.recoverable(o); !again && o.Value() == nil {
		n.dir.Retain(o) // nobody here makes it
	} else if o.Value() != nil {
		v := o.Value()
		n.dir.Lose(o)
		n.chargeItem(o, v, false)
	}
	if awaited := n.awaitItem(o, e, again); !again && !awaited {
		explainLoss(o, e)
		n.resolve(o, failedValue(errorvalue.Encode(e)))
		n.cameHome(o)
	}
	return again
}
