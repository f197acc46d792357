package service

import (
	"context"
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
)

// explainer says why a task, an actor or an object is not ready (this file and explainer_tree.go), and warns the driver
// about deadlocks on this node (explainer_deadlock.go) and through several nodes (explainer_cluster.go).
// It never changes how a task is scheduled, and it reports each deadlock only once.
//
// explain, onQuery, waitGraph and runSearch take the node's lock. All other methods need it.
type explainer struct {
	*shared
	loop     *eventLoop
	fanout   *stateapi.Peers
	running  *runningTasks
	jobs     *jobTable
	problems *problemBoard
	objects  *objectTable
	envs     *envBuilder
	actors   *actorTable
	router   *callRouter
	remote   *remoteObjects
	orphans  *orphanage

	checkScheduled bool // a call of checkLongWaits is scheduled
	searching      bool // a search through the cluster is running
}

// explainObject describes in one line what an object waits for.
func (ex *explainer) explainObject(o *ownership.Object) string {
	if v := o.Value(); v != nil {
		if v.Failed {
			return "failed: " + errorvalue.Decode(v.Encoded).GetMessage()
		}
		return fmt.Sprintf("ready, %d bytes", v.Size)
	}
	t, ok := latestProducer(o)
	if x := ex.remote.get(o.ID); x != nil && !ok {
		return "is produced at " + x.link.name()
	}
	if !ok {
		return "being put"
	}
	where := t.tmpl.name
	if site := t.from.callSite(t.first.CallSite); site != "" {
		where += ", submitted at " + site
	}
	switch {
	case t.forwardedTo() != nil:
		return fmt.Sprintf("%s: attempt %d is at %s", where, t.Attempt(), t.forwardedTo().name())
	case t.Run != 0 && !t.begun():
		return fmt.Sprintf(
			"%s: waits in process %d for its turn at actor %s, which is %v, with %d calls at its process", where,
			t.worker().pid(), t.actor(), t.actor().State(), len(t.actor().InFlight()),
		)
	case t.Run != 0 && t.blocks():
		return fmt.Sprintf("%s: attempt %d waits in a get, in process %d", where, t.Attempt(), t.worker().pid())
	case t.AwaitsEarlierAttempt():
		return fmt.Sprintf("%s: attempt %d waits until an earlier attempt has ended at actor %s", where,
			t.Attempt(), t.actor())
	case t.PausedUntil() != 0 && t.PausedUntil() <= ex.loop.now() && t.forwardedHere():
		return fmt.Sprintf("%s: attempt %d waits until %s has counted it", where, t.Attempt(), t.from.link.name())
	case t.PausedUntil() != 0:
		return fmt.Sprintf("%s: attempt %d has failed, and the retry is due in %.1f s", where, t.Attempt()-1,
			float64(max(0, t.PausedUntil()-ex.loop.now()))/1e9)
	case t.Run != 0 && t.tmpl.options.GetTimeLimitNs() > 0:
		return fmt.Sprintf("%s: attempt %d runs in process %d, with a time limit of %g s", where, t.Attempt(),
			t.worker().pid(), float64(t.tmpl.options.GetTimeLimitNs())/1e9)
	case t.Run != 0:
		return fmt.Sprintf("%s: attempt %d runs in process %d", where, t.Attempt(), t.worker().pid())
	case t.Missing() > 0 && ex.waitsForEnv(t):
		return where + ": " + ex.envs.explain(t)
	case t.Missing() > 0:
		return fmt.Sprintf("%s: waits for %s: %s", where, arguments(t.Missing()), ex.explainArgs(t))
	case t.actor() != nil && t.actor().Remote() && t.actor().State() == lifecycle.Restarting:
		return fmt.Sprintf("%s: waits for actor %s, which %s", where, t.actor(), beingLookedFor)
	case t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		return fmt.Sprintf("%s: waits for actor %s, which is %v, with %d calls waiting and %d at its process", where,
			t.actor(), t.actor().State(), t.actor().Waiting(), len(t.actor().InFlight()))
	default:
		if unreachable, _ := ex.problems.unreachableFor(t.tmpl); unreachable != "" {
			return fmt.Sprintf("%s: %v; %s", where, ex.explainQueued(t), unreachable)
		}
		if t.Sched.State() == scheduler.Queued {
			if blockers := ex.orphans.blockers(t.Sched.Class); blockers != "" {
				return fmt.Sprintf("%s: %v; orphans use what it needs: %s", where, ex.explainQueued(t), blockers)
			}
		}
		return fmt.Sprintf("%s: %v", where, ex.explainQueued(t))
	}
}

