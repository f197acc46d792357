// Package checkpointfiles keeps the large checkpoints of actors in files, on the actor's node and on one other node.
// The control plane has only their digests and places. ADR 67 has the design.
//
// A file is written before the commit that names it, and is deleted only when the record shows that nothing can need
// it. Its content is the stored layout of the state's value (docs/internals/values.md). Its name is
// "ACTOR-INCARNATION-SEQUENCE.v1", whose ending is the version of the format. Files with other names are left alone.
package checkpointfiles

import (
	"path/filepath"

	"github.com/mobula-dev/mobula/internal/actorfiles"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// Components are the components of this package.
type Components struct {
	Nodes   *LiveNodes
	Sweeper *Sweeper
	Copier  *Copier
}

// New creates the components.
func New(k *kernel.Components, p *peers.Components, r *remoteobjects.Components) *Components {
	disk := k.Config.CheckpointDisk
	if disk == nil {
		disk = directory(filepath.Join(k.NodeDir(), actorfiles.Checkpoints))
	}
	c := &Components{Nodes: &LiveNodes{self: k.ID, epochs: make(map[id.Node]uint64)}}
	c.Sweeper = &Sweeper{
		Shared: k.Shared, disk: disk, nodes: c.Nodes, written: make(map[id.Actor]bool), wake: make(chan struct{}, 1),
	}
	c.Copier = &Copier{
		Shared: k.Shared, recorder: k.Recorder, queries: k.Queries, peers: p.Links, locations: r.Locations, disk: disk,
		sweeper: c.Sweeper, receiving: make(chan struct{}, receivingMax),
	}
	return c
}
