package execution

import (
	"time"

	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/node/observation"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// Components has the components that run the tasks and the actors of one node.
type Components struct {
	Templates         *TemplateTable
	timeLimits        *timeLimiter
	Tasks             *TaskTable
	Streams           *StreamRouter
	Actors            *ActorTable
	Groups            *GroupTable
	Orphans           *OrphanTable
	OrphanedGroups    *OrphanedGroups
	Reclaimer         *Reclaimer
	Collector         *HandleCollector
	Resolver          *ActorResolver
	Names             *NameReclaimer
	Dispatcher        *Dispatcher
	Reconnector       *Reconnector
	ReconnectNotifier *ReconnectNotifier
	Drainer           *Drainer
	PeerCopies        *PeerCopies
	Sessions          *SessionServer
}

// New creates the components. router gets the frames and the end of each session. onWait is told that a task blocks in
// a get. Its argument is nil unless the client has said what the task waits for.
func New(
	k *kernel.Components,
	o *objects.Components,
	w *workers.Components,
	ob *observation.Components,
	router kernel.Router,
	onWait func(*kernel.Task),
) *Components {
	c := new(Components)
	c.Templates = &TemplateTable{
		Shared: k.Shared, overflow: o.Overflow, artifacts: k.Artifacts, objects: o.Table,
		workers: w.Table, envs: w.Envs, jobs: k.Jobs,
	}
	c.timeLimits = &timeLimiter{Shared: k.Shared, running: k.Running}
	c.Tasks = &TaskTable{
		Shared: k.Shared, running: k.Running, history: ob.History, activity: ob.Activity, jobs: k.Jobs,
		objects: o.Table, envs: w.Envs, templates: c.Templates, children: make(map[uint64]family),
		paused: make(map[*kernel.Task]*time.Timer),
	}
	c.Streams = &StreamRouter{
		Shared: k.Shared, running: k.Running, storage: o.Storage, objects: o.Table, workers: w.Table,
	}
	c.Actors = &ActorTable{
		Shared: k.Shared, recorder: k.Recorder, jobs: k.Jobs, objects: o.Table, templates: c.Templates,
		tasks: c.Tasks, storage: o.Storage, byID: make(map[id.Actor]*kernel.Actor),
		created: make(chan struct{}, 1),
	}
	c.Groups = &GroupTable{
		Shared: k.Shared, status: k.Status, jobs: k.Jobs, tasks: c.Tasks, actors: c.Actors,
		byID: make(map[[16]byte]*kernel.Group), shares: make(map[id.Job]*groupShare),
	}
	c.Orphans = &OrphanTable{
		Shared: k.Shared, jobs: k.Jobs, tasks: c.Tasks, actors: c.Actors,
		undecided: make(chan struct{}, 1),
	}
	c.OrphanedGroups = &OrphanedGroups{Shared: k.Shared, tasks: c.Tasks, actors: c.Actors, groups: c.Groups}
	c.Reclaimer = &Reclaimer{Shared: k.Shared, jobs: k.Jobs, actors: c.Actors}
	c.Collector = &HandleCollector{Shared: k.Shared, actors: c.Actors, groups: c.Groups, reclaimer: c.Reclaimer}
	c.Resolver = &ActorResolver{Shared: k.Shared, recorder: k.Recorder, objects: o.Table, actors: c.Actors}
	c.Names = &NameReclaimer{
		Shared: k.Shared, queries: k.Queries, actors: c.Actors, orphans: c.Orphans, resolver: c.Resolver,
	}
	c.Dispatcher = &Dispatcher{
		Shared: k.Shared, overflow: o.Overflow, running: k.Running, activity: ob.Activity,
		tracing: ob.Tracing, storage: o.Storage, objects: o.Table, workers: w.Table, oom: w.OOM,
		envs: w.Envs, tasks: c.Tasks, streams: c.Streams, actors: c.Actors, timeLimits: c.timeLimits,
		limiter: w.Limiter, use: ob.Use, onWait: onWait,
	}
	c.Reconnector = &Reconnector{
		Shared: k.Shared, actors: c.Actors, tasks: c.Tasks, objects: o.Table, resolver: c.Resolver,
	}
	c.ReconnectNotifier = &ReconnectNotifier{Shared: k.Shared, jobs: k.Jobs, actors: c.Actors, groups: c.Groups}
	c.PeerCopies = &PeerCopies{Shared: k.Shared, bySession: make(map[ownership.Session]map[id.Object]bool)}
	c.Drainer = &Drainer{
		Shared: k.Shared, recorder: k.Recorder, events: k.Events, jobs: k.Jobs, actors: c.Actors,
		notifier: c.ReconnectNotifier, copies: c.PeerCopies,
	}
	c.Sessions = &SessionServer{
		Shared: k.Shared, overflow: o.Overflow, activity: ob.Activity, storage: o.Storage, jobs: k.Jobs,
		workers: w.Table, output: w.Output, router: router,
	}

	// These components call each other, so one of each pair is created first.
	c.Templates.groups = c.Groups
	c.Tasks.actors = c.Actors
	c.Actors.resolver, c.Actors.names = c.Resolver, c.Names
	return c
}