// explainQueued returns the scheduler's explanation of a task, with what the node knows of other nodes.
func (ex *explainer) explainQueued(t *task) scheduler.Explanation {
	e := ex.sched.Explain(&t.Sched, ex.loop.now())
	e.Elsewhere = t.tmpl.mayRunElsewhere(ex.shared)
	if e.State == scheduler.Queued {
		e.OtherWork = t.tmpl.workAhead(ex.sched, ex.loop.now())
	}
	return e
}

// waitsForEnv reports whether a task waits for its runtime environment.
func (ex *explainer) waitsForEnv(t *task) bool { return ex.envs.explain(t) != "" }

// arguments returns "1 argument" or "N arguments".
func arguments(missing int) string {
	if missing == 1 {
		return "1 argument"
	}
	return fmt.Sprintf("%d arguments", missing)
}

// blocks reports whether a task that was sent to a worker is waiting in a get.
func (t *task) blocks() bool {
	w := t.worker()
	return w != nil && w.session != nil && (t.Blocked() || t.Sched.State() == scheduler.Blocked)
}

// begun reports whether a task that was sent to a worker may have started. Actor calls queue in the actor's process, in
// order.
func (t *task) begun() bool {
	a := t.Actor()
	if a == nil || t.forwardedTo() != nil || t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		return true
	}
	return slices.Contains(a.Running(), &t.Task) || !slices.Contains(a.InFlight(), &t.Task)
}

// running returns the calls that the actor may have started.
func (a *actor) running() []*task {
	tasks := make([]*task, 0, len(a.Running()))
	for _, t := range a.Running() {
		tasks = append(tasks, taskBehind(t))
	}
	return tasks
}

// explainArgs names the arguments that a task waits for.
func (ex *explainer) explainArgs(t *task) string {
	text := ""
	for _, o := range t.refs[:t.Args] {
		if o.Value() != nil {
			continue
		}
		if text != "" {
			text += ", "
		}
		text += o.ID.String()
		if m, ok := o.Producer.(*task); ok {
			text += " (" + m.tmpl.name + ")"
		}
	}
	return text
}

// onQuery answers a session's question why a task has not finished. If a peer runs the task, it adds that peer's
// explanation.
func (ex *explainer) onQuery(ctx context.Context, s *session, q *mobulav1.ExplainTask, r *mobulav1.Reply) {
	oid, err := id.ObjectFromBytes(q.GetObjectId())
	if err != nil {
		r.Error = &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, Message: err.Error()}
		return
	}
	e := &explanation{explainer: ex}
	ex.loop.locked(func() {
		o := ex.objects.lookup(s, oid)
		if o == nil {
			r.Error = unknownObject(oid)
			return
		}
		e.line(0, "%s", ex.explainInFull(o))
		if l := ex.producingPeer(o); l != nil {
			e.referTo(0, l.node, oid[:])
		}
	})
	r.Text = ex.fanout.Expand(ctx, e.Explanation, 1)
}

// latestProducer returns the task whose result an object is. If the result was lost, that is the reconstruction.
func latestProducer(o *ownership.Object) (*task, bool) {
	t, ok := o.Producer.(*task)
	if !ok {
		return nil, false
	}
	return t.latest(), true
}
