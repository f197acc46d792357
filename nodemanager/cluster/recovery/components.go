package recovery

import (
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// Components are the components of this package.
type Components struct {
	Hosts           *HostFinder
	Handover        *ActorHandover
	OwnerTransfers  *OwnerTransfers
	Renewer         *HoldRenewer
	TakeOverServer  *TakeOverServer
	RestorableFiles *RestorableFiles
	Restorable      *RestorableActors
	Restorer        *ActorRestorer
	Watcher         *NodeWatcher
	Deaths          *ActorDeaths
	Previous        *PreviousSessions
	Drains          *PeerDrains
	Checkpoints     *CheckpointInputs
	Requests        *ReplaceRequests
	Replace         *ReplaceSteps
}

// New creates the components. onNodes gets each update of the watch of nodes.
func New(
	k *kernel.Components,
	o *objects.Components,
	w *workers.Components,
	x *execution.Components,
	p *peers.Components,
	r *remoteobjects.Components,
	f *forward.Components,
	onNodes func(NodeUpdate),
) *Components {
	c := new(Components)
	c.Hosts = &HostFinder{
		Shared: k.Shared, objects: o.Table, actors: x.Actors, peers: p.Links, remote: r.Table, settler: p.Settler,
	}
	c.Handover = &ActorHandover{
		Shared: k.Shared, recorder: k.Recorder, workers: w.Table, actors: x.Actors, remoteActors: f.RemoteActors,
		peers: p.Links, settler: p.Settler, orphans: x.Orphans, lineage: r.Lineage, releasing: make(map[id.Object]bool),
	}
	c.OwnerTransfers = &OwnerTransfers{
		Shared: k.Shared, overflow: o.Overflow, recorder: k.Recorder, artifacts: k.Artifacts, objects: o.Table,
		templates: x.Templates, tasks: x.Tasks, actors: x.Actors, remote: r.Table, lineage: r.Lineage,
		remoteActors: f.RemoteActors, reconstruction: f.Reconstruction, orphans: x.Orphans,
	}
	sender := &takeOverSender{Shared: k.Shared, recorder: k.Recorder, jobs: k.Jobs, peers: p.Links}
	claimer := &objectClaimer{
		Shared: k.Shared, recorder: k.Recorder, jobs: k.Jobs, peers: p.Links, settler: p.Settler, lineage: r.Lineage,
		ownerTransfers: c.OwnerTransfers, sender: sender,
	}
	c.Renewer = &HoldRenewer{
		Shared: k.Shared, objects: o.Table, aliases: r.Aliases, actors: x.Actors, peers: p.Links, remote: r.Table,
		remoteActors: f.RemoteActors, lenders: r.Lenders, settler: p.Settler, copies: r.Copies, lineage: r.Lineage,
		claimer: claimer, ownerTransfers: c.OwnerTransfers, handover: c.Handover,
		byObject: make(map[*ownership.Object]*renewal), queues: make(map[peerref.Ref][]*renewal),
	}
	c.Renewer.upstreams = &upstreamWatcher{
		Shared: k.Shared, peers: p.Links, remote: r.Table, locations: r.Locations, renewer: c.Renewer,
		awaited: make(map[*kernel.Link]map[*ownership.Object]int64),
	}
	c.TakeOverServer = &TakeOverServer{
		Shared: k.Shared, jobs: k.Jobs, queries: k.Queries, ownerTransfers: c.OwnerTransfers, renewer: c.Renewer,
	}
	c.RestorableFiles = &RestorableFiles{
		Shared: k.Shared, recorder: k.Recorder, artifacts: k.Artifacts, jobs: k.Jobs, workers: w.Table,
		turn: make(chan struct{}, 1),
	}
	specs := &specEncoder{Shared: k.Shared, overflow: o.Overflow, actors: x.Actors, remote: r.Table, lineage: r.Lineage}
	inputs := &largeInputs{
		Shared: k.Shared, objects: o.Table, locations: r.Locations, files: c.RestorableFiles,
		restored: make(map[string]*ownership.Object),
	}
	c.Restorable = &RestorableActors{
		Shared: k.Shared, recorder: k.Recorder, jobs: k.Jobs, actors: x.Actors, peers: p.Links, remote: r.Table,
		spillback: f.Spillback, groups: f.GroupDirectory, specs: specs, files: c.RestorableFiles, inputs: inputs,
	}
	c.Handover.restorable = c.Restorable
	c.Restorer = &ActorRestorer{
		Shared: k.Shared, recorder: k.Recorder, jobs: k.Jobs, actors: x.Actors, follower: p.Follower, peers: p.Links,
		groups: f.GroupDirectory, ownerTransfers: c.OwnerTransfers, renewer: c.Renewer, files: c.RestorableFiles,
		inputs: inputs, restorable: c.Restorable, driverRoutes: p.DriverRoutes, providing: make(chan struct{}, 1),
	}
	f.Locator.Connect(c.Restorer)
	c.Watcher = &NodeWatcher{
		Shared: k.Shared, jobs: k.Jobs, peers: p.Links, watch: p.Nodes, settler: p.Settler,
		renewer: c.Renewer, handover: c.Handover, nodes: f.Nodes, onUpdate: onNodes, files: c.RestorableFiles,
		specs: &specOwners{
			Shared: k.Shared, recorder: k.Recorder, actors: x.Actors, peers: p.Links, remote: r.Table,
			lineage: r.Lineage,
		},
	}
	c.Deaths = &ActorDeaths{
		Shared: k.Shared, actors: x.Actors, lineage: r.Lineage, kills: f.Kills, router: f.Router, handover: c.Handover,
		restorable: c.Restorable,
		dropped:    &droppedActors{Shared: k.Shared, recorder: k.Recorder, peers: p.Links, handover: c.Handover},
	}
	c.Previous = &PreviousSessions{
		Shared: k.Shared, objects: o.Table, peers: p.Links, remote: r.Table, ownerTransfers: c.OwnerTransfers,
		renewer: c.Renewer,
	}
	c.Drains = &PeerDrains{Shared: k.Shared, drainer: x.Drainer, remote: r.Table, renewer: c.Renewer}
	c.Checkpoints = &CheckpointInputs{
		Shared: k.Shared, actors: x.Actors, peers: p.Links, remote: r.Table, lineage: r.Lineage, spillback: f.Spillback,
		ownerTransfers: c.OwnerTransfers, renewer: c.Renewer, restorable: c.Restorable,
	}
	c.Requests = &ReplaceRequests{
		Shared: k.Shared, recorder: k.Recorder, actors: x.Actors, peers: p.Links, specs: specs, inputs: inputs,
		files: c.RestorableFiles,
	}
	c.Replace = &ReplaceSteps{
		Shared: k.Shared, recorder: k.Recorder, objects: o.Table, overflow: o.Overflow, answers: o.Answers,
		workers: w.Table, actors: x.Actors, follower: p.Follower, remote: r.Table, router: f.Router,
		handover: c.Handover, ownerTransfers: c.OwnerTransfers, files: c.RestorableFiles,
		yielding: make(map[id.Actor]bool),
	}
	c.Hosts.replace, c.Handover.replace = c.Replace, c.Replace
	c.Restorer.replace, c.Deaths.replace = c.Replace, c.Replace
	return c
}
