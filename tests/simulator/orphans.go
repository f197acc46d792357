package simulator

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// This file says which work is an orphan, when an orphan may be stopped, and when it must be. It covers the deaths of
// processes and of nodes.

// hasLostCreator reports whether the actor or the running task that has created some work was killed or has crashed. A
// placement group also loses an actor that has ended in another way, unless that actor has left it to the job.
func (h *history) hasLostCreator(x *work) bool {
	r := x.parent
	if r.work == nil || x.op.Detached || x.op.Kind == scenario.Put {
		return false
	}
	p := r.process
	if p.node.isLost() && x.op.Kind == scenario.Actor {
		return true
	}
	died := p.end == crashed || p.killed || p.end == byNode
	if in := r.incarnation; in != nil {
		a := in.actor
		lostGroup := a.group != nil && a.group.stopped != 0 && a.group.stopped <= in.ended+commitTime
		killed := a.kills > 0 || a.abandoned != "" || lostGroup
		return died && (in.ended == 0 || in.ended == p.exited) ||
			in.ended != 0 && (killed || x.op.Kind == scenario.Group && !h.leavesGroupsToJob(in, p.node))
	}
	return (died || h.hasRival(r.work)) && r.finished == 0 || r.work.abandoned != ""
}

// leavesGroupsToJob reports whether an incarnation on a node has exited in an orderly way, and whether the node has had
// time to record that before it went down.
func (h *history) leavesGroupsToJob(in *incarnation, n *node) bool {
	a := in.actor
	if in.killed || a.failed || a.op.Detached || h.hasLostCreator(a) ||
		a.group != nil && h.reasonToStop(a.group) != "" {
		return false
	}
	down := cmp.Or(n.lost, n.declaredDead, n.exited)
	return down == 0 || !n.draining && down > in.ended+commitTime && !h.disturbed(n, in.ended-commitTime, down)
}

// isUnfinished reports whether a task or a call has still to return, or an actor may still run.
func (x *work) isUnfinished() bool {
	if x.op.Kind == scenario.Actor {
		return x.liveIncarnation() != nil || len(x.runs) == 0 && x.stopped == 0
	}
	return x.op.HasBody() &&
		(slices.ContainsFunc(x.runs, (*run).isRunning) || len(x.runs) == 0 && x.stopped == 0 && !x.failed)
}

// keepsItself reports whether a running actor has its own handle in its state.
func (x *work) keepsItself() bool {
	in := x.liveIncarnation()
	return in != nil && slices.Contains(in.state.held(), x)
}

// subject returns the actor or the task whose script a run is. It returns nil for a driver.
func (r *run) subject() *work {
	if r.incarnation != nil {
		return r.incarnation.actor
	}
	return r.work
}

// creatorEnded returns when the incarnation or the process of a run has ended, or zero.
func (r *run) creatorEnded() time.Duration {
	if r.incarnation != nil {
		return r.incarnation.ended
	}
	return r.process.exited
}

// reachable returns the work that the drivers may lead to, and the unfinished work that passes a test.
func (h *history) reachable(isRoot func(*work) bool) map[*work]bool {
	return h.reachableWithout(isRoot, func(*work) bool { return false })
}

// surelyReachable is reachable without the work that a node may have dropped, unseen by any process.
func (h *history) surelyReachable(isRoot func(*work) bool) map[*work]bool {
	return h.reachableWithout(isRoot, func(x *work) bool { return mayBeDropped(x) || mayLackName(h, x) })
}

// mayLackName reports whether an actor may have failed because its name was taken, after its creator had ended.
func mayLackName(h *history, x *work) bool {
	if x.op.Kind != scenario.Actor || x.op.Name == "" || x.op.GetIfExists || len(x.runs) > 0 {
		return false
	}
	return x.parent.creatorEnded() != 0 &&
		slices.ContainsFunc(h.named(x.op.Name), func(other *work) bool { return other != x && other.isUnfinished() })
}

