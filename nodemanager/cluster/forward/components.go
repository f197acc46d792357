package forward

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/topic"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/node/observation"
	"github.com/mobula-dev/mobula/nodemanager/pure/grouprecords"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// Components are the components of this package.
type Components struct {
	Nodes          *NodeDirectory
	Kills          *KillRecords
	RemoteActors   *RemoteActors
	Resolver       *Resolver
	Locator        *ActorLocator
	Specs          *SpecKeeper
	Router         *CallRouter
	Reconstruction *Reconstructor
	Spillback      *Spillback
	GroupPlanner   *GroupPlanner
	GroupDirectory *GroupDirectory
	Retries        *TaskRetries
	Speculator     *Speculator
	Arbiter        *Arbiter
	Committer      *ResultCommitter
}

// New creates the components.
func New(
	k *kernel.Components,
	o *objects.Components,
	ob *observation.Components,
	x *execution.Components,
	p *peers.Components,
	r *remoteobjects.Components,
) *Components {
	c := &Components{Nodes: &NodeDirectory{
		watch: p.Nodes, accelerated: k.Config.Network != nil && hasAccelerators(k.Sched.Ledger()),
		records: make(map[id.Node]*mobulav1.NodeRecord), plain: make(map[id.Node]*mobulav1.NodeRecord),
	}}
	c.Kills = &KillRecords{Shared: k.Shared, recorder: k.Recorder}
	c.RemoteActors = &RemoteActors{
		Shared: k.Shared, answers: o.Answers, actors: x.Actors, barrier: p.Barrier, remote: r.Table,
	}
	c.Resolver = &Resolver{
		Shared: k.Shared, objects: o.Table, resolver: x.Resolver, peers: p.Links, remote: r.Table,
		remoteActors: c.RemoteActors,
	}
	c.Locator = &ActorLocator{
		Shared: k.Shared, actors: x.Actors, peers: p.Links, remote: r.Table, aliases: r.Aliases,
		latest: make(map[id.Actor]located),
	}
	c.Specs = &SpecKeeper{
		Shared: k.Shared, actors: x.Actors, peers: p.Links,
		asked: make(map[*kernel.Actor]*keptSpec), kept: make(map[specKey][]*kernel.Actor),
	}
	c.Router = &CallRouter{
		Shared: k.Shared, jobs: k.Jobs, aliases: r.Aliases, actors: x.Actors, peers: p.Links, remote: r.Table,
		locator: c.Locator, specs: c.Specs, byActor: make(map[routeKey]*route),
		byHandle: make(map[*ownership.Object][]*route),
	}
	c.Reconstruction = &Reconstructor{
		Shared: k.Shared, jobs: k.Jobs, objects: o.Table, templates: x.Templates, tasks: x.Tasks,
		actors: x.Actors, peers: p.Links, remote: r.Table, lineage: r.Lineage, router: c.Router, specs: c.Specs,
		copies: r.Copies,
	}
	c.Arbiter = &Arbiter{Shared: k.Shared, orphans: x.Orphans, activity: ob.Activity}
	rooms := &roomFinder{Shared: k.Shared, peers: p.Links, remote: r.Table, nodes: c.Nodes}
	declines := &decliner{Shared: k.Shared, tasks: x.Tasks, actors: x.Actors}
	c.Spillback = &Spillback{
		Shared: k.Shared, tracing: ob.Tracing, aliases: r.Aliases, jobs: k.Jobs, objects: o.Table,
		templates: x.Templates, tasks: x.Tasks, streams: x.Streams, peers: p.Links, remote: r.Table,
		remoteActors: c.RemoteActors, nodes: c.Nodes, arbiter: c.Arbiter,
		rooms: rooms, decliner: declines,
	}
	c.Spillback.silence = &silenceChecker{Shared: k.Shared, peers: p.Links, sendBacklog: c.Spillback.sendBacklog}
	yielder := &groupYielder{
		Shared: k.Shared, recorder: k.Recorder, jobs: k.Jobs, groups: x.Groups, waiting: make(map[*kernel.Group]bool),
	}
	c.GroupPlanner = &GroupPlanner{
		Shared: k.Shared, recorder: k.Recorder, jobs: k.Jobs, groups: x.Groups, spillback: c.Spillback,
		yielder: yielder, unanswered: make(map[hostRequest]bool),
	}
	c.GroupDirectory = &GroupDirectory{
		Shared: k.Shared, recorder: k.Recorder, jobs: k.Jobs, queries: k.Queries, spillback: c.Spillback,
		groups: x.Groups, planner: c.GroupPlanner, yielder: yielder, orphans: x.OrphanedGroups,
		nodes: c.Nodes, watch: kernel.NewWatch(k.Shared, topic.Groups, topic.GroupsOf(k.ID)),
	}
	p.Nodes.OnOverdue(c.GroupDirectory.OnNodesRead)
	c.GroupDirectory.records = grouprecords.New(k.ID, c.GroupDirectory.followByID)
	c.Retries = &TaskRetries{Shared: k.Shared, tasks: x.Tasks, peers: p.Links, lineage: r.Lineage, arbiter: c.Arbiter}
	c.Speculator = &Speculator{
		Shared: k.Shared, running: k.Running, tasks: x.Tasks, peers: p.Links, spillback: c.Spillback,
		rooms: rooms, decliner: declines, arbiter: c.Arbiter, watched: make(map[*kernel.Job]bool),
	}
	c.Committer = &ResultCommitter{
		Shared: k.Shared, objects: o.Table, orphans: x.Orphans, peers: p.Links, remote: r.Table,
		waiting: make(map[*kernel.Task]*unpublished),
	}
	return c
}
