package view

import (
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/node/observation"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

// Components has the components that answer the operators of one node.
type Components struct {
	Fanout      *stateapi.Peers // asks the state API of the other nodes
	Explainer   *Explainer
	Lister      *Lister
	Reporter    *Reporter
	Inspector   *Inspector
	Stopper     *Stopper
	LimitWarner *LimitWarner
	StatusBoard *StatusBoard
}

// New creates the components.
func New(
	k *kernel.Components,
	o *objects.Components,
	w *workers.Components,
	ob *observation.Components,
	x *execution.Components,
) *Components {
	c := new(Components)
	c.Fanout = stateapi.NewPeers(k.Ctx, k.ID, k.StateDialer(), k.Limits.Peer, k.Recorder, k.Loop.Lend())
	c.Explainer = &Explainer{
		Shared: k.Shared, fanout: c.Fanout, running: k.Running, jobs: k.Jobs, problems: k.Problems,
		objects: o.Table, envs: w.Envs, actors: x.Actors, orphans: x.Orphans,
	}
	c.Lister = &Lister{
		Shared: k.Shared, running: k.Running, history: ob.History, events: k.Events, activity: ob.Activity,
		jobs: k.Jobs, problems: k.Problems, workers: w.Table, envs: w.Envs, actors: x.Actors,
		groups: x.Groups,
	}
	c.Reporter = &Reporter{
		Shared: k.Shared, history: ob.History, activity: ob.Activity, jobs: k.Jobs, workers: w.Table,
		usage: ob.Usage, envs: w.Envs, actors: x.Actors, groups: x.Groups, explainer: c.Explainer,
		lister: c.Lister,
	}
	c.Inspector = &Inspector{
		Shared: k.Shared, running: k.Running, workers: w.Table, actors: x.Actors, lister: c.Lister,
	}
	c.Stopper = &Stopper{Shared: k.Shared, recorder: k.Recorder, jobs: k.Jobs, tasks: x.Tasks, actors: x.Actors}
	c.LimitWarner = &LimitWarner{
		Shared: k.Shared, jobs: k.Jobs, envs: w.Envs, overflow: o.Overflow,
		waits: make(map[limitWait]waitSample),
	}
	c.StatusBoard = &StatusBoard{Shared: k.Shared}
	return c
}
