// Package checkpoints commits the checkpoints of the actors that run on this node, and restores actors from them. For
// an actor with the option durable, it also holds the answers back until their commit, and answers retried calls again.
// It undoes an attempt whose error is retried, and drops the answers that nobody can retry.
// Package durability makes the decisions. ADR 67 has the design.
//
// An actor that saves no checkpoint has no state here, and none of its calls passes through this package.
package checkpoints

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
)

// Components are the components of this package. Together they are the node's execution.CheckpointGate.
type Components struct {
	Committer *Committer
	Calls     *CallGate
	Callers   *CallerChecker
	restorer  *restorer
}

// New creates the components, and connects them to the dispatcher.
func New(k *kernel.Components, o *objects.Components, x *execution.Components) *Components {
	c := new(Components)
	outcomes := &outcomeKeeper{Shared: k.Shared, objects: o.Table, dispatcher: x.Dispatcher}
	c.Committer = &Committer{
		Shared: k.Shared, recorder: k.Recorder, jobs: k.Jobs, overflow: o.Overflow, actors: x.Actors,
		outcomes: outcomes, byActor: make(map[*kernel.Actor]*incarnation),
	}
	c.Callers = &CallerChecker{Shared: k.Shared, jobs: k.Jobs, actors: x.Actors}
	c.Committer.sweeper = &answerSweeper{Shared: k.Shared, committer: c.Committer, callers: c.Callers}
	c.Calls = &CallGate{
		Shared: k.Shared, actors: x.Actors, committer: c.Committer, outcomes: outcomes,
		running: make(map[uint64]*runningCall),
	}
	c.restorer = &restorer{
		Shared: k.Shared, recorder: k.Recorder, jobs: k.Jobs, objects: o.Table, tasks: x.Tasks, actors: x.Actors,
		committer: c.Committer, waiting: make(map[*kernel.Actor]*restore),
	}
	x.Dispatcher.Connect(c)
	return c
}

// DelaysConstructor implements execution.CheckpointGate.
func (c *Components) DelaysConstructor(t *kernel.Task, then func()) bool {
	return c.restorer.delays(t, then)
}

// Intercepts implements execution.CheckpointGate.
func (c *Components) Intercepts(t *kernel.Task, m *mobulav1.Submit) bool {
	return c.Calls.intercepts(t, m)
}

// OnIncarnationEnded is called when an actor restarts or dies, before that is recorded.
func (c *Components) OnIncarnationEnded(a *kernel.Actor) {
	c.restorer.cancel(a)
	c.Calls.forget(a)
	c.Committer.end(a)
}

// Leftovers counts the actors and the calls of which the components still have something.
func (c *Components) Leftovers() int {
	return c.Committer.count() + c.Calls.count() + c.restorer.count()
}
