package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"runtime/debug"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/gcpace"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/artifact"
	"github.com/mobula-dev/mobula/nodemanager/oom"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
)

// Node is a node manager. It creates the components, and routes frames (frames.go), effects (effects.go,
// effects_lifecycle.go) and clean-up (teardown.go) to them. Its exported methods may be called from any goroutine.
type Node struct {
	*shared

	// The components, lowest layer first.
	loop           *eventLoop
	recorder       *recorder.Recorder
	status         *nodeStatus
	fanout         *stateapi.Peers
	artifacts      *artifact.Cache
	running        *runningTasks
	history        *taskHistory
	activity       *activityRecorder
	events         *eventLog
	tracing        *taskTracer
	jobs           *jobTable
	problems       *problemBoard
	overflow       *overflowStore
	storage        *storeDriver
	queries        *queryServer
	answers        *answerPacer
	objects        *objectTable
	workers        *workerTable
	usage          *usageSampler
	output         *workerOutput
	oomHost        *oomHost
	oom            *oom.Monitor
	envs           *envBuilder
	templates      *templateTable
	timeLimits     *timeLimiter
	tasks          *taskTable
	streams        *streamRouter
	kills          *killRecords
	actors         *actorTable
	follower       *jobFollower
	peers          *peerLinks
	reachability   *reachabilityProber
	shipper        *codeShipper
	locations      *locationTracker
	lenders        *lenderTable
	remote         *remoteObjects
	settler        *deathSettler
	keeper         *holdKeeper
	copies         *copyFinder
	remoteActors   *remoteActors
	locator        *actorLocator
	specs          *specKeeper
	router         *callRouter
	reconstruction *reconstructor
	spillback      *spillback
	groups         *placementGroups
	groupPlanner   *groupPlanner
	orphans        *orphanage
	orphanSearch   *orphanSearch
	orphanedGroups *orphanedGroups
	groupDirectory *groupDirectory
	reclaimer      *reclaimer
	collector      *handleCollector
	barrier        *commitBarrier
	lineageRecords *lineageRecords
	retries        *taskRetries
	resolver       *actorResolver
	names          *nameReclaimer
	orphanRouter   *orphanRouter
	hosts          *hostFinder
	handover       *actorHandover
	ownerTransfers *ownerTransfers
	takeOverSender *takeOverSender
	claimer        *objectClaimer
	renewer        *holdRenewer
	takeOverServer *takeOverServer
	durableFiles   *durableFiles
	durableCode    *durableCode
	durable        *durableActors
	driverRoutes   *driverRoutes
	restorer       *actorRestorer
	watcher        *nodeWatcher
	cycles         *cycleFinder
	dispatcher     *dispatcher
	adopter        *adopter
	mover          *driverMover
	drainer        *drainer
	explainer      *explainer
	lister         *lister
	reporter       *activityReporter
	inspector      *inspector
	stopper        *stopper
	limitWarner    *limitWarner
	statusBoard    *statusBoard
	sessions       *sessionServer

	cluster      clusterRoutes      // empty in an embedded node
	wake         *time.Timer        // calls tick
	schedEffects []scheduler.Effect // reused by schedulerEffects
}

// start opens the worker pool, starts the node's goroutines, and registers the node with the control plane.
func (n *Node) start(open func(*Node) (processes, error)) error {
	n.storage.init()
	if n.cfg.Network != nil {
		n.sched.SetSpillback(true)
	}
	if keepsDetached(n.shared) {
		if err := n.locations.open(); err != nil {
			return err
		}
	}
	n.wake = time.AfterFunc(time.Hour, n.tick)
	n.wake.Stop()
	pool, err := open(n)
	if err != nil {
		return err
	}
	if n.cfg.OfferTools != nil {
		n.cfg.OfferTools(pool)
	}
	if n.cfg.OwnProcess {
		// With a million queued tasks, Go would waste 400 MB.
		gcpace.Start(n.ctx, gcpace.Garbage{Min: 24 << 20, Max: 96 << 20})
		// Go's default, and a thread that waits for each process.
		debug.SetMaxThreads(10_000 + n.cfg.processesMax())
	}
	n.loop.locked(func() {
		n.workers.usePool(pool)
		n.loop.goBackground(n.recorder.Run)
		n.loop.goBackground(n.runControlEffects)
		if !n.cfg.inMemory {
			n.loop.goBackground(n.usage.run)
		}
		n.loop.goBackground(n.limitWarner.run)
		n.loop.goBackground(n.problems.run)
		if n.cfg.GPUMonitor != nil {
			n.loop.goBackground(func() { n.usage.watchGPUs(pool) })
		}
		if n.cluster.start != nil {
			n.cluster.start()
		}
		if n.cfg.CollectHandles {
			n.loop.goBackground(n.collector.run)
		}
		n.events.addRestart(n.cfg.PreviousEpoch)
		n.status.register()
	})
	return nil
}

