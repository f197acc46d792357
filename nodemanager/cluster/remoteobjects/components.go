package remoteobjects

import (
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/distribution"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// Components are the components of this package.
type Components struct {
	Aliases   *Aliases
	Locations *Locations
	Lenders   *Lenders
	Table     *Table
	Keeper    *HoldKeeper
	Copies    *CopyFinder
	Lineage   *Lineage
}

// New creates the components.
func New(
	k *kernel.Components, o *objects.Components, x *execution.Components, p *peers.Components,
	traffic *distribution.Traffic,
) *Components {
	c := new(Components)
	c.Aliases = &Aliases{
		Shared: k.Shared, actors: x.Actors,
		targets: make(map[id.Actor]id.Actor), kept: make(map[id.Actor]*ownership.Object),
	}
	c.Locations = &Locations{
		Shared: k.Shared, objects: o.Table, peers: p.Links, byID: make(map[id.Object]*trackedValue),
		traffic: traffic, downloads: make(map[*pull]struct{}),
	}
	c.Lenders = &Lenders{Shared: k.Shared, byObject: make(map[*ownership.Object]Lender)}
	c.Table = &Table{
		Shared: k.Shared, overflow: o.Overflow, aliases: c.Aliases, storage: o.Storage,
		objects: o.Table, actors: x.Actors, peers: p.Links, locations: c.Locations, lenders: c.Lenders,
		byID: make(map[id.Object]*Record),
	}
	c.Table.returner = &resultReturner{Shared: k.Shared, answers: o.Answers, remote: c.Table}
	c.Keeper = &HoldKeeper{
		Shared: k.Shared, objects: o.Table, templates: x.Templates, peers: p.Links, settler: p.Settler,
		copies: x.PeerCopies, arguments: argumentKeeper{k.Shared}, kept: make(map[ownership.Session]*kernel.Link),
	}
	c.Copies = &CopyFinder{
		Shared: k.Shared, objects: o.Table, peers: p.Links, locations: c.Locations, remote: c.Table, keeper: c.Keeper,
		searches: make(map[*kernel.Link]int),
	}
	c.Lineage = &Lineage{
		Shared: k.Shared, overflow: o.Overflow, recorder: k.Recorder, jobs: k.Jobs, remote: c.Table, peers: p.Links,
		barrier: p.Barrier, store: &recordWriter{Shared: k.Shared, recorder: k.Recorder, jobs: k.Jobs},
		aliases: c.Aliases,
	}
	c.Locations.remote, c.Table.lineage = c.Table, c.Lineage
	return c
}

// Connect gives the table of remote objects the three higher components that it calls. They need the table, so they are
// created after it.
func (c *Components) Connect(losses LossHandler, capacity CapacityReporter, holds HoldMover) {
	c.Table.losses, c.Table.capacity, c.Table.mover = losses, capacity, holds
}
