package simulator

import (
	"cmp"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// This file restates the table of guarantees in docs/reference/guarantees.md. Its functions return a reason that allows
// a loss, or "". A reason depends only on what the program and the faults have done. It never depends on the route that
// a ref or a call has taken.

// commitTime is how long a record may take to be committed in the background, while nothing disturbs the control plane.
const commitTime = time.Second

// The kinds of errors with which each sort of loss may be reported.
var (
	stoppedKinds = []mobulav1.ErrorKind{
		mobulav1.ErrorKind_ERROR_KIND_CANCELLED, mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED,
		mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED,
		mobulav1.ErrorKind_ERROR_KIND_NOT_FOUND, mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST,
		mobulav1.ErrorKind_ERROR_KIND_NODE_LOST,
	}
	lostKinds = []mobulav1.ErrorKind{
		mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST, mobulav1.ErrorKind_ERROR_KIND_NODE_LOST,
	}
	crashedKinds     = append(slices.Clone(lostKinds), mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED)
	interruptedKinds = append(slices.Clone(lostKinds), mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE)
	deadKinds        = append(slices.Clone(stoppedKinds), mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED,
		mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE)
)

// allows returns why a node may get an error of some kind for the value of some work.
func (h *history) allows(x *work, reader *node, kind mobulav1.ErrorKind) string {
	if x.op.Kind == scenario.Group {
		return when(kind == mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE && h.disturbed(reader, x.at, h.clock.Now()),
			"there is no majority")
	}
	if kind == mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED && x.op.Raises || isFinalError(h, x, kind) {
		return "the task has raised it"
	}
	callsOwnChild := kind == mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED && x.actor != nil && x.actor.parent == x.parent
	stopsWithParent := (kind == mobulav1.ErrorKind_ERROR_KIND_CANCELLED || callsOwnChild) && reader == x.owner()
	if stopsWithParent && x.parent.cancelled && h.hasLostALink() {
		return "the attempt that has submitted it was cancelled after a link had closed"
	}
	if stopsWithParent && stopsWithLoser(h, x.parent) {
		return "the attempt that has submitted it has lost, or was stopped as an orphan of one that has lost"
	}
	if in := x.parent.incarnation; kind == mobulav1.ErrorKind_ERROR_KIND_CANCELLED && in != nil && in.ended != 0 &&
		x.op.Kind == scenario.Task && len(x.runs) == 0 &&
		in.ended < x.at+time.Millisecond {
		return "its actor had died when the node got it"
	}
	if kind == mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT && x.group != nil && x.group.job.hasEnded() &&
		h.reasonToStop(x.group) != "" {
		return "its group is forgotten with its job"
	}
	if kind == mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT && x.group != nil && h.isLostUnrecorded(x.group) {
		return "its group was never recorded"
	}
	if kind == mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE && x.op.Hard && mayMissAffinity(h, x) {
		return "the only node that it accepts is gone"
	}
	if slices.Contains(stoppedKinds, kind) {
		if reason := h.reasonToStop(x); reason != "" && (x.stopped != 0 || !h.isSafe(x)) {
			return reason
		}
	}
	if slices.Contains(lostKinds, kind) {
		if reason := h.reasonToLose(x, reader); reason != "" {
			return reason
		}
	}
	if h.isSafe(x) {
		return ""
	}
	for _, arg := range x.args {
		for _, at := range h.handlers(x) {
			if h.allows(arg, at, kind) != "" {
				return "an argument has failed"
			}
		}
	}
	if x.op.Kind == scenario.Task && kind == mobulav1.ErrorKind_ERROR_KIND_NODE_LOST && h.isCutOffFromBundle(x) {
		return "the task is cut off from its bundle"
	}
	if x.op.Kind == scenario.Task && kind == mobulav1.ErrorKind_ERROR_KIND_NODE_LOST && mayCountAsSent(h, x) {
		return "the task has no retries, and its frame may have waited to be written when its link closed"
	}
	if x.op.Kind == scenario.Task {
		return when(slices.Contains(crashedKinds, kind) && h.lostAttempts(x) > x.op.Retries &&
			!hasReachableCopy(h, x),
			"the task has no retries left")
	}
	if x.op.Kind == scenario.Call {
		return h.reasonToFailCall(x, kind)
	}
	return ""
}

// mayCountAsSent reports whether a task without retries has never left its owner, one of whose links closed just after
// the task's submission. The owner may have held back the frames of that link for a commit, or may not yet have written
// them. It counts those frames as sent.
func mayCountAsSent(h *history, x *work) bool {
	return x.op.Retries == 0 && len(x.received) == 0 && len(h.hops(x)) == 0 &&
		slices.ContainsFunc(h.links, func(l *link) bool {
			end := slices.Index(l.nodes[:], x.owner())
			return end >= 0 && l.closed >= x.at && l.closed <= committedBy(h, x.owner(), x.at) &&
				(l.broken || l.nodes[1-end].isLost() && l.leavesAfterVacancy(1-end))
		})
}

// hasLostALink reports whether a session between two nodes has closed, or one of its nodes is down.
func (h *history) hasLostALink() bool {
	return slices.ContainsFunc(h.links, func(l *link) bool {
		return l.closed != 0 || slices.ContainsFunc(l.nodes[:], func(n *node) bool {
			return n.lost != 0 || n.declaredDead != 0 || n.exited != 0
		})
	})
}

func when(condition bool, reason string) string {
	if condition {
		return reason
	}
	return ""
}

// isSafe reports whether a result has long been at its owner or in a store, and these nodes have not been disturbed
// since.
func (h *history) isSafe(x *work) bool {
	if x.op.Kind == scenario.Put {
		return !x.owner().isDown() && h.partitionsOf(x.owner()) == 0
	}
	if len(x.runs) != 1 || x.runs[0].finished == 0 || x.op.Items > 0 {
		return false
	}
	r := x.runs[0]
	ended := x.job.exited != 0 && x.job.exited < r.finished+commitTime || x.group != nil && x.group.stopped != 0
	// The answer of a durable call waits for a commit, and the actor may stop meanwhile.
	ended = ended || x.actor != nil && x.actor.op.Durable && x.actor.group != nil && x.actor.group.stopped != 0
	return !ended && r.process.end != crashed &&
		!slices.ContainsFunc([]*node{r.process.node, x.owner()}, func(n *node) bool {
			return n.isDown() || h.partitionsOf(n) > 0 || h.disturbed(n, r.began, h.clock.Now())
		}) && (x.actor == nil || x.actor.kills == 0 && x.actor.stopped == 0 && r.incarnation.ended == 0)
}

// reasonToStop returns why the program or the end of a job may have stopped some work.
func (h *history) reasonToStop(x *work) string {
	switch {
	case x.stopped != 0:
		return "the program has stopped it"
	case x.abandoned != "":
		return x.abandoned
	case h.isLostUnrecorded(x):
		return "its node was lost before it could record it"
	case x.op.Kind == scenario.Call: // A call to a surviving actor is never cancelled.
		return ""
	case x.op.Hard && mayMissAffinity(h, x):
		return "the only node that it accepts is gone"
	case x.job.hasEnded() && !x.outlivesDriver:
		return "its driver has exited"
	case x.job.hasEnded() && !x.op.Detached && !h.hasDetachedActor(x.job):
		return "its job has closed"
	case x.group != nil && h.reasonToStop(x.group) != "":
		return "its group is removed"
	default:
		return ""
	}
}

// hasEnded reports whether a job's driver has exited, or its node was declared dead. The driver of a paused node exits
// only when it wakes.
func (j *job) hasEnded() bool {
	return j.exited != 0 || j.driver != nil && j.driver.node.declaredDead != 0
}

// hasDetachedActor reports whether a job has a detached actor that must still be alive.
func (h *history) hasDetachedActor(j *job) bool {
	return slices.ContainsFunc(h.works, func(x *work) bool {
		return x.job == j && x.op.Kind == scenario.Actor && x.op.Detached && len(x.runs) > 0 &&
			x.stopped == 0 && !x.broken && (x.group == nil || x.group.stopped == 0) &&
			(x.liveIncarnation() != nil || x.group == nil && len(x.args) == 0 && h.deaths(x) <= x.op.Retries &&
				!hasLostCheckpoint(h, x) && (!x.op.Hard || !mayMissAffinity(h, x)))
	})
}

// reasonToLose returns why a value may be lost with its owner, or may be out of a reader's reach.
func (h *history) reasonToLose(x *work, reader *node) string {
	owner := x.owner()
	holders := append(h.handlers(x), reader)
	for _, a := range holders {
		if slices.ContainsFunc(holders, func(b *node) bool { return h.cutOff(a, b, x.at) }) {
			return "a node that it needs is unreachable"
		}
	}
	if x.op.Stored && slices.ContainsFunc(h.works, func(a *work) bool {
		return a.op.Detached && slices.Contains(a.passed, x) && a.owner().isLost() &&
			(x.kept[reader] > a.owner().lost || reader == owner && x.job.hasEnded()) &&
			(owner.isDown() || mayRenewLate(h))
	}) {
		return "it is a large value in the arguments of a detached actor, whose owner was lost"
	}
	isLostAfterDrain := owner.isDown() && x.op.Stored && hasLostHolder(h, x)
	if !owner.isLost() && !isLostAfterDrain || h.hasCopy(x) {
		return ""
	}
	isSmallResult := !x.op.Stored && x.op.Items == 0 && !isReplayedAsInput(h, x) &&
		slices.ContainsFunc(x.runs, func(r *run) bool {
			return r.finished != 0 && h.isCommitted(r.process.node, r.finished) && h.isCommitted(owner, r.finished)
		})
	switch {
	case !h.isCommitted(owner, firstShared(x)):
		return "its owner was lost before its record was committed"
	case x.job.exited != 0 && !h.hasDetachedActor(x.job):
		return "its owner was lost, and its job has closed"
	case owner == x.job.driver.node && !x.outlivesDriver:
		return "a driver loses its refs with its node"
	case x.op.Kind == scenario.Put && !x.op.Stored || isSmallResult:
		return ""
	case x.lacksRecord():
		return "its owner was lost, and a ref inside its arguments had no record"
	default:
		// A new owner has used a retry too, because it counts the attempt before it starts it.
		replays := count(h.hops(x), func(hop hop) bool { return hop.from != owner && hop.from.isLost() })
		if owner.isLost() {
			replays = max(replays, count(h.nodes, func(n *node) bool { return x.kept[n] != 0 && n.lost > owner.lost }))
		}
		return when(x.op.Kind != scenario.Task || x.op.Items > 0 || h.lostAttempts(x)+replays >= x.op.Retries,
			"its owner was lost, and it cannot be replayed")
	}
}

// isReplayedAsInput reports whether a new owner has run a task again because the record of another task names it. The
// first owner keeps the spec of such an input in its record, even after the input has got a small value.
func isReplayedAsInput(h *history, x *work) bool {
	return x.op.Kind == scenario.Task && len(x.runs) > 1 && x.runs[len(x.runs)-1].began > x.owner().lost &&
		slices.ContainsFunc(h.works, func(y *work) bool {
			return y.owner() == x.owner() && y.op.Retries > 0 && y.at < x.runs[0].finished &&
				slices.Contains(slices.Concat(y.args, y.passed), x)
		})
}

// mayRenewLate reports whether the node that restarts a detached actor may have failed to hold its arguments in time.
func mayRenewLate(h *history) bool {
	return len(h.partitions) > 0 || count(h.nodes, (*node).isDown) > 1
}

// firstShared returns when a node that is still up has first got the ref of some work, or else when its owner was lost.
// The owner writes the lineage record only when the ref leaves it.
func firstShared(x *work) time.Duration {
	first := x.owner().lost
	for n, at := range x.kept {
		if n != x.owner() && !n.isDown() {
			first = min(first, at)
		}
	}
	return first
}

// hasLostHolder reports whether a node other than the owner has had the ref of some work, and is lost. A drain may have
// left the only copy of a large value there.
func hasLostHolder(h *history, x *work) bool {
	return slices.ContainsFunc(h.nodes, func(n *node) bool { return n != x.owner() && x.kept[n] != 0 && n.isLost() })
}

// preventsRecord reports whether the spec of a task or an actor cannot be recorded, because it names work of the same
// owner that cannot be replayed, and that is large or had no value when the task ended.
func preventsRecord(named, task *work) bool {
	switch kind := named.op.Kind; {
	case named.owner() != task.owner() || kind == scenario.Actor:
		return false
	case kind == scenario.Put:
		return named.op.Stored
	case kind == scenario.Task && named.op.Retries > 0:
		return named.lacksRecord() && (named.op.Stored || len(task.runs) == 0 || !endsBefore(named, task))
	default:
		return len(task.runs) > 0 && (named.op.Stored || !endsBefore(named, task))
	}
}

// lacksRecord reports whether something in the arguments of a task or an actor prevents the record of its spec.
func (x *work) lacksRecord() bool {
	return slices.ContainsFunc(slices.Concat(x.args, x.passed), func(y *work) bool { return preventsRecord(y, x) })
}

// endsBefore reports whether some work has had a value before the last run of a task ended, and before the task's
// owner was lost.
func endsBefore(named, task *work) bool {
	ended, lost := task.runs[len(task.runs)-1].finished, task.owner().lost
	if ended == 0 || lost != 0 && lost < ended {
		ended = lost
	}
	return slices.ContainsFunc(named.runs, func(r *run) bool {
		return r.finished != 0 && (ended == 0 || r.finished < ended)
	})
}

// isCommitted reports whether what a node has recorded at some time must have been committed before the node was lost.
func (h *history) isCommitted(n *node, at time.Duration) bool {
	committed := committedBy(h, n, at)
	return committed <= max(h.clock.Now(), at+commitTime) && (!n.isLost() || n.lost > committed)
}

// hasCopy reports whether a live process has read a value, and still holds it.
func (h *history) hasCopy(x *work) bool {
	return slices.ContainsFunc(h.processes, func(p *process) bool {
		return h.holds(p, x) && p.objects[x.id.Object(0)].copied
	})
}

// hasReachableCopy reports whether the only run of a task has a large result, of which an undisturbed node has a copy.
func hasReachableCopy(h *history, x *work) bool {
	return x.op.Stored && x.op.Items == 0 && x.op.Retries == 0 && h.partitionsOf(x.owner()) == 0 &&
		slices.ContainsFunc(h.processes, func(p *process) bool {
			return h.holds(p, x) && p.objects[x.id.Object(0)].copied && h.partitionsOf(p.node) == 0 &&
				!h.disturbed(p.node, x.at, h.clock.Now())
		})
}

// handlers returns the owner of some work, and the nodes that were asked to run it. For a call, these are the hosts of
// its actor.
func (h *history) handlers(x *work) []*node {
	nodes := []*node{x.owner()}
	if x.actor != nil {
		for _, actor := range h.candidates(x.actor) {
			nodes = append(nodes, h.hosts(actor)...)
		}
		return nodes
	}
	return append(nodes, h.hosts(x)...)
}

// hosts returns the nodes that were asked to run a task or a constructor, and have not passed it on.
func (h *history) hosts(x *work) (nodes []*node) {
	for _, p := range x.received {
		nodes = append(nodes, p.node)
	}
	hops := h.hops(x)
	for _, hop := range hops {
		if !slices.Contains(nodes, hop.to) {
			nodes = append(nodes, hop.to)
		}
	}
	if len(nodes) == 0 {
		return []*node{x.owner()}
	}
	return nodes
}

// lostAttempts counts the faults that can have used up a retry of a task, or a restart of an actor that had not started
// yet.
func (h *history) lostAttempts(x *work) int {
	lost := count(x.received, func(p *process) bool {
		return p.end == crashed || p.node.isLost() && p.node == x.owner()
	})
	return lost + count(h.hops(x), func(hop hop) bool {
		return (hop.to.isLost() || hop.link.broken) && (x.op.Retries == 0 || !hasAnnouncedDrain(h, hop))
	})
}

// deaths counts the faults and the kills that can have used up a restart of an actor.
func (h *history) deaths(x *work) int {
	deaths := x.kills + count(x.received, func(p *process) bool { return p.end == crashed || p.node.isLost() })
	// Nobody knows whether the lost node had restarted the actor after the crash.
	deaths += count(x.received, func(p *process) bool {
		later := x.received[slices.Index(x.received, p)+1:]
		return p.end == crashed && p.node.isLost() &&
			!slices.ContainsFunc(later, func(q *process) bool { return q.node == p.node })
	})
	// A node uses a restart when it inherits the actor, even if it is lost before the constructor has been sent.
	deaths += count(x.heirs, func(n *node) bool {
		return n.isLost() && !slices.ContainsFunc(x.received, func(p *process) bool { return p.node == n }) &&
			!slices.ContainsFunc(h.hops(x), func(hop hop) bool { return hop.from == n || hop.to == n })
	})
	return deaths + count(h.hops(x), func(hop hop) bool {
		started := slices.ContainsFunc(x.received, func(p *process) bool { return p.node == hop.to })
		return hop.to.isLost() && !started || x.op.Retries == 0 && hop.link.broken && !h.hadStarted(x, hop.link.closed)
	})
}

// hadStarted reports whether the creator of an actor must have known at some time that the actor runs.
func (h *history) hadStarted(x *work, at time.Duration) bool {
	return len(x.runs) > 0 && x.runs[0].finished != 0 && x.runs[0].finished+commitTime < at &&
		!slices.ContainsFunc(h.partitions, func(p *partition) bool { return p.from < x.runs[0].finished+commitTime })
}

// reasonToDie returns why an actor may be dead although it is held.
func (h *history) reasonToDie(x *work) string {
	creator := x.owner()
	switch {
	case x.broken:
		return "another violation has stopped its actor"
	case h.reasonToStop(x) != "":
		return h.reasonToStop(x)
	case h.deaths(x) > x.op.Retries:
		return "the actor has no restarts left"
	case mayBeUnrecorded(h, x):
		return "the actor's creator was lost before the actor was recorded"
	case creator.isLost() && !x.op.Detached && firstShared(x) < creator.lost &&
		!h.isCommitted(creator, firstShared(x)) &&
		slices.ContainsFunc(h.hosts(x), (*node).isLost) && x.liveIncarnation() == nil:
		return "the actor's creator was lost before the record of its handle was committed"
	case creator.isLost() && (slices.ContainsFunc(x.args, func(arg *work) bool { return arg.op.Stored }) ||
		!x.op.Detached && x.lacksRecord()) &&
		slices.ContainsFunc(h.hosts(x), (*node).isLost) && x.liveIncarnation() == nil:
		return "the actor's large argument is lost with its creator and its host"
	case creator.isLost() && x.liveIncarnation() == nil && namesExhaustedTask(h, x):
		return "the actor's new owner is lost too, and a task in its arguments has no retries left"
	case x.op.Raises:
		return "the actor's constructor has failed"
	case mayLackEnvironment(h, x, x.at):
		return "no node can provide the actor's environment"
	case hasLostCheckpoint(h, x):
		return "both copies of the actor's large checkpoint are lost"
	case len(x.runs) == 0 && x.op.GetIfExists &&
		slices.ContainsFunc(h.named(x.op.Name), func(other *work) bool { return h.cutOff(creator, other.owner(), x.at) }):
		return "get-if-exists cannot reach the actor that has the name"
	case len(x.runs) == 0 && x.op.Name != "" && h.disturbed(creator, x.at, h.clock.Now()):
		return "there is no majority"
	case x.op.Name != "" && len(x.runs) == 0 && !x.op.GetIfExists && len(h.named(x.op.Name)) > 1:
		return "the actor's name is taken"
	}
	for _, arg := range x.args {
		for _, at := range h.handlers(x) {
			if h.allows(arg, at, mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST) != "" &&
				(x.liveIncarnation() == nil || len(x.runs) == 0) {
				return "an argument of the actor has failed"
			}
		}
	}
	return ""
}

// mayBeUnrecorded reports whether the creator of an actor may have been lost before the actor's record was committed.
func mayBeUnrecorded(h *history, x *work) bool {
	return x.owner().isLost() && (len(x.runs) == 0 || !h.isCommitted(x.owner(), x.runs[0].began))
}

// namesExhaustedTask reports whether the arguments of some work name a task of the same owner that has had more lost
// owners than it has retries, if every lost node was one.
func namesExhaustedTask(h *history, x *work) bool {
	lost := count(h.nodes, (*node).isLost)
	return lost > 1 && slices.ContainsFunc(slices.Concat(x.args, x.passed), func(y *work) bool {
		return y.op.Kind == scenario.Task && y.owner() == x.owner() && y.op.Retries < lost
	})
}

// reasonToFailCall returns why a call may fail. Only the caller's node and the actor's hosts count.
func (h *history) reasonToFailCall(x *work, kind mobulav1.ErrorKind) string {
	for _, actor := range h.candidates(x.actor) {
		// The call may have used its retries while the earlier code could not restart, even before any commit.
		if actor.life.hinderedUntil > x.at && kind == mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE {
			return hindrance(h, actor, x.at)
		}
		if actor.keepsState() {
			if reason := hindrance(h, actor, x.at); reason != "" && slices.Contains(interruptedKinds, kind) {
				return reason
			}
		} else if reason := h.reasonToDie(actor); reason != "" &&
			(slices.Contains(deadKinds, kind) || len(actor.runs) == 0) {
			return reason
		}
		if kind == mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED && isReplayedAfter(x.parent, actor) {
			return "a record does not hold the actors that its task calls"
		}
		if kind == mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE && h.isCutOffFromBundle(actor) {
			return "the actor is cut off from its bundle"
		}
		// A call may also wait on a host that is lost while it restarts the actor.
		interruptions := h.deaths(actor) + count(actor.received, func(p *process) bool {
			return p.end == crashed && p.node.isLost()
		})
		hosts := h.hosts(actor)
		if slices.ContainsFunc(h.hops(x), func(hop hop) bool { return hop.to == actor.owner() }) &&
			!slices.Contains(hosts, actor.owner()) {
			hosts = append(hosts, actor.owner()) // The owner keeps the calls until the actor has started.
			if actor.owner().isLost() {
				interruptions++
			}
		}
		// A new owner keeps the calls too.
		interruptions = max(interruptions, count(h.hops(x), func(hop hop) bool { return hop.to.isLost() }))
		for _, host := range hosts {
			if h.cutOff(x.owner(), host, x.at) && slices.Contains(interruptedKinds, kind) {
				return "the caller is cut off from the actor"
			}
			interruptions += count(h.partitions, func(p *partition) bool {
				return p.separates(x.owner(), host) && p.isReset()
			})
		}
		if hasEndedBehindPartition(h, actor, x) {
			interruptions = max(interruptions, 1)
		}
		if interruptions > 0 && interruptions+count(x.runs, (*run).hasRaised) > x.op.Retries &&
			slices.Contains(interruptedKinds, kind) {
			return "the call has no retries left"
		}
		if interruptions > 0 && x.stopped != 0 && slices.Contains(interruptedKinds, kind) {
			return "a cancelled call is not retried"
		}
		if interruptions > 0 && x.op.Stored && !h.isHeld(actor) && slices.Contains(deadKinds, kind) {
			return "the result is lost, and its actor is no longer held"
		}
	}
	return ""
}

// hasEndedBehindPartition reports whether an incarnation has ended after a call was made, while its node could not
// reach the caller. If new code then starts elsewhere, the caller hears of that long before its link times out.
func hasEndedBehindPartition(h *history, actor, call *work) bool {
	return slices.ContainsFunc(actor.incarnations, func(in *incarnation) bool {
		return in.ended > call.at && slices.ContainsFunc(h.partitions, func(p *partition) bool {
			return p.separates(call.owner(), in.process.node) && p.from <= in.ended && in.ended <= p.until
		})
	})
}

// isReplayedAfter reports whether a new owner repeats a finished task in a run, and an actor had stopped while the
// task's first owner was alive.
func isReplayedAfter(r *run, actor *work) bool {
	x := r.work
	if x == nil || x.op.Kind != scenario.Task || len(actor.incarnations) == 0 {
		return false
	}
	n, stopped := x.owner(), actor.incarnations[len(actor.incarnations)-1].ended
	down := cmp.Or(n.lost, n.declaredDead, n.exited)
	return stopped != 0 && stopped < down && down < r.began &&
		slices.ContainsFunc(x.runs, func(earlier *run) bool { return earlier.finished != 0 && earlier.finished < down })
}

func (p *partition) separates(a, b *node) bool {
	return p.between == [2]*machine{a.machine, b.machine} || p.between == [2]*machine{b.machine, a.machine}
}

func (p *partition) isReset() bool { return p.until == p.from }

// cutOff reports whether two machines have been separated for so long that their connections may have timed out. A
// cut no longer counts if it was healed a lease before the time since.
func (h *history) cutOff(a, b *node, since time.Duration) bool {
	var silence period // It joins the cuts that overlap.
	for _, p := range filter(h.partitions, func(p *partition) bool { return p.separates(a, b) }) {
		if p.from > silence.until {
			silence.from = p.from
		}
		silence.until = max(silence.until, p.until)
		if min(silence.until, h.clock.Now())-silence.from >= scenario.Lease-keepAliveIdle &&
			silence.until+scenario.Lease > since {
			return true
		}
	}
	return false
}

// partitioned reports whether a cut or a reset has ever separated two machines.
func (h *history) partitioned(a, b *node) bool {
	return slices.ContainsFunc(h.partitions, func(p *partition) bool { return p.separates(a, b) })
}

func (h *history) partitionsOf(n *node) int {
	return count(h.partitions, func(p *partition) bool { return slices.Contains(p.between[:], n.machine) })
}

// disturbed reports whether the control plane may not have answered a node at some time in a period.
func (h *history) disturbed(n *node, from, until time.Duration) bool {
	return slices.ContainsFunc(h.disturbances, func(d *disturbance) bool {
		return (d.machine == nil || d.machine == n.machine) && d.from <= until && d.until >= from
	})
}
