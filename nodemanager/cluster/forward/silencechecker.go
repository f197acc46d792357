package forward

import (
	"slices"

	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// silenceChecker keeps SPREAD from sending tasks to a machine that has fallen silent. Other tasks go to a peer only
// after a recent capacity report. A spread task cannot wait for one on this node, because it would start here. So it
// waits in the link's backlog while the peer is asked a question, and comes back if there is no answer.
//
// Invariant: a link has at most one check, and the backlog is held only during a check of a peer that is not yet known
// to be silent.
type silenceChecker struct {
	*kernel.Shared
	peers *peers.Links

	sendBacklog func(l *kernel.Link)
}

// silence is what the checks have found out about the peer of a link.
type silence struct {
	checking     bool
	holdsBacklog bool
	failedAt     int64 // when the latest check failed; the peer is silent if nothing has arrived since
}

// mayUse reports whether a spread task may be assigned to the peer of a link. It starts a check if nothing has arrived
// from that peer for a while.
func (sc *silenceChecker) mayUse(l *kernel.Link) bool {
	fw := forwardingOf(l)
	silent := fw.silence.failedAt > fw.heardAt
	if !fw.silence.checking && sc.Loop.Now()-fw.heardAt > int64(silenceMax) {
		fw.silence.checking = sc.Loop.GoBackground(func() {
			answers := sc.peers.Answers(l, silenceMax)
			sc.Loop.Locked(func() { sc.finish(l, answers) })
		})
		fw.silence.holdsBacklog = fw.silence.checking && !silent
	}
	return !silent
}

// finish ends a check. If the link has closed, its tasks have already been taken back.
func (sc *silenceChecker) finish(l *kernel.Link, answers bool) {
	fw := forwardingOf(l)
	if fw.silence.checking, fw.silence.holdsBacklog = false, false; l.Session == nil || sc.Loop.Closing() {
		return
	}
	if answers {
		fw.onHeard(sc.Loop.Now())
	} else {
		fw.silence.failedAt = sc.Loop.Now()
		sc.takeBack(l)
	}
	sc.sendBacklog(l)
	sc.Loop.ApplyLifecycleEffects()
}

// takeBack queues the spread tasks in a link's backlog on this node again. The newest goes first, because each one is
// put at the front of its queue.
func (sc *silenceChecker) takeBack(l *kernel.Link) {
	fw := forwardingOf(l)
	for _, t := range slices.Backward(fw.takeBacklog(func(t *kernel.Task) bool { return t.Template.Routing.Spread })) {
		if !t.Done() && t.Executor() == &l.Executor {
			fw.freeCapacity(t.Template)
			sc.Lifecycle.Declined(&t.Task, sc.Loop.Now())
		}
	}
}