// AttachState makes s serve this node's state. The node's sessions can then call the state API too.
func (n *Node) AttachState(s *stateapi.Server) {
	s.Attach(&stateapi.Node{
		ID:           n.id,
		Address:      cmp.Or(n.cfg.NetworkAddress, n.cfg.Address),
		Loop:         nodeLock{n.loop},
		Source:       n.lister,
		Peers:        n.fanout,
		Recorder:     n.recorder,
		ControlPlane: n.cfg.ControlPlane,
		Logs:         n.cfg.Logs,
		Explain:      n.explainer.explain,
		Drain:        n.drainer.drain,
		Inspect:      n.inspector,
		Stop:         n.stopper.stop,
		Statuses:     n.statusBoard.statuses,
		Activity:     n.reporter,
	})
	n.lister.setServer(s)
}

// Accept serves drivers that connect to the listener until it is closed.
func (n *Node) Accept(l net.Listener) error { return n.sessions.acceptDrivers(l) }

// ServeOwner serves the driver for which the node was started, on the connection that the node inherited. That driver
// needs no secret.
func (n *Node) ServeOwner(nc net.Conn) error { return n.sessions.receive(nc, &session{owner: true}) }

// Close closes all sessions, stops all workers, and waits for them. The worker pool limits how long that takes.
func (n *Node) Close() error {
	n.loop.beginEvent() // If the lease is over, the peers get no Goodbye.
	open, first := n.loop.beginClose()
	n.wake.Stop()
	n.loop.unlock()
	if !first {
		return nil
	}
	for _, s := range open {
		if s.worker == nil {
			if s.conn.Send(mobulav1.FrameKind_FRAME_KIND_GOODBYE,
				&mobulav1.Goodbye{Reason: "the node is shutting down"}) == nil {
				s.conn.TryFlush()
			}
		}
	}
	n.loop.dismiss()
	n.workers.awaitExits()
	err := n.workers.closePool()
	n.output.writeLate()
	for _, s := range open {
		s.conn.Fail(errShutdown)
	}
	n.durable.flush()
	n.jobs.flushEnds()
	n.loop.stopBackground()
	if n.cluster.closeLinks != nil {
		n.cluster.closeLinks()
	}
	n.peers.closeBulkClients()
	return errors.Join(err, n.locations.close(), n.overflow.close(), n.artifacts.Close())
}

// Membership returns what the node offers to the sender of its heartbeats.
func (n *Node) Membership() Membership {
	return Membership{
		shared:  n.shared,
		loop:    n.loop,
		status:  n.status,
		workers: n.workers,
		drainer: n.drainer,
		cycles:  n.cycles,
		settler: n.settler,
	}
}

// ServeNode serves a connection from another node until it closes. The node must have a Network.
func (n *Node) ServeNode(nc net.Conn, from id.Node, protocol string) error {
	if leaseIsOver(n.shared) {
		return errors.Join(errLeaseOver, nc.Close())
	}
	switch protocol {
	case ProtocolSession:
		return n.cluster.serveLinks(nc, from)
	case ProtocolBulk:
		stop := context.AfterFunc(n.ctx, func() { _ = nc.Close() }) // Closing makes Serve return.
		defer stop()
		return n.cluster.serveBulk(nc)
	default:
		return errors.Join(fmt.Errorf("a node does not speak %q", protocol), nc.Close())
	}
}

// startBackoffMax limits the pool's pause after a worker has failed to start. The scheduler paces such attempts itself,
// and gives up after a few. With the pool's full backoff of up to 30 s, tasks would learn only after minutes that they
// cannot run.
const startBackoffMax = 500 * time.Millisecond

// openPool opens the pool of real processes for a node.
func openPool(n *Node) (processes, error) {
	inherit := workerpool.DefaultInheritEnv()
	if n.cfg.MinimalWorkerEnv {
		inherit = workerpool.MinimalInheritEnv()
	}
	p, err := workerpool.Open(workerpool.Config{
		Notify:          func(e workerpool.Event) { n.processEvent(poolProcess{e.Process}, e.Exit) },
		Log:             n.output.onLine,
		Logs:            n.cfg.Logs,
		Logger:          n.cfg.Logger,
		OwnProcess:      n.cfg.OwnProcess,
		InheritEnv:      inherit,
		StartBackoffMax: startBackoffMax,
		ProcessesMax:    n.cfg.processesMax(),
		Dir:             n.directory(),
	})
	if err != nil {
		return nil, err
	}
	return pool{p}, nil
}