// mayBeDropped reports whether the death of its actor may have failed a call whose caller has died too, or may have
// replaced the result of a call that the actor had finished while it was being killed.
func mayBeDropped(x *work) bool {
	if x.op.Kind != scenario.Call || x.delivered {
		return false
	}
	if len(x.runs) > 0 {
		return x.runs[len(x.runs)-1].incarnation.ended != 0 && x.actor.kills > 0
	}
	if x.parent.process.exited == 0 {
		return false
	}
	retries := x.op.Retries
	if a := x.actor.op; a.Retries == 0 && !a.Durable { // A retry needs a restart.
		retries = 0
	}
	return count(x.actor.incarnations, func(in *incarnation) bool { return in.ended >= x.at }) > retries
}

// reachableWithout is reachable, if the work that passes the test isDropped holds nothing.
func (h *history) reachableWithout(isRoot, isDropped func(*work) bool) map[*work]bool {
	keeps := make(map[*work][]*work) // The key nil stands for the drivers.
	for _, p := range filter(h.processes, func(p *process) bool { return p.exited == 0 }) {
		for _, r := range p.runs {
			if r.isRunning() {
				keeps[r.subject()] = append(keeps[r.subject()], r.vars.held()...)
			}
			if in := r.incarnation; in != nil && in.ended == 0 {
				keeps[in.actor] = append(keeps[in.actor], in.state.held()...)
			}
		}
	}
	for _, x := range h.works {
		if isDropped(x) {
			continue
		}
		if !x.failed || x.op.Items > 0 { // An error has replaced what a killed process has returned.
			keeps[x] = append(keeps[x], x.contains...)
		}
		if x.op.GetIfExists {
			keeps[x] = append(keeps[x], h.candidates(x)...)
		}
		if !x.isUnfinished() {
			continue
		}
		mayBeAlias := x.op.GetIfExists && len(x.runs) == 0 // An alias drops its arguments.
		if x.op.Kind != scenario.Actor || !mayBeAlias && (x.op.Retries > 0 || len(x.runs) == 0) {
			keeps[x] = slices.Concat(keeps[x], x.args, x.passed)
		}
		var keeper *work
		if x.op.Kind == scenario.Call { // A call keeps its actor, and the actor keeps the call.
			keeps[x], keeps[x.actor] = append(keeps[x], x.actor), append(keeps[x.actor], x)
			if in := x.parent.incarnation; in != nil && in.ended == 0 && !isRoot(in.actor) {
				keeper = in.actor
			}
		}
		if isRoot(x) {
			keeps[keeper] = append(keeps[keeper], x)
		}
	}
	reached := make(map[*work]bool)
	for next := keeps[nil]; len(next) > 0; next = next[1:] {
		if x := next[0]; !reached[x] {
			reached[x], next = true, append(next, keeps[x]...)
		}
	}
	return reached
}

// held returns the work on which some variables have a hold, in no particular order.
func (vars variables) held() (works []*work) {
	for _, r := range vars {
		if r.held {
			works = append(works, r.work)
		}
	}
	return works
}

// abandonOrphans notes the orphans that a node may stop now. The permission lasts, because the stop takes time.
func (h *history) abandonOrphans() {
	var reached map[*work]bool
	for _, x := range h.works {
		if x.abandoned != "" || x.op.Kind == scenario.Call {
			continue
		}
		if !h.hasLostCreator(x) {
			// The host of a named actor may have become its owner. The actor is then an orphan after the loss of that
			// host. If a drain has restarted the actor that has created it, the new incarnation needs the name.
			if x.op.Name != "" && !x.op.Detached && x.parent.work != nil &&
				(slices.ContainsFunc(h.hosts(x), (*node).isLost) || x.parent.incarnation != nil && x.owner().isDown()) {
				h.abandonIfNameIsWanted(x)
			}
			continue
		}
		if reached == nil {
			reached = h.surelyReachable(func(x *work) bool { return !h.hasLostCreator(x) })
		}
		switch {
		case x.op.Kind == scenario.Group:
			inUse := func(member *work) bool {
				return member.group == x && len(member.runs) > 0 && member.isUnfinished()
			}
			x.abandoned = when(!slices.ContainsFunc(h.works, inUse), "it is an orphaned group without work")
		case !reached[x]:
			x.abandoned = "it is an orphan that nobody can reach"
		case x.op.Name != "":
			h.abandonIfNameIsWanted(x)
		}
	}
}

