package service

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// A node refuses a template if it has the resources for its tasks but cannot run them, for example because it lacks the
// interpreter. The tasks then go to other nodes. When every node that could run them has refused, the queued tasks fail
// with an error that lists the nodes and their reasons. The refusals are then forgotten, so that later tasks try those
// nodes again.
//
// A refusal also expires, because its cause may pass, and the nodes that have not refused may never have room.

// The refusals of a template last for refusalLifetime. That time doubles with each expiry, up to refusalLifetimeMax. So
// even nodes that need minutes to refuse have all refused at some point, and the tasks fail.
const refusalLifetime, refusalLifetimeMax = 5 * time.Second, 30 * time.Minute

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

// onStartFailed handles a task for which this node could not start a worker. If another node may run the task, it is
// queued for one.
func (sb *spillback) onStartFailed(w *task, e *mobulav1.ErrorValue) {
	t := w.tmpl
	switch {
	case w.Done():
	case w.forwardedHere():
		sb.declineWith(w, e)
	case sb.cfg.Network == nil || t.routing.localOnly || t.group != nil || t.refused != nil ||
		e.GetKind() != mobulav1.ErrorKind_ERROR_KIND_WORKER_START:
		sb.tasks.fail(w, e)
	default:
		if t.routing.startError == nil {
			t.routing.startError, t.routing.selection.next = e, 0
			sb.reclassify(t)
			sb.expireRefusalsLater(t)
		}
		if t.refused != nil {
			sb.tasks.fail(w, e)
			return
		}
		sb.tasks.schedule(w)
	}
}

// onRefused records that the peer of a link cannot run the tasks of a template.
func (sb *spillback) onRefused(l *link, t *template, e *mobulav1.ErrorValue) {
	p := l.capacity[t]
	if !p.declined {
		sb.log.Warn("a node cannot run a function, and gets none of its tasks for a while", "node", l.node, "function",
			t.name, "reason", e.GetMessage())
	}
	p.declined, p.refusal = true, e
	t.routing.selection.next, t.routing.selection.misses = 0, 0
	sb.expireRefusalsLater(t)
}

// expireRefusalsLater starts the timer that lets the tasks of a template try every node again, unless it is running.
func (sb *spillback) expireRefusalsLater(t *template) {
	x := &t.routing.refusals
	if x.timer != nil {
		return
	}
	var timer *time.Timer
	timer = x.start(sb.limits.refusal, func() {
		sb.loop.locked(func() {
			if x.timer != timer || t.job.Ended() || sb.loop.closing() {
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
	x.timer = time.AfterFunc(backoff.Delay(first, refusalLifetimeMax, x.expired+1), expire)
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
func (t *template) refusalOf(node id.Node) *mobulav1.ErrorValue {
	for _, l := range t.job.links {
		if p := l.capacity[t]; l.node == node && p != nil {
			return p.refusal
		}
	}
	return t.job.spillback.selection.refusedJob[node]
}

// refusingPeers returns how many peers have refused a template or its whole job.
func (t *template) refusingPeers() int {
	n := len(t.job.spillback.selection.refusedJob)
	for _, l := range t.job.links {
		if p := l.capacity[t]; p != nil && p.refusal != nil {
			n++
		}
	}
	return n
}

// failIfRefused fails the queued tasks of a template if this node cannot run them, and all candidates have refused
// them. candidates are the peers that have what the tasks ask for. It reports whether the tasks have left their queue.
func (sb *spillback) failIfRefused(t *template, candidates []id.Node) bool {
	c := t.class
	if !c.Infeasible() || c.Queued() == 0 || t.routing.undecided {
		return false
	}
	var refusals []nodeRefusal
	if e := t.routing.startError; e != nil {
		refusals = append(refusals, nodeRefusal{sb.id, e})
	}
	for _, node := range candidates {
		e := t.refusalOf(node)
		if e == nil {
			return false
		}
		refusals = append(refusals, nodeRefusal{node, e})
	}
	if len(refusals) == 0 {
		return false
	}
	if len(t.routing.targets) > 0 && t.options.GetSchedulingStrategy().GetNodeAffinity().GetSoft() {
		t.routing.anywhere = true
		sb.reclassify(t)
		return true
	}
	e, queued := refusedEverywhere(t, refusals), sb.sched.TakeBacklog(c, c.Queued(), sb.loop.now())
	sb.forgetRefusals(t)
	t.routing.refusals.expired = 0
	for _, s := range queued {
		if w := taskOf(s); !w.Done() && s.State() == scheduler.Idle {
			sb.tasks.fail(w, e)
		}
	}
	return true
}

// forgetRefusals lets the later tasks of a template try every node again.
func (sb *spillback) forgetRefusals(t *template) {
	t.routing.refusals.stop()
	t.job.forgetRefusals()
	for _, l := range t.job.links {
		if p := l.capacity[t]; p != nil && p.declined {
			p.declined, p.refusal = false, nil
			p.expire()
		}
	}
	t.routing.selection.misses = 0
	if t.routing.startError != nil {
		t.routing.startError = nil
		sb.reclassify(t)
	}
}

// refusedEverywhere returns the error of a task that these nodes have refused. It has the kind and the details of the
// first refusal.
func refusedEverywhere(t *template, refusals []nodeRefusal) *mobulav1.ErrorValue {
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
	e.Message, e.Node = fmt.Sprintf("no node can run %s: %s", t.name, strings.Join(reasons, "; ")),
		refusals[0].node.String()
	return e
}
