package forward

import (
	"cmp"
	"maps"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/pure/speculation"
)

const (
	// reviewEvery is the interval at which the running tasks of a job are reviewed.
	reviewEvery = 20 * time.Millisecond
	// reviewPerTask lengthens that interval for a job with many running tasks, so that reviews hold the node's lock for
	// a small share of the time.
	reviewPerTask = 50 * time.Microsecond
	// reviewIdle is the interval while none of the running tasks may have an extra attempt.
	reviewIdle = 100 * time.Millisecond
)

// Speculator starts extra attempts of the tasks that this node owns. It reviews the running tasks of a job, has package
// speculation decide about each one, and finds an idle CPU on another node. Arbiter chooses between the two attempts.
//
// Invariants:
//   - A job is reviewed only after it has submitted a task with the option, and only while it has unfinished tasks.
//   - An extra attempt starts only on resources that no waiting task of the job or of their node could use.
type Speculator struct {
	*kernel.Shared
	running   *kernel.RunningTasks
	tasks     *execution.TaskTable
	peers     *peers.Links
	spillback *Spillback
	rooms     *roomFinder
	decliner  *decliner
	arbiter   *Arbiter

	watched map[*kernel.Job]bool // the jobs that have a timer
}

// OnScheduled is told of each task that is about to be queued or forwarded. It declines the extra attempt of a peer
// that would have to wait, and reports whether it did.
func (sp *Speculator) OnScheduled(t *kernel.Task) (declined bool) {
	if t.MustCommit() && t.Speculation().OnlyIfIdle && !hasIdleLane(t.Template, sp.Shared) {
		t.MarkReturned()
		sp.decliner.decline(t, "it is an extra attempt, and no CPU is idle")
		return true
	}
	if t.Template.SpeculativeAttempts == 0 || t.ForwardedHere() || sp.Config.Network == nil {
		return false
	}
	if j := t.Template.Job; !sp.watched[j] {
		sp.watched[j] = true
		sp.reviewAfter(j, reviewEvery)
	}
	return false
}

// reviewAfter reviews a job after a pause, and repeats that while the job has tasks.
func (sp *Speculator) reviewAfter(j *kernel.Job, pause time.Duration) {
	time.AfterFunc(pause, func() {
		sp.Loop.Locked(func() {
			if sp.Loop.Closing() || j.Ended() || j.Budget.Tasks == 0 {
				delete(sp.watched, j)
				return
			}
			sp.reviewAfter(j, sp.review(j))
		})
	})
}

// review decides about each running task of a job, the oldest first. It returns the pause before the next review.
func (sp *Speculator) review(j *kernel.Job) time.Duration {
	tasks, visited := sp.runningTasks(j)
	var due []dueTask
	for _, t := range tasks {
		switch state := sp.describe(t); speculation.Decide(&state) {
		case speculation.StartForSilence, speculation.StartForSlowness:
			due = append(due, dueTask{task: t, silent: state.First.Silent, age: state.First.Age})
		case speculation.DropFirst:
			sp.arbiter.Keep(t.OtherAttempt())
		case speculation.DropExtra:
			sp.arbiter.Keep(t)
		case speculation.Continue:
		}
	}
	slices.SortStableFunc(due, compareDue)
	sp.startAll(due)
	if len(tasks) == 0 {
		return max(reviewIdle, reviewPerTask*time.Duration(visited))
	}
	return max(reviewEvery, reviewPerTask*time.Duration(visited))
}

// dueTask is a task that should get an extra attempt.
type dueTask struct {
	task   *kernel.Task
	silent bool
	age    int64
}

// compareDue puts the tasks of silent nodes first, and then the older ones.
func compareDue(a, b dueTask) int {
	switch {
	case a.silent == b.silent:
		return cmp.Compare(b.age, a.age)
	case a.silent:
		return -1
	default:
		return 1
	}
}

// runningTasks returns the records that have the results of a job's running tasks with the option, in a deterministic
// order. It also probes the peers that run such tasks, and returns how many tasks it has looked at.
func (sp *Speculator) runningTasks(j *kernel.Job) (tasks []*kernel.Task, visited int) {
	add := func(t *kernel.Task) bool {
		if visited++; t == nil || t.Template.Job != j || t.Done() || !mayRunTwice(t) {
			return false
		}
		// The first attempt stands for both, unless it is not running.
		if first := t.WithResults(); !first.Resultless() &&
			(first == t || first.Run == 0 && first.ForwardedTo() == nil) {
			tasks = append(tasks, first)
		}
		return true
	}
	for _, slot := range sp.running.Slots() {
		add(slot.Task)
	}
	for _, l := range j.Links {
		fw, needed := forwardingOf(l), false
		for _, sequence := range slices.Sorted(maps.Keys(fw.forwarded)) {
			needed = add(fw.forwarded[sequence].task) || needed
		}
		for _, t := range fw.backlog {
			needed = add(t) || needed
		}
		if needed {
			sp.probe(l)
		}
	}
	return tasks, visited
}

// probe asks a peer a question if it has been quiet for a while.
func (sp *Speculator) probe(l *kernel.Link) {
	fw := forwardingOf(l)
	if l.Session == nil || !fw.liveness.StartProbe(fw.heardAt, sp.Loop.Now()) {
		return
	}
	sp.Loop.GoBackground(func() {
		sp.peers.AwaitAnswer(l)
		sp.Loop.Locked(func() { fw.liveness.ProbeEnded(sp.Loop.Now()) })
	})
}

// isSilent reports whether the peer of a link has left a probe unanswered. nil stands for this node.
func isSilent(l *kernel.Link, now int64) bool {
	return l != nil && forwardingOf(l).liveness.Silent(forwardingOf(l).heardAt, now)
}

