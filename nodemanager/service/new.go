package service

import (
	"context"
	"errors"
	"fmt"
	"net"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/artifact"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/transfer"
)

// clusterRoutes are the entry points of the code that a node runs only if it has a Network or is Persistent.
// NewEmbedded does not set them, so the linker leaves that code out of users' executables. The routes are part of Node,
// and not a component.
type clusterRoutes struct {
	start         func() // starts the goroutines, with the lock held
	frame         func(s *session, kind mobulav1.FrameKind, payload []byte) (handled bool, err error)
	effect        func(l *link, e lifecycle.Effect) (handled bool)
	linkEnded     func(l *link, err error)
	forwardExcess func(*scheduler.Class)
	serveBulk     func(net.Conn) error
	serveLinks    func(nc net.Conn, from id.Node) error
	closeLinks    func()
	announceRetry func(t *task)
	peerQuery     func(s *session, q *mobulav1.Query, r *mobulav1.Reply) (handled bool)
	reroute       func(a *actor)
	followJob     func(j *job)
	placeActor    func(actor []byte)
	holderGone    func(o *ownership.Object)
	reattach      func(s *session, question []byte, r *mobulav1.Reply)
	locateActor   func(question []byte, r *mobulav1.Reply)
	prepareCalls  func(j *job, aid id.Actor) // runs without the lock
}

// New starts a node. The caller must close it.
func New(cfg Config) (*Node, error) { return newNode(cfg, openPool) }

// NewEmbedded is like New, for a node that has no peers and keeps nothing after it stops.
func NewEmbedded(cfg Config) (*Node, error) {
	if cfg.Network != nil || cfg.Persistent || cfg.HeartbeatInterval > 0 {
		return nil, errors.New("configure node: an embedded node can neither join a cluster nor be persistent")
	}
	_, start, err := assemble(cfg, nil, openPool)
	if err != nil {
		return nil, err
	}
	return start()
}

// newNode starts a node whose worker processes come from the pool that open returns.
func newNode(cfg Config, open func(*Node) (processes, error)) (*Node, error) {
	n, start, err := assemble(cfg, artifact.Tar{}, open)
	if err != nil {
		return nil, err
	}
	n.peering = allPeeringMethods()
	n.cluster = clusterRoutes{
		reroute: n.router.onRefused, locateActor: n.locator.onQuery, prepareCalls: n.locator.prepare,
		holderGone: n.handover.onReleased, reattach: n.handover.onReattach,
		frame: n.linkFrame, effect: n.linkEffect, linkEnded: n.linkEnded, forwardExcess: n.spillback.forwardExcess,
		serveBulk: func(nc net.Conn) error { return transfer.Serve(nc, n.transferSource) },
	}
	channels := n.peers.openPool(n.sessions.serveChannel)
	n.cluster.serveLinks, n.cluster.closeLinks = channels.Accept, channels.Close
	n.cluster.announceRetry, n.cluster.followJob, n.cluster.placeActor = n.retries.announce,
		n.follower.follow, n.restorer.onOffer
	n.cluster.peerQuery = func(s *session, q *mobulav1.Query, r *mobulav1.Reply) bool {
		return n.orphanRouter.onQuery(s, q, r) || n.retries.onQuery(s, q, r) || n.specs.onQuery(s, q, r) ||
			n.reconstruction.onQuery(s, q, r) ||
			n.takeOverServer.onQuery(s, q, r)
	}
	n.cluster.start = func() {
		if n.cfg.Network != nil {
			n.loop.goBackground(n.watcher.run)
			n.loop.goBackground(n.reachability.run)
			n.loop.goBackground(n.orphanSearch.run)
		}
		if keepsDetached(n.shared) {
			n.loop.goBackground(n.groupDirectory.run)
		}
		if n.cfg.Persistent {
			n.durableFiles.collectLater()
		}
	}
	return start()
}

// assemble creates a node's components. The caller must then call start.
func assemble(
	cfg Config, archiver artifact.Archiver, open func(*Node) (processes, error),
) (n *Node, start func() (*Node, error), err error) {
	ctx, cancel := context.WithCancel(context.Background())
	sh, err := newShared(ctx, cfg)
	if err != nil {
		cancel()
		return nil, nil, fmt.Errorf("configure node: %w", err)
	}
	n = &Node{shared: sh}
	n.wire(cancel, archiver)
	n.wireUpward()
	return n, func() (*Node, error) {
		if err := n.start(open); err != nil {
			cancel()
			return nil, fmt.Errorf("configure node: %w", err)
		}
		return n, nil
	}, nil
}