func (h *history) abandonIfNameIsWanted(x *work) {
	wantsName := func(other *work) bool {
		return other != x && other.job == x.job && !other.op.GetIfExists && len(other.runs) == 0 && !other.failed
	}
	x.abandoned = when(slices.ContainsFunc(h.named(x.op.Name), wantsName),
		"it is an orphan whose name another actor takes")
}

// mustStopOrphan reports whether the nodes can tell that some work is an orphan, and what it holds.
func (h *history) mustStopOrphan(x *work) bool {
	r := x.parent
	if !h.hasLostCreator(x) {
		return false
	}
	if n := r.process.node; n.isDown() {
		return x.op.Kind == scenario.Actor && n.isLost() && !n.draining
	}
	if x.released != 0 && x.released < r.creatorEnded() {
		return false // The creator's node had left the actor to its host, and had forgotten it.
	}
	if in := r.incarnation; in != nil {
		return in.ended != 0 && (r.process.end == crashed && in.ended == r.process.exited || in.killed ||
			in.actor.stopped != 0 && in.actor.stopped <= in.ended)
	}
	// A retry may join the task.
	return r.process.exited != 0 && r.finished == 0 && !r.cancelled && !r.work.isUnfinished()
}

// orphans finds the orphans that run although nobody can reach them. A cut that lasts may hide an orphan's holders.
func (w *world) orphans(fail failure) {
	h := w.history
	if isCut(h) {
		return
	}
	reached := h.reachable(func(x *work) bool { return !h.mustStopOrphan(x) })
	// The lineage of a large result keeps what its task would need to run again, and so does an actor that it names.
	// Work comes after what it names.
	for _, x := range slices.Backward(h.works) {
		mayRunAgain := x.op.HasBody() && x.op.Stored || x.op.Kind == scenario.Actor && x.isUnfinished()
		if reached[x] && mayRunAgain && x.op.Retries > 0 {
			for _, named := range slices.Concat(x.args, x.passed) {
				reached[named] = true
			}
		}
		if reached[x] && x.op.Kind == scenario.Put {
			for _, inside := range x.contains {
				reached[inside] = true
			}
		}
	}
	// A node cannot tell which work in a process holds a ref, unless an actor has the process to itself.
	for _, x := range h.works {
		if !x.isUnfinished() || x.op.Kind == scenario.Call ||
			x.op.Kind == scenario.Actor && x.op.Isolated || reached[x] {
			continue
		}
		for held := range h.reachable(func(root *work) bool { return root == x }) {
			reached[held] = reached[held] || held != x || h.isHeld(x) || x.keepsItself()
			reached[x] = reached[x] || slices.Contains(held.contains, x)
		}
	}
	for _, x := range h.works {
		if !reached[x] {
			maps.Copy(reached, keptThroughRemoteValue(h, x))
		}
	}
	for _, x := range h.works {
		if len(x.runs) > 0 && x.op.Kind != scenario.Call && x.isUnfinished() && h.mustStopOrphan(x) && !reached[x] {
			fail(orphanRuns, x, "%v still runs", x.runs[len(x.runs)-1])
		}
	}
}

// keptThroughRemoteValue returns what a running actor leads to, if that includes a value of another node that contains
// the actor's handle. The search for orphans does not find that value, so it cannot explain the hold.
func keptThroughRemoteValue(h *history, x *work) map[*work]bool {
	in := x.liveIncarnation()
	if in == nil {
		return nil
	}
	kept := h.reachable(func(root *work) bool { return root == x })
	for value := range kept {
		if value.owner() != in.process.node && slices.Contains(value.contains, x) {
			return kept
		}
	}
	return nil
}

// checkCancellation checks that a node may stop a task that runs. Only the faults between the nodes that have handled
// the task excuse that, because the attempt may then have lost its submitter.
func (h *history) checkCancellation(r *run) {
	x := r.work
	if x.op.Kind != scenario.Task || x.op.Items > 0 {
		return
	}
	if x.abandoned != "" {
		h.counts["stopped orphan"]++
		return
	}
	lostItsSubmitter := slices.ContainsFunc(h.handlers(x), (*node).isDown) ||
		slices.ContainsFunc(h.hops(x), func(hop hop) bool { return hop.link.broken })
	if h.reasonToStop(x) == "" && !lostItsSubmitter && !x.parent.cancelled && !h.hasRival(x) {
		h.report(liveWorkStops, x, "%v is stopped", r)
	}
}
