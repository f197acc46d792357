package service

import (
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// driverDialPauseMax is the longest pause between two attempts to reach the node of a running driver.
const driverDialPauseMax = 4 * time.Second

// driverRoutes keeps a route from a remote job to its driver, for output, warnings and code.
//
// That route is the driver link. At first it is the link that has brought the job to this node, which may lead to an
// intermediate node. When it closes, this node connects to the driver's node, for as long as the driver runs. The job
// does not depend on the route: jobFollower ends it.
//
// Invariant: driver links never form a cycle, because a replacement always leads to a node that has confirmed that it
// has the driver.
type driverRoutes struct {
	*shared
	loop     *eventLoop
	jobs     *jobTable
	follower *jobFollower
	peers    *peerLinks
}

// onLinkClosed is called when a job's driver link has closed. cause is the error for the work that the peer owned.
func (dr *driverRoutes) onLinkClosed(j *job, cause *mobulav1.ErrorValue) {
	switch {
	case j.Ended(), j.spillback.onlyCalls && j.useOtherCallLink():
	case dr.loop.closing(), j.spillback.onlyCalls, !j.driverNode.known() && !j.Driverless():
		dr.jobs.leave(j)
	default:
		dr.stopWorkOf(j, j.driverLink, cause)
		dr.follower.follow(j)
		if l := dr.dial(j); l != nil {
			dr.loop.goBackground(func() { dr.reconnect(j, l) })
		}
	}
}

// reconnect waits for a link to the driver's node, and dials again until the job needs no route. That is so at the
// latest when the node is declared dead. It runs without the lock.
func (dr *driverRoutes) reconnect(j *job, l *link) {
	for retry := backoff.New(recordRetry, driverDialPauseMax); l != nil; {
		<-l.opened
		needed := false
		if dr.loop.locked(func() { needed = dr.needsRoute(j) }); !needed || !retry.Wait(dr.ctx) {
			return
		}
		dr.loop.locked(func() { l = dr.dial(j) })
	}
}

// dial starts to open a link to the driver's node. It returns nil if the job needs no route.
func (dr *driverRoutes) dial(j *job) *link {
	if !dr.needsRoute(j) {
		return nil
	}
	return dr.peers.connect(j, j.driverNode.node, j.driverNode.address, 0)
}

// needsRoute reports whether this node must connect to a job's driver. If it has an open link to the driver's node,
// that becomes the driver link.
func (dr *driverRoutes) needsRoute(j *job) bool {
	if j.Ended() || j.Driverless() || j.driverLink.session != nil {
		return false
	}
	i := slices.IndexFunc(j.links, func(l *link) bool { return l.toDriver && l.session != nil })
	if i < 0 {
		return true
	}
	l := j.links[i]
	if l.replacesDriverLink { // No Hello has come over this link.
		l.session.inheritLogs(j.driver)
	}
	j.reachDriverOver(l, l.session)
	return false
}

// stopWorkOf stops the function tasks that the peer of a closed link owned on this node.
func (dr *driverRoutes) stopWorkOf(j *job, lost *link, cause *mobulav1.ErrorValue) {
	var tasks []*lifecycle.Task
	for _, t := range slices.SortedFunc(slices.Values(j.unfinished(func(*scheduler.Class) bool { return true })),
		byID) {
		if t.from.link == lost {
			tasks = append(tasks, &t.Task)
		}
	}
	dr.lifecycle.OwnerGone(tasks, cause, dr.loop.now())
	dr.loop.applyLifecycleEffects()
}

// driverNode is the node of a job's driver. The zero value means that the job has no such node any more, or has never
// had a driver.
type driverNode struct {
	node     id.Node
	address  string
	epoch    uint64
	pid      int32 // of the driver
	recorded bool  // this node has recorded the job's start for the driver's node
}

func (o driverNode) known() bool { return o.node != id.Node{} }

// driverNodeOf returns the driver's node that a peer names in its Hello.
func driverNodeOf(h *mobulav1.Hello) driverNode {
	node, err := id.FromBytes[id.Node](h.GetDriverNodeId())
	if err != nil {
		return driverNode{}
	}
	return driverNode{
		node: node, address: h.GetDriverNodeAddress(), epoch: h.GetDriverNodeEpoch(), pid: h.GetDriverPid(),
	}
}

// describeDriverNode names the driver's node in the Hello of a link that the node self opens.
func (l *link) describeDriverNode(h *mobulav1.Hello, self driverNode) {
	j, o := l.job, l.job.driverNode
	switch {
	case j.driverLink == nil && j.driver != nil:
		o = self
		o.pid = j.driver.pid
	case j.Driverless():
		if j.driverLink == nil {
			o = self
		}
	case j.driverLink != nil && j.driverLink.session == nil && l.node == o.node:
		l.replacesDriverLink, l.toDriver, h.ReplacesHome = true, true, true
		h.SendsExecutable = false // The driver's node has the executable.
	}
	if o.known() {
		h.DriverNodeId, h.DriverNodeAddress, h.DriverNodeEpoch, h.DriverPid = o.node[:], o.address, o.epoch, o.pid
	}
}

// acceptsLink reports whether a job that is already on this node accepts a link that a peer opens with a Hello.
// driverHere says that the peer regards this node as the driver's node.
func (j *job) acceptsLink(h *mobulav1.Hello, driverHere bool) bool {
	switch {
	case j.Ended():
		return false
	case j.driverLink == nil:
		return driverHere || h.GetForCalls() || j.Driverless()
	default:
		return !h.GetReplacesHome() // The driver has exited, and another node has brought the job back here.
	}
}
