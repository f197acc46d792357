package peers

import (
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/topic"
	"github.com/mobula-dev/mobula/nodemanager/cluster/distribution"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
)

// Components are the components of this package.
type Components struct {
	// Nodes is the watch of the table of nodes. It always has the deaths and the servers.
	Nodes        *kernel.Watch
	Follower     *JobFollower
	Links        *Links
	Prober       *Prober
	Shipper      *Shipper
	Settler      *DeathSettler
	Barrier      *Barrier
	DriverRoutes *DriverRoutes
	Server       *Server
}

// New creates the components. onOpened is called whenever this node has opened a link for a job.
func New(
	k *kernel.Components, o *objects.Components, x *execution.Components, files *distribution.FileReader,
	onOpened func(*kernel.Link),
) *Components {
	c := &Components{Nodes: kernel.NewWatch(k.Shared, topic.Nodes, topic.Deaths, topic.Servers)}
	c.Follower = &JobFollower{Shared: k.Shared, recorder: k.Recorder, jobs: k.Jobs}
	c.Links = &Links{
		Shared: k.Shared, storage: o.Storage, jobs: k.Jobs, follower: c.Follower, sessions: x.Sessions,
		unavailable: make(map[id.Node]string), bulk: make(map[id.Node]bulkClient), onOpened: onOpened,
	}
	c.Prober = &Prober{Shared: k.Shared, problems: k.Problems, links: c.Links, suspects: make(map[id.Node]bool)}
	c.Shipper = &Shipper{Shared: k.Shared, artifacts: k.Artifacts, files: files, queries: k.Queries, links: c.Links}
	c.Settler = &DeathSettler{
		Shared: k.Shared, status: k.Status, links: c.Links, unfinished: make(map[*kernel.Link]*unfinishedRenewals),
	}
	c.Barrier = &Barrier{Shared: k.Shared, recorder: k.Recorder, answers: o.Answers}
	c.DriverRoutes = &DriverRoutes{Shared: k.Shared, jobs: k.Jobs, follower: c.Follower, links: c.Links}
	c.Server = &Server{
		Shared: k.Shared, artifacts: k.Artifacts, jobs: k.Jobs, drainer: x.Drainer, sessions: x.Sessions,
		follower: c.Follower, links: c.Links, files: files,
	}
	return c
}
