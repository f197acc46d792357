package view

import (
	"context"
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

// Explainer says why a task, an actor or an object is not ready (this file and explainer_tree.go), and warns the driver
// about deadlocks on this node (explainer_deadlock.go) and through several nodes (explainer_cluster.go).
// It never changes how a task is scheduled, and it reports each deadlock only once.
//
// Explain, OnQuery, waitGraph and runSearch take the node's lock. All other methods need it.
type Explainer struct {
	*kernel.Shared
	fanout   *stateapi.Peers
	running  *kernel.RunningTasks
	jobs     *kernel.JobTable
	problems *kernel.ProblemBoard
	objects  *objects.Table
	envs     *workers.EnvBuilder
	actors   *execution.ActorTable
	orphans  *execution.OrphanTable

	checkScheduled bool // a call of checkLongWaits is scheduled
	searching      bool // a search through the cluster is running
}

// explainObject describes in one line what an object waits for.
func (ex *Explainer) explainObject(o *ownership.Object) string {
	if v := o.Value(); v != nil {
		if v.Failed {
			return "failed: " + errorvalue.Decode(v.Encoded).GetMessage()
		}
		return fmt.Sprintf("ready, %d bytes", v.Size)
	}
	t, ok := latestProducer(o)
	if l := ex.Cluster.Objects.Source(o.ID).Link; l != nil && !ok {
		return "is produced at " + l.Name()
	}
	if !ok {
		return "being put"
	}
	where := t.Template.Name
	if site := t.From.CallSite(t.First.CallSite); site != "" {
		where += ", submitted at " + site
	}
	switch {
	case t.ForwardedTo() != nil:
		return fmt.Sprintf("%s: attempt %d is at %s", where, t.Attempt(), t.ForwardedTo().Name())
	case t.Run != 0 && !hasBegun(t):
		return fmt.Sprintf(
			"%s: waits in process %d for its turn at actor %s, which is %v, with %d calls at its process", where,
			t.Worker().PID(), t.Target(), t.Target().State(), len(t.Target().InFlight()),
		)
	case t.Run != 0 && isBlocked(t):
		return fmt.Sprintf("%s: attempt %d waits in a get, in process %d%s", where, t.Attempt(), t.Worker().PID(),
			ex.explainPulledGets(t))
	case ex.waitsForTransfer(t):
		return where + ": " + ex.explainPulledArgs(t)
	case t.AwaitsEarlierAttempt():
		return fmt.Sprintf("%s: attempt %d waits until an earlier attempt has ended at actor %s", where,
			t.Attempt(), t.Target())
	case t.PausedUntil() != 0 && t.PausedUntil() <= ex.Loop.Now() && t.ForwardedHere():
		return fmt.Sprintf("%s: attempt %d waits until %s has counted it", where, t.Attempt(), t.From.Link.Name())
	case t.PausedUntil() != 0:
		return fmt.Sprintf("%s: attempt %d has failed, and the retry is due in %.1f s", where, t.Attempt()-1,
			float64(max(0, t.PausedUntil()-ex.Loop.Now()))/1e9)
	case t.Run != 0 && t.Template.Options.GetTimeLimitNs() > 0:
		return fmt.Sprintf("%s: attempt %d runs in process %d, with a time limit of %g s", where, t.Attempt(),
			t.Worker().PID(), float64(t.Template.Options.GetTimeLimitNs())/1e9)
	case t.Run != 0:
		return fmt.Sprintf("%s: attempt %d runs in process %d", where, t.Attempt(), t.Worker().PID())
	case t.Missing() > 0 && ex.waitsForEnv(t):
		return where + ": " + ex.envs.Explain(t)
	case t.Missing() > 0:
		return fmt.Sprintf("%s: waits for %s: %s", where, arguments(t.Missing()), ex.explainArgs(t))
	case t.Target() != nil && t.Target().Remote() && t.Target().State() == lifecycle.Restarting:
		return fmt.Sprintf("%s: waits for actor %s, which %s", where, t.Target(), beingLookedFor)
	case t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_METHOD:
		return fmt.Sprintf("%s: waits for actor %s, which is %v, with %d calls waiting and %d at its process", where,
			t.Target(), t.Target().State(), t.Target().Waiting(), len(t.Target().InFlight()))
	default:
		if unreachable, _ := ex.problems.UnreachableFor(t.Template); unreachable != "" {
			return fmt.Sprintf("%s: %v; %s", where, ex.explainQueued(t), unreachable)
		}
		if t.Sched.State() == scheduler.Queued {
			if blockers := ex.orphans.Blockers(t.Sched.Class); blockers != "" {
				return fmt.Sprintf("%s: %v; orphans use what it needs: %s", where, ex.explainQueued(t), blockers)
			}
		}
		return fmt.Sprintf("%s: %v", where, ex.explainQueued(t))
	}
}

// latestProducer returns the task whose result an object is. If the result was lost, that is the reconstruction.
func latestProducer(o *ownership.Object) (*kernel.Task, bool) {
	t, ok := o.Producer.(*kernel.Task)
	if !ok {
		return nil, false
	}
	return t.Latest(), true
}

// explainQueued returns the scheduler's explanation of a task, with what the node knows of other nodes.
func (ex *Explainer) explainQueued(t *kernel.Task) scheduler.Explanation {
	e := ex.Sched.Explain(&t.Sched, ex.Loop.Now())
	e.Elsewhere = mayRunElsewhere(t.Template, ex.Shared)
	if e.State == scheduler.Queued {
		e.OtherWork = ex.workAhead(t.Template)
	}
	return e
}

// waitsForEnv reports whether a task waits for its runtime environment.
func (ex *Explainer) waitsForEnv(t *kernel.Task) bool { return ex.envs.Explain(t) != "" }

// arguments returns "1 argument" or "N arguments".
func arguments(missing int) string {
	if missing == 1 {
		return "1 argument"
	}
	return fmt.Sprintf("%d arguments", missing)
}

// isBlocked reports whether a task that was sent to a worker is waiting in a get.
func isBlocked(t *kernel.Task) bool {
	w := t.Worker()
	return w != nil && w.Session != nil && (t.Blocked() || t.Sched.State() == scheduler.Blocked)
}

// hasBegun reports whether a task that was sent to a worker may have started. Actor calls queue in the actor's process,
// in order.
func hasBegun(t *kernel.Task) bool {
	a := t.Actor()
	if a == nil || t.ForwardedTo() != nil || t.Template.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD {
		return true
	}
	return slices.Contains(a.Running(), &t.Task) || !slices.Contains(a.InFlight(), &t.Task)
}

// runningCalls returns the calls that the actor may have started.
func runningCalls(a *kernel.Actor) []*kernel.Task {
	tasks := make([]*kernel.Task, 0, len(a.Running()))
	for _, t := range a.Running() {
		tasks = append(tasks, kernel.TaskBehind(t))
	}
	return tasks
}

// explainArgs names the arguments that a task waits for.
func (ex *Explainer) explainArgs(t *kernel.Task) string {
	text := ""
	for _, o := range t.Refs[:t.Args] {
		if o.Value() != nil {
			continue
		}
		if text != "" {
			text += ", "
		}
		text += o.ID.String()
		if m, ok := o.Producer.(*kernel.Task); ok {
			text += " (" + m.Template.Name + ")"
		}
	}
	return text
}

// OnQuery answers a session's question why a task has not finished. If a peer runs the task, it adds that peer's
// explanation.
func (ex *Explainer) OnQuery(ctx context.Context, s *kernel.Session, q *mobulav1.ExplainTask, r *mobulav1.Reply) {
	oid, err := id.ObjectFromBytes(q.GetObjectId())
	if err != nil {
		r.Error = &mobulav1.ErrorValue{Kind: mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT, Message: err.Error()}
		return
	}
	e := &explanation{explainer: ex}
	ex.Loop.Locked(func() {
		o := ex.objects.Lookup(s, oid)
		if o == nil {
			r.Error = kernel.UnknownObject(oid)
			return
		}
		e.line(0, "%s", ex.explainInFull(o))
		if l := ex.producingPeer(o); l != nil {
			e.referTo(0, l.Node, oid[:])
		}
	})
	r.Text = ex.fanout.Expand(ctx, e.Explanation, 1)
}
