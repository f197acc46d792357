package service

import (
	"context"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/activity"
	"github.com/mobula-dev/mobula/nodemanager/artifact"
	"github.com/mobula-dev/mobula/nodemanager/oom"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
)

// wire creates the components, lowest layer first. stop cancels the context of the node.
//
//nolint:funlen // It is a list without branches, with one line for each link.
func (n *Node) wire(stop context.CancelFunc, archiver artifact.Archiver) {
	n.loop = &eventLoop{
		shared:    n.shared,
		stop:      stop,
		dismissed: make(chan struct{}),
		sessions:  make(map[ownership.Session]*session),
	}
	n.recorder = recorder.New(n.ctx, n.cfg.ControlPlane, senderOf(n.shared), nodeLock{n.loop}, n.log)
	n.status = &nodeStatus{
		shared:   n.shared,
		reserved: make(chan struct{}, 1),
		recorder: n.recorder,
	}
	n.fanout = stateapi.NewPeers(n.ctx, n.id, n.stateDialer(), n.limits.peer, n.recorder, nodeLock{n.loop})
	n.artifacts = artifact.New(artifact.Config{
		NodeDir:  n.directory(),
		Logger:   n.log,
		Archiver: archiver,
		Connect:  func(node id.Node, address string) artifact.Peer { return n.transferClient(node, address) },
	})
	n.running = new(runningTasks)
	n.history = newTaskHistory(n.loop, n.running)
	n.activity = newActivityRecorder(n.shared, n.loop, n.running, n.history)
	n.events = &eventLog{
		shared: n.shared,
		loop:   n.loop,
		recent: activity.NewRing[*mobulav1.EventInfo](eventsMax),
	}
	n.tracing = &taskTracer{
		shared:  n.shared,
		loop:    n.loop,
		running: n.running,
	}
	n.jobs = &jobTable{
		shared:    n.shared,
		events:    n.events,
		loop:      n.loop,
		recorder:  n.recorder,
		artifacts: n.artifacts,
		byID:      make(map[id.Job]*job),
	}
	n.problems = &problemBoard{
		shared:   n.shared,
		loop:     n.loop,
		recorder: n.recorder,
		events:   n.events,
		jobs:     n.jobs,
	}
	n.overflow = &overflowStore{
		shared: n.shared,
		loop:   n.loop,
		jobs:   n.jobs,
		places: make(map[*ownership.Value]batchPlace),
	}
	n.storage = &storeDriver{
		shared:   n.shared,
		problems: n.problems,
		loop:     n.loop,
		overflow: n.overflow,
		reads:    make(map[id.Object][]func()),
	}
	n.queries = &queryServer{
		shared:   n.shared,
		loop:     n.loop,
		recorder: n.recorder,
	}
	n.answers = &answerPacer{
		shared:   n.shared,
		loop:     n.loop,
		overflow: n.overflow,
	}
	n.objects = &objectTable{
		shared:   n.shared,
		loop:     n.loop,
		overflow: n.overflow,
		storage:  n.storage,
		answers:  n.answers,
	}
	n.workers = &workerTable{
		shared:      n.shared,
		loop:        n.loop,
		byID:        make(map[id.Worker]*worker),
		startErrors: make(map[id.Job]*mobulav1.ErrorValue),
	}
	n.usage = &usageSampler{
		shared:   n.shared,
		loop:     n.loop,
		activity: n.activity,
		events:   n.events,
		workers:  n.workers,
		series:   activity.NewSeries(),
	}
	n.output = &workerOutput{
		shared:  n.shared,
		loop:    n.loop,
		workers: n.workers,
	}
	n.oomHost = &oomHost{
		shared:  n.shared,
		loop:    n.loop,
		running: n.running,
		workers: n.workers,
	}
	n.oom = oom.New(n.cfg.Memory, nodeLock{n.loop}, n.oomHost, n.log)
	n.envs = &envBuilder{
		shared:    n.shared,
		loop:      n.loop,
		artifacts: n.artifacts,
		workers:   n.workers,
	}
	n.templates = &templateTable{
		shared:    n.shared,
		loop:      n.loop,
		overflow:  n.overflow,
		artifacts: n.artifacts,
		objects:   n.objects,
		workers:   n.workers,
		envs:      n.envs,
	}
	n.timeLimits = &timeLimiter{
		shared:  n.shared,
		loop:    n.loop,
		running: n.running,
	}
	n.tasks = &taskTable{
		shared:    n.shared,
		activity:  n.activity,
		loop:      n.loop,
		running:   n.running,
		history:   n.history,
		jobs:      n.jobs,
		objects:   n.objects,
		envs:      n.envs,
		templates: n.templates,
		children:  make(map[uint64]family),
		paused:    make(map[*task]*time.Timer),
	}
	n.streams = &streamRouter{
		shared:  n.shared,
		loop:    n.loop,
		running: n.running,
		storage: n.storage,
		objects: n.objects,
		workers: n.workers,
	}
	n.kills = &killRecords{
		shared:   n.shared,
		loop:     n.loop,
		recorder: n.recorder,
	}
	n.actors = &actorTable{
		kills:       n.kills,
		shared:      n.shared,
		loop:        n.loop,
		recorder:    n.recorder,
		jobs:        n.jobs,
		objects:     n.objects,
		templates:   n.templates,
		tasks:       n.tasks,
		byID:        make(map[id.Actor]*actor),
		peerAliases: make(map[id.Actor]id.Actor),
		created:     make(chan struct{}, 1),
	}
	n.follower = &jobFollower{
		shared:   n.shared,
		loop:     n.loop,
		recorder: n.recorder,
		jobs:     n.jobs,
	}
	n.peers = &peerLinks{
		follower:    n.follower,
		shared:      n.shared,
		loop:        n.loop,
		storage:     n.storage,
		jobs:        n.jobs,
		unavailable: make(map[id.Node]string),
		bulk:        make(map[id.Node]bulkClient),
	}
	n.reachability = &reachabilityProber{
		shared:   n.shared,
		loop:     n.loop,
		problems: n.problems,
		peers:    n.peers,
		suspects: make(map[id.Node]bool),
	}
	n.shipper = &codeShipper{
		shared:    n.shared,
		loop:      n.loop,
		artifacts: n.artifacts,
		queries:   n.queries,
		peers:     n.peers,
	}
	n.locations = &locationTracker{
		shared:    n.shared,
		loop:      n.loop,
		objects:   n.objects,
		peers:     n.peers,
		byID:      make(map[id.Object]*trackedValue),
		downloads: make(map[*pull]struct{}),
	}
	n.lenders = &lenderTable{
		shared:   n.shared,
		loop:     n.loop,
		byObject: make(map[*ownership.Object]lender),
	}
	n.remote = &remoteObjects{
		shared:    n.shared,
		loop:      n.loop,
		overflow:  n.overflow,
		answers:   n.answers,
		storage:   n.storage,
		objects:   n.objects,
		actors:    n.actors,
		peers:     n.peers,
		locations: n.locations,
		byID:      make(map[id.Object]*remoteObject),
		lenders:   n.lenders,
	}
	n.settler = &deathSettler{
		shared:     n.shared,
		loop:       n.loop,
		status:     n.status,
		peers:      n.peers,
		unfinished: make(map[*link]*unfinishedRenewals),
	}
	n.keeper = &holdKeeper{
		shared:    n.shared,
		loop:      n.loop,
		objects:   n.objects,
		templates: n.templates,
		peers:     n.peers,
		settler:   n.settler,
		kept:      make(map[ownership.Session]*link),
	}
	n.copies = &copyFinder{
		shared:    n.shared,
		loop:      n.loop,
		objects:   n.objects,
		peers:     n.peers,
		locations: n.locations,
		remote:    n.remote,
		keeper:    n.keeper,
		searches:  make(map[*link]int),
	}
	n.remoteActors = &remoteActors{
		shared:  n.shared,
		loop:    n.loop,
		answers: n.answers,
		actors:  n.actors,
	}
	n.locator = &actorLocator{
		shared: n.shared,
		loop:   n.loop,
		actors: n.actors,
		peers:  n.peers,
		remote: n.remote,
		latest: make(map[id.Actor]located),
	}
	n.specs = &specKeeper{
		shared:  n.shared,
		loop:    n.loop,
		queries: n.queries,
		actors:  n.actors,
		peers:   n.peers,
		asked:   make(map[*actor]*keptSpec),
		kept:    make(map[specKey][]*actor),
	}
	n.router = &callRouter{
		peers:        n.peers,
		jobs:         n.jobs,
		specs:        n.specs,
		shared:       n.shared,
		loop:         n.loop,
		actors:       n.actors,
		remote:       n.remote,
		remoteActors: n.remoteActors,
		locator:      n.locator,
		byActor:      make(map[routeKey]*route),
		byHandle:     make(map[*ownership.Object][]*route),
	}
	n.reconstruction = &reconstructor{
		copies:    n.copies,
		queries:   n.queries,
		peers:     n.peers,
		specs:     n.specs,
		router:    n.router,
		shared:    n.shared,
		loop:      n.loop,
		objects:   n.objects,
		templates: n.templates,
		tasks:     n.tasks,
		actors:    n.actors,
		remote:    n.remote,
	}
	n.spillback = &spillback{
		shared:         n.shared,
		loop:           n.loop,
		tracing:        n.tracing,
		jobs:           n.jobs,
		objects:        n.objects,
		templates:      n.templates,
		tasks:          n.tasks,
		streams:        n.streams,
		actors:         n.actors,
		peers:          n.peers,
		remote:         n.remote,
		remoteActors:   n.remoteActors,
		reconstruction: n.reconstruction,
	}
	n.groups = &placementGroups{
		shared:    n.shared,
		loop:      n.loop,
		status:    n.status,
		jobs:      n.jobs,
		tasks:     n.tasks,
		actors:    n.actors,
		spillback: n.spillback,
		byID:      make(map[[16]byte]*placementGroup),
		shares:    make(map[id.Job]*groupShare),
	}
	n.groupPlanner = &groupPlanner{
		shared:   n.shared,
		loop:     n.loop,
		recorder: n.recorder,
		jobs:     n.jobs,
		groups:   n.groups,
	}
	n.orphans = &orphanage{
		lenders:   n.lenders,
		router:    n.router,
		shared:    n.shared,
		loop:      n.loop,
		jobs:      n.jobs,
		tasks:     n.tasks,
		actors:    n.actors,
		remote:    n.remote,
		undecided: make(chan struct{}, 1),
	}
	n.orphanSearch = &orphanSearch{
		shared:  n.shared,
		loop:    n.loop,
		queries: n.queries,
		peers:   n.peers,
		orphans: n.orphans,
	}
	n.orphanedGroups = &orphanedGroups{
		shared:  n.shared,
		loop:    n.loop,
		tasks:   n.tasks,
		actors:  n.actors,
		peers:   n.peers,
		groups:  n.groups,
		jobs:    n.jobs,
		planner: n.groupPlanner,
	}
	n.groupDirectory = &groupDirectory{
		shared:     n.shared,
		loop:       n.loop,
		recorder:   n.recorder,
		jobs:       n.jobs,
		queries:    n.queries,
		spillback:  n.spillback,
		groups:     n.groups,
		planner:    n.groupPlanner,
		orphans:    n.orphanedGroups,
		records:    make(map[[16]byte]*mobulav1.GroupRecord),
		nodeLabels: make(map[id.Node]map[string]string),
	}
	n.reclaimer = &reclaimer{
		shared: n.shared,
		loop:   n.loop,
		jobs:   n.jobs,
		actors: n.actors,
	}
	n.collector = &handleCollector{
		shared:    n.shared,
		reclaimer: n.reclaimer,
		loop:      n.loop,
		actors:    n.actors,
		groups:    n.groups,
	}
	n.barrier = &commitBarrier{
		shared:   n.shared,
		loop:     n.loop,
		recorder: n.recorder,
		answers:  n.answers,
	}
	n.lineageRecords = &lineageRecords{
		loop:     n.loop,
		remote:   n.remote,
		shared:   n.shared,
		overflow: n.overflow,
		recorder: n.recorder,
		jobs:     n.jobs,
		barrier:  n.barrier,
	}
	n.retries = &taskRetries{
		shared:         n.shared,
		loop:           n.loop,
		queries:        n.queries,
		tasks:          n.tasks,
		peers:          n.peers,
		lineageRecords: n.lineageRecords,
	}
	n.resolver = &actorResolver{
		shared:       n.shared,
		loop:         n.loop,
		recorder:     n.recorder,
		objects:      n.objects,
		actors:       n.actors,
		peers:        n.peers,
		remote:       n.remote,
		remoteActors: n.remoteActors,
	}
	n.names = &nameReclaimer{
		shared:   n.shared,
		loop:     n.loop,
		recorder: n.recorder,
		queries:  n.queries,
		actors:   n.actors,
		peers:    n.peers,
		orphans:  n.orphans,
		resolver: n.resolver,
	}
	n.orphanRouter = &orphanRouter{
		shared:  n.shared,
		queries: n.queries,
		orphans: n.orphans,
		search:  n.orphanSearch,
		groups:  n.orphanedGroups,
		names:   n.names,
	}
	n.hosts = &hostFinder{
		shared:  n.shared,
		loop:    n.loop,
		objects: n.objects,
		actors:  n.actors,
		peers:   n.peers,
		remote:  n.remote,
		settler: n.settler,
	}
	n.handover = &actorHandover{
		shared:   n.shared,
		loop:     n.loop,
		recorder: n.recorder,
		workers:  n.workers,
		actors:   n.actors,
		peers:    n.peers,
		settler:  n.settler,
		orphans:  n.orphans,
		records:  n.lineageRecords,
	}
	n.ownerTransfers = &ownerTransfers{
		shared:         n.shared,
		loop:           n.loop,
		overflow:       n.overflow,
		recorder:       n.recorder,
		artifacts:      n.artifacts,
		objects:        n.objects,
		templates:      n.templates,
		tasks:          n.tasks,
		actors:         n.actors,
		remote:         n.remote,
		remoteActors:   n.remoteActors,
		reconstruction: n.reconstruction,
		orphans:        n.orphans,
	}
	n.takeOverSender = &takeOverSender{
		shared:   n.shared,
		loop:     n.loop,
		recorder: n.recorder,
		jobs:     n.jobs,
		peers:    n.peers,
	}
	n.claimer = &objectClaimer{
		sender:         n.takeOverSender,
		jobs:           n.jobs,
		shared:         n.shared,
		loop:           n.loop,
		recorder:       n.recorder,
		peers:          n.peers,
		settler:        n.settler,
		lineageRecords: n.lineageRecords,
		ownerTransfers: n.ownerTransfers,
	}
	n.renewer = &holdRenewer{
		claimer:        n.claimer,
		lineageRecords: n.lineageRecords,
		lenders:        n.lenders,
		shared:         n.shared,
		loop:           n.loop,
		objects:        n.objects,
		actors:         n.actors,
		peers:          n.peers,
		remote:         n.remote,
		remoteActors:   n.remoteActors,
		ownerTransfers: n.ownerTransfers,
		settler:        n.settler,
		copies:         n.copies,
		byObject:       make(map[*ownership.Object]*renewal),
		queues:         make(map[peerref.Ref][]*renewal),
	}
	n.takeOverServer = &takeOverServer{
		shared:         n.shared,
		loop:           n.loop,
		jobs:           n.jobs,
		queries:        n.queries,
		ownerTransfers: n.ownerTransfers,
		renewer:        n.renewer,
	}
	n.durableFiles = &durableFiles{
		shared:    n.shared,
		loop:      n.loop,
		recorder:  n.recorder,
		artifacts: n.artifacts,
		jobs:      n.jobs,
		workers:   n.workers,
		turn:      make(chan struct{}, 1),
	}
	n.durableCode = &durableCode{
		shared:    n.shared,
		loop:      n.loop,
		recorder:  n.recorder,
		objects:   n.objects,
		locations: n.locations,
		files:     n.durableFiles,
		restored:  make(map[string]*ownership.Object),
	}
	n.durable = &durableActors{
		remote:         n.remote,
		shared:         n.shared,
		loop:           n.loop,
		overflow:       n.overflow,
		recorder:       n.recorder,
		groups:         n.groupDirectory,
		files:          n.durableFiles,
		code:           n.durableCode,
		jobs:           n.jobs,
		actors:         n.actors,
		peers:          n.peers,
		spillback:      n.spillback,
		lineageRecords: n.lineageRecords,
	}
	n.driverRoutes = &driverRoutes{
		shared:   n.shared,
		loop:     n.loop,
		jobs:     n.jobs,
		follower: n.follower,
		peers:    n.peers,
	}
	n.restorer = &actorRestorer{
		shared:         n.shared,
		loop:           n.loop,
		recorder:       n.recorder,
		jobs:           n.jobs,
		actors:         n.actors,
		follower:       n.follower,
		peers:          n.peers,
		groups:         n.groupDirectory,
		ownerTransfers: n.ownerTransfers,
		renewer:        n.renewer,
		files:          n.durableFiles,
		code:           n.durableCode,
		durable:        n.durable,
		driverRoutes:   n.driverRoutes,
	}
	n.watcher = &nodeWatcher{
		handover: n.handover,
		renewer:  n.renewer,
		settler:  n.settler,
		shared:   n.shared,
		loop:     n.loop,
		jobs:     n.jobs,
		peers:    n.peers,
		groups:   n.groupDirectory,
	}
	n.cycles = &cycleFinder{
		lenders:        n.lenders,
		shared:         n.shared,
		loop:           n.loop,
		jobs:           n.jobs,
		queries:        n.queries,
		actors:         n.actors,
		peers:          n.peers,
		remote:         n.remote,
		ownerTransfers: n.ownerTransfers,
	}
	n.dispatcher = &dispatcher{
		shared:     n.shared,
		timeLimits: n.timeLimits,
		activity:   n.activity,
		loop:       n.loop,
		overflow:   n.overflow,
		running:    n.running,
		tracing:    n.tracing,
		storage:    n.storage,
		objects:    n.objects,
		workers:    n.workers,
		oom:        n.oom,
		envs:       n.envs,
		tasks:      n.tasks,
		streams:    n.streams,
		actors:     n.actors,
		remote:     n.remote,
	}
	n.adopter = &adopter{
		shared:         n.shared,
		loop:           n.loop,
		actors:         n.actors,
		tasks:          n.tasks,
		objects:        n.objects,
		peers:          n.peers,
		remote:         n.remote,
		resolver:       n.resolver,
		ownerTransfers: n.ownerTransfers,
		renewer:        n.renewer,
	}
	n.mover = &driverMover{
		router: n.router,
		shared: n.shared,
		loop:   n.loop,
		jobs:   n.jobs,
		actors: n.actors,
		groups: n.groupDirectory,
	}
	n.drainer = &drainer{
		renewer:  n.renewer,
		shared:   n.shared,
		mover:    n.mover,
		events:   n.events,
		durable:  n.durable,
		loop:     n.loop,
		recorder: n.recorder,
		jobs:     n.jobs,
		actors:   n.actors,
		remote:   n.remote,
	}
	n.explainer = &explainer{
		orphans:  n.orphans,
		shared:   n.shared,
		problems: n.problems,
		loop:     n.loop,
		fanout:   n.fanout,
		running:  n.running,
		jobs:     n.jobs,
		objects:  n.objects,
		envs:     n.envs,
		actors:   n.actors,
		router:   n.router,
		remote:   n.remote,
	}
	n.lister = &lister{
		shared:    n.shared,
		problems:  n.problems,
		events:    n.events,
		activity:  n.activity,
		loop:      n.loop,
		running:   n.running,
		history:   n.history,
		jobs:      n.jobs,
		workers:   n.workers,
		actors:    n.actors,
		locations: n.locations,
		remote:    n.remote,
		groups:    n.groups,
		drainer:   n.drainer,
	}
	n.reporter = &activityReporter{
		shared:    n.shared,
		loop:      n.loop,
		history:   n.history,
		activity:  n.activity,
		jobs:      n.jobs,
		workers:   n.workers,
		usage:     n.usage,
		envs:      n.envs,
		actors:    n.actors,
		router:    n.router,
		spillback: n.spillback,
		groups:    n.groups,
		explainer: n.explainer,
		lister:    n.lister,
	}
	n.inspector = &inspector{
		shared:  n.shared,
		loop:    n.loop,
		running: n.running,
		workers: n.workers,
		actors:  n.actors,
		remote:  n.remote,
		lister:  n.lister,
	}
	n.stopper = &stopper{
		shared: n.shared,
		loop:   n.loop,
		jobs:   n.jobs,
		tasks:  n.tasks,
		actors: n.actors,
	}
	n.limitWarner = &limitWarner{
		shared:    n.shared,
		loop:      n.loop,
		jobs:      n.jobs,
		envs:      n.envs,
		overflow:  n.overflow,
		locations: n.locations,
		waits:     make(map[limitWait]waitSample),
	}
	n.statusBoard = &statusBoard{
		shared: n.shared,
		loop:   n.loop,
	}
	n.sessions = &sessionServer{
		shared:    n.shared,
		drainer:   n.drainer,
		activity:  n.activity,
		loop:      n.loop,
		overflow:  n.overflow,
		artifacts: n.artifacts,
		storage:   n.storage,
		jobs:      n.jobs,
		workers:   n.workers,
		output:    n.output,
		peers:     n.peers,
		follower:  n.follower,
	}
}

