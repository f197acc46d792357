// Package checkpointfiles keeps the files that actors need for a restart on the disks of the servers: large
// checkpoints, and the Go programs of restorable actors. The control plane has only their digests. ADR 67 has the
// design.
//
// A checkpoint's file is on a majority of the servers before the commit that names it. Each node that has the file then
// sends it to the servers that lack it. If the servers are not nodes, the file is on the actor's node and on one other
// node instead. A file is deleted only when the record shows that nothing can need it, and no backup holds it.
//
// The content of a checkpoint's file is the stored layout of the state's value (docs/internals/values.md). Its name is
// "ACTOR-INCARNATION-SEQUENCE.v1", whose ending is the version of the format. Files with other names are left alone.
package checkpointfiles

import (
	"path/filepath"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/actorfiles"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// Components are the components of this package.
type Components struct {
	Nodes    *LiveNodes
	Sweeper  *Sweeper
	Copier   *Copier
	Programs *Programs
	Repairer *Repairer
	Holds    *Holds
	Backups  *BackupSource
}

// New creates the components.
func New(k *kernel.Components, p *peers.Components, r *remoteobjects.Components) *Components {
	disk := k.Config.CheckpointDisk
	if disk == nil {
		disk = directory(filepath.Join(k.NodeDir(), actorfiles.Checkpoints))
	}
	others := &nodeLister{Shared: k.Shared, recorder: k.Recorder}
	send, fetch := &sender{Shared: k.Shared, peers: p.Links, others: others}, &fetcher{Shared: k.Shared, peers: p.Links}
	c := &Components{
		Nodes: &LiveNodes{
			self: k.ID, epochs: make(map[id.Node]uint64), servers: make(map[id.Node]*mobulav1.NodeRecord),
			hasServers: k.Config.IsServer(), watch: p.Nodes,
		},
		Holds: &Holds{Shared: k.Shared, recorder: k.Recorder, firstSeen: make(map[uint64]time.Time)},
	}
	c.Repairer = &Repairer{
		Shared: k.Shared, nodes: c.Nodes, sender: send, artifacts: k.Artifacts, states: make(map[id.Actor]*keptFile),
		programs: make(map[string]*keptFile), wake: make(chan struct{}, 1),
	}
	c.Sweeper = &Sweeper{
		Shared: k.Shared, disk: disk, holds: c.Holds, repairer: c.Repairer, others: others,
		written: make(map[id.Actor]bool), wake: make(chan struct{}, 1),
	}
	c.Copier = &Copier{
		Shared: k.Shared, recorder: k.Recorder, queries: k.Queries, locations: r.Locations, disk: disk,
		sweeper: c.Sweeper, others: others, sender: send, fetcher: fetch,
		receivingShort: make(slots, receivingShortMax), receivingLong: make(slots, receivingLongMax),
	}
	c.Programs = &Programs{
		Shared: k.Shared, queries: k.Queries, artifacts: k.Artifacts, sender: send, fetcher: fetch,
		repairer: c.Repairer, sending: make(slots, 1), receiving: make(slots, 1), copied: make(map[string]time.Time),
	}
	c.Backups = &BackupSource{
		Shared: k.Shared, disk: disk, artifacts: k.Artifacts, others: others, fetcher: fetch, holds: c.Holds,
	}
	return c
}
