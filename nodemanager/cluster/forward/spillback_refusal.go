package forward

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// A node refuses a template if it has the resources for its tasks but cannot run them, for example because it lacks the
// interpreter. The tasks then go to other nodes. When every node that could run them has refused, the queued tasks fail
// with an error that lists the nodes and their reasons. The refusals are then forgotten, so that later tasks try those
// nodes again.
//
// A refusal also expires, because its cause may pass, and the nodes that have not refused may never have room.

// refusalExpiry is the timer that forgets the refusals of a template.
type refusalExpiry struct {
	timer   *time.Timer // nil if there is no refusal
	expired int         // how often the refusals have expired since the template's tasks last failed
}

// nodeRefusal is the reason why one node cannot run the tasks of a template.
type nodeRefusal struct {
	node id.Node
	why  *mobulav1.ErrorValue
}

// refusalsShown is how many nodes an error lists.
const refusalsShown = 4

// refuses reports whether a peer that has declined a task with this error lacks something that every task of the
// template needs.
func refuses(e *mobulav1.ErrorValue) bool {
	k := e.GetKind()
	return k == mobulav1.ErrorKind_ERROR_KIND_WORKER_START || k == mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV ||
		k == mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT
}

// OnStartFailed deals with an unfinished task for which no worker could be started, and reports whether another node
// may run it.
func (sb *Spillback) OnStartFailed(w *kernel.Task, e *mobulav1.ErrorValue) (handled bool) {
	t := w.Template
	switch {
	case w.ForwardedHere():
		sb.decliner.declineWith(w, e)
		return true
	case sb.Config.Network == nil || t.Routing.LocalOnly || t.Group != nil || t.Refused != nil ||
		e.GetKind() != mobulav1.ErrorKind_ERROR_KIND_WORKER_START:
		return false
	case t.Routing.StartError == nil:
		t.Routing.StartError, searchOf(t).selection.next = e, 0
		sb.reclassify(t)
		sb.expireRefusalsLater(t)
	}
	if t.Refused != nil {
		return false
	}
	sb.tasks.Schedule(w)
	return true
}

// onRefused records that the peer of a link cannot run the tasks of a template.
func (sb *Spillback) onRefused(l *kernel.Link, t *kernel.Template, e *mobulav1.ErrorValue) {
	p := forwardingOf(l).capacity[t]
	if !p.declined {
		sb.Log.Warn("a node cannot run a function, and gets none of its tasks for a while", "node", l.Node, "function",
			t.Name, "reason", e.GetMessage())
	}
	p.declined, p.refusal = true, e
	selection := &searchOf(t).selection
	selection.next, selection.misses = 0, 0
	sb.expireRefusalsLater(t)
}

// expireRefusalsLater starts the timer that lets the tasks of a template try every node again, unless it is running.
func (sb *Spillback) expireRefusalsLater(t *kernel.Template) {
	x := &searchOf(t).refusals
	if x.timer != nil {
		return
	}
	var timer *time.Timer
	timer = x.start(sb.Limits.Refusal, func() {
		sb.Loop.Locked(func() {
			if x.timer != timer || t.Job.Ended() || sb.Loop.Closing() {
				return
			}
			x.expired++
			sb.forgetRefusals(t)
			sb.forwardNext(t)
		})
	})
}

// start starts the timer, and returns it. The delay begins at first, and grows each time the refusals expire.
func (x *refusalExpiry) start(first time.Duration, expire func()) *time.Timer {
	x.timer = time.AfterFunc(backoff.Delay(first, kernel.RefusalLifetimeMax, x.expired+1), expire)
	return x.timer
}

// stop stops the timer.
func (x *refusalExpiry) stop() {
	if x.timer != nil {
		x.timer.Stop()
		x.timer = nil
	}
}

// refusalOf returns why a peer has refused a template or its whole job, or nil if it has not.
func refusalOf(t *kernel.Template, node id.Node) *mobulav1.ErrorValue {
	for _, l := range t.Job.LinksTo(node) {
		if p := forwardingOf(l).capacity[t]; p != nil {
			return p.refusal
		}
	}
	return peers.RefusalsOf(t.Job)[node]
}

// refusingPeers returns how many peers have refused a template or its whole job.
func refusingPeers(t *kernel.Template) int {
	n := len(peers.RefusalsOf(t.Job))
	for _, l := range t.Job.Links {
		if p := forwardingOf(l).capacity[t]; p != nil && p.refusal != nil {
			n++
		}
	}
	return n
}

// failIfRefused fails the queued tasks of a template if this node cannot run them, and all candidates have refused
// them. candidates are the peers that have what the tasks ask for. It reports whether the tasks have left their queue.
func (sb *Spillback) failIfRefused(t *kernel.Template, candidates []id.Node) bool {
	c := t.Class
	if !c.Infeasible() || c.Queued() == 0 || t.Routing.Undecided {
		return false
	}
	var refusals []nodeRefusal
	if e := t.Routing.StartError; e != nil {
		refusals = append(refusals, nodeRefusal{sb.ID, e})
	}
	for _, node := range candidates {
		e := refusalOf(t, node)
		if e == nil {
			return false
		}
		refusals = append(refusals, nodeRefusal{node, e})
	}
	if len(refusals) == 0 {
		return false
	}
	if len(t.Routing.Targets) > 0 && t.Options.GetSchedulingStrategy().GetNodeAffinity().GetSoft() {
		sb.runAnywhere(t)
		sb.expireRefusalsLater(t)
		return true
	}
	e, queued := refusedEverywhere(t, refusals), sb.Sched.TakeBacklog(c, c.Queued(), sb.Loop.Now())
	sb.forgetRefusals(t)
	searchOf(t).refusals.expired = 0
	for _, s := range queued {
		if w := kernel.TaskOf(s); !w.Done() && s.State() == scheduler.Idle {
			sb.tasks.Fail(w, e)
		}
	}
	return true
}

// forgetRefusals lets the later tasks of a template try every node again.
func (sb *Spillback) forgetRefusals(t *kernel.Template) {
	search := searchOf(t)
	search.refusals.stop()
	peers.ForgetRefusals(t.Job)
	for _, l := range t.Job.Links {
		if p := forwardingOf(l).capacity[t]; p != nil && p.declined {
			p.declined, p.refusal = false, nil
			p.expire()
		}
	}
	search.selection.misses = 0
	if t.Routing.StartError != nil {
		t.Routing.StartError = nil
		sb.reclassify(t)
	}
	if t.Routing.Anywhere {
		sb.probePreferred(t)
	}
}

// refusedEverywhere returns the error of a task that these nodes have refused. It has the kind and the details of the
// first refusal.
func refusedEverywhere(t *kernel.Template, refusals []nodeRefusal) *mobulav1.ErrorValue {
	e := proto.CloneOf(refusals[0].why)
	// The reason is the task's placement group, not the node that reports it.
	if e.GetKind() == mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE {
		return e
	}
	var reasons []string
	for _, r := range refusals[:min(len(refusals), refusalsShown)] {
		reasons = append(reasons, fmt.Sprintf("on node %v: %s", r.node, r.why.GetMessage()))
	}
	if more := len(refusals) - len(reasons); more > 0 {
		reasons = slices.Concat(reasons, []string{fmt.Sprintf("%d more nodes cannot run it either", more)})
	}
	e.Message, e.Node = fmt.Sprintf("no node can run %s: %s", t.Name, strings.Join(reasons, "; ")),
		refusals[0].node.String()
	return e
}