// describe returns the state of the task whose results a record has.
func (sp *Speculator) describe(t *kernel.Task) speculation.Task {
	state := speculation.Task{Kind: kindOf(t.Template), First: sp.attemptOf(t)}
	if t.Stopped() == nil && t.Mark() == nil && !t.Done() {
		state.Left = t.Template.SpeculativeAttempts - t.Speculation().Started
	}
	if other := t.OtherAttempt(); other != nil {
		state.Extra, state.HasExtra = sp.attemptOf(other), true
	}
	return state
}

// attemptOf describes the attempt of one record.
func (sp *Speculator) attemptOf(t *kernel.Task) (a speculation.Attempt) {
	now := sp.Loop.Now()
	switch l := t.ForwardedTo(); {
	case l != nil:
		a.Silent = isSilent(l, now)
		if e := forwardingOf(l).forwarded[t.Run]; e != nil {
			a.Age, a.Committed = now-e.sent, e.committed
		}
	case t.Run != 0:
		if t.Sched.State() != scheduler.Blocked { // Otherwise it waits for other tasks, as a second attempt would.
			a.Age = now - sp.running.Slot(t.Run).Sent
		}
	case t.Sched.State() == scheduler.Queued: // It may lack only a worker that is being started.
		a.Waits = len(t.Sched.Class.Surplus(1)) > 0
	default:
		a.Waits = t.Sched.State() != scheduler.Dispatched
	}
	return a
}

// startAll starts extra attempts for as long as there are idle CPUs and the budgets allow it. None starts on a node
// that is itself late with a task. A job may have two links to one node, so this compares nodes.
func (sp *Speculator) startAll(due []dueTask) {
	late, silent := make(map[id.Node]bool), make(map[id.Node]bool)
	for _, d := range due {
		node := sp.nodeOf(d.task.ForwardedTo())
		late[node], silent[node] = true, silent[node] || d.silent
	}
	full := make(map[*kernel.Template]bool)
	for _, d := range due {
		t, reason := d.task, mobulav1.SpeculationReason_SPECULATION_REASON_SLOW_ATTEMPT
		if state := sp.describe(t); full[t.Template] || state.HasExtra || !argumentsAreReady(t) ||
			speculation.Decide(&state) == speculation.Continue {
			continue
		}
		avoid := func(l *kernel.Link) bool { return late[sp.nodeOf(l)] }
		if d.silent { // A slow node is better than a silent one.
			reason = mobulav1.SpeculationReason_SPECULATION_REASON_SILENT_NODE
			avoid = func(l *kernel.Link) bool { return silent[sp.nodeOf(l)] || isSilent(l, sp.Loop.Now()) }
		}
		if !sp.start(t, reason, avoid) {
			full[t.Template] = true
			sp.spillback.selectNodes(t.Template, len(due))
		}
	}
}

// nodeOf returns the peer of a link, or this node for nil.
func (sp *Speculator) nodeOf(l *kernel.Link) id.Node {
	if l == nil {
		return sp.ID
	}
	return l.Node
}

// start starts an extra attempt on an idle node, and reports whether there was one. avoid gets nil for this node.
func (sp *Speculator) start(t *kernel.Task, reason mobulav1.SpeculationReason, avoid func(*kernel.Link) bool) bool {
	tmpl, now := t.Template, sp.Loop.Now()
	if tmpl.Refused != nil || tmpl.Routing.Undecided || sp.Sched.Backlog(tmpl.Class, now) > 0 {
		return false
	}
	var l *kernel.Link
	if avoid(nil) || !hasIdleLane(tmpl, sp.Shared) {
		if l = sp.rooms.idlePeer(
			tmpl,
			func(l *kernel.Link) bool { return !avoid(l) && sp.isSpare(l, tmpl) },
		); l == nil {
			return false
		}
	}
	extra := sp.tasks.NewExtraAttempt(t, reason)
	kindOf(tmpl).Started()
	if l == nil {
		sp.Lifecycle.Schedule(&extra.Task, now)
	} else {
		sp.Lifecycle.ForwardedDirectly(&extra.Task, &l.Executor, now)
		forwardingOf(l).useCapacity(tmpl)
		sp.spillback.Forward(l, extra)
	}
	sp.Loop.ApplyLifecycleEffects()
	return true
}

// isSpare reports whether a peer can get a task at once, and whether the room that it has reported for a template is of
// no use to the job's waiting tasks. Those keep asking, so they would have taken it with their later report.
func (sp *Speculator) isSpare(l *kernel.Link, t *kernel.Template) bool {
	fw := forwardingOf(l)
	if l.Session == nil || len(fw.backlog) > 0 || fw.silence.holdsBacklog || !peers.MaySubmit(l) {
		return false
	}
	own := fw.capacity[t]
	for other, p := range fw.capacity {
		if own != nil && other != t && !p.declined && p.reportedAt <= own.reportedAt && other.Class != nil &&
			sp.Sched.Backlog(other.Class, sp.Loop.Now()) > 0 {
			return false
		}
	}
	return true
}

// hasIdleLane reports whether this node has resources for a task of a template that no queued task will get.
func hasIdleLane(t *kernel.Template, sh *kernel.Shared) bool {
	_, openable := sh.Sched.Concurrency(t.Class, sh.Loop.Now())
	return openable > t.Class.Queued()
}

// argumentsAreReady reports whether all arguments of a task still have their values.
func argumentsAreReady(t *kernel.Task) bool {
	for _, o := range t.Refs[:t.Args] {
		if v := o.Value(); v == nil || v.Failed {
			return false
		}
	}
	return true
}
