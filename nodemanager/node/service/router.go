package service

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/checkpoints"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/node/observation"
	"github.com/mobula-dev/mobula/nodemanager/node/view"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// router implements kernel.Router and ClientRoutes. It passes frames (frames.go), effects (effects.go) and clean-up
// (teardown.go) to the components.
type router struct {
	*kernel.Shared
	Components

	wake         *time.Timer        // calls tick
	schedEffects []scheduler.Effect // reused by schedulerEffects
}

// assemble creates the components that the router serves, lowest package first.
func (rt *router) assemble(cfg kernel.Config, o Options) (Components, error) {
	var routes kernel.Router = rt
	if o.Simulation != nil && o.Simulation.Held != nil {
		routes = &timedRouter{router: rt, held: o.Simulation.Held}
	}
	k, err := kernel.New(cfg, routes, o.Archiver)
	if err != nil {
		return Components{}, err
	}
	rt.Shared, rt.Kernel = k.Shared, k
	rt.Objects = objects.New(k, func() bool { return rt.Execution.Dispatcher.MayMakeRoom() })
	rt.Workers = workers.New(k)
	onWait := func(t *kernel.Task) { rt.View.Explainer.OnWait(t) }
	rt.Observation = observation.New(k, rt.Workers)
	rt.Execution = execution.New(k, rt.Objects, rt.Workers, rt.Observation, routes, onWait)
	rt.Checkpoints = checkpoints.New(k, rt.Objects, rt.Execution)
	rt.View = view.New(k, rt.Objects, rt.Workers, rt.Observation, rt.Execution)
	return rt.Components, nil
}

// ClientRoutes handles the frames and the queries that clients send. A cluster passes those of a peer to it, unless
// they have another meaning between nodes. The methods need the node's lock.
type ClientRoutes interface {
	// Frame handles a frame. An error means that the sender has violated the protocol.
	Frame(s *kernel.Session, f *kernel.Inbound) error
	// Query answers a query, at once or later. An error means the same.
	Query(s *kernel.Session, q *mobulav1.Query) error
}

// timedRouter reports for how long each event has held the lock.
type timedRouter struct {
	*router

	held     func(time.Duration)
	reported int64 // the end of the time that was reported last, on the node's clock
}

// ApplyEffects implements kernel.Router. An event ends by applying its effects, and may do so before, too.
func (tr *timedRouter) ApplyEffects() {
	tr.router.ApplyEffects()
	from := max(tr.reported, tr.Loop.Now())
	tr.reported = tr.Clock()
	tr.held(time.Duration(tr.reported - from))
}