// wireUpward gives each component the interfaces and functions through which it calls higher layers.
// tests/importrules limits their number.
func (n *Node) wireUpward() {
	n.loop.applyEffects = n.applyEffects
	n.loop.lifecycleEffect = n.lifecycleEffect
	n.storage.locations = n.locations
	n.storage.dispatcher = n.dispatcher
	n.jobs.drainer = n.drainer
	n.answers.send = n.objects.deliverNow
	n.objects.remote = n.remote
	n.workers.envs = n.envs
	n.oomHost.remote = n.remote
	n.envs.tasks = n.tasks
	n.envs.shipper = n.shipper
	n.templates.spillback = n.spillback
	n.templates.groups = n.groups
	n.tasks.actors = n.actors
	n.tasks.remote = n.remote
	n.tasks.reconstruction = n.reconstruction
	n.tasks.spillback = n.spillback
	n.tasks.lineageRecords = n.lineageRecords
	n.streams.remote = n.remote
	n.streams.reconstruction = n.reconstruction
	n.actors.remote = n.remote
	n.actors.router = n.router
	n.actors.lineageRecords = n.lineageRecords
	n.actors.durable = n.durable
	n.actors.handover = n.handover
	n.actors.resolver = n.names
	n.peers.spillback = n.spillback
	n.peers.sessions = n.sessions
	n.locations.remote = n.remote
	n.remote.reconstruction = n.reconstruction
	n.remote.renewer = n.renewer
	n.remote.spillback = n.spillback
	n.remote.lineageRecords = n.lineageRecords
	n.spillback.drainer = n.drainer
	n.groups.directory = n.groupDirectory
	n.dispatcher.explainer = n.explainer
	n.sessions.applyEffects = n.applyEffects
	n.sessions.frames = n.frames
	n.sessions.sessionEnded = n.sessionEnded
}

// timeEvents makes every event report for how long it has held the lock.
func timeEvents(loop *eventLoop, sessions *sessionServer, held func(time.Duration)) {
	timed := timedEffects(loop, loop.applyEffects, held)
	loop.applyEffects, sessions.applyEffects = timed, timed
}
