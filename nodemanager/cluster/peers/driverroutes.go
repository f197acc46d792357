package peers

import (
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// driverDialPauseMax is the longest pause between two attempts to reach the node of a running driver.
const driverDialPauseMax = 4 * time.Second

// DriverRoutes keeps a route from a remote job to its driver, for output, warnings and code.
//
// That route is the driver link. At first it is the link that has brought the job to this node, which may lead to an
// intermediate node. When it closes, this node connects to the driver's node, for as long as the driver runs. The job
// does not depend on the route: JobFollower ends it.
//
// Invariant: driver links never form a cycle, because a replacement always leads to a node that has confirmed that it
// has the driver.
type DriverRoutes struct {
	*kernel.Shared
	jobs     *kernel.JobTable
	follower *JobFollower
	links    *Links
}

// OnLinkClosed is called when a job's driver link has closed. cause is the error for the work that the peer owned.
func (dr *DriverRoutes) OnLinkClosed(j *kernel.Job, cause *mobulav1.ErrorValue) {
	switch {
	case j.Ended(), j.OnlyCalls && useOtherCallLink(j):
	case dr.Loop.Closing(), j.OnlyCalls, !j.DriverNode.Known() && !j.Driverless():
		dr.jobs.Leave(j)
	default:
		dr.stopWorkOf(j, j.DriverLink, cause)
		dr.follower.Follow(j)
		if l := dr.dial(j); l != nil {
			dr.Loop.GoBackground(func() { dr.reconnect(j, l) })
		}
	}
}

// reconnect waits for a link to the driver's node, and dials again until the job needs no route. That is so at the
// latest when the node is declared dead. It runs without the lock.
func (dr *DriverRoutes) reconnect(j *kernel.Job, l *kernel.Link) {
	for retry := backoff.New(kernel.RecordRetry, driverDialPauseMax); l != nil; {
		<-transportOf(l).opened
		needed := false
		if dr.Loop.Locked(func() { needed = dr.needsRoute(j) }); !needed || !retry.Wait(dr.Ctx) {
			return
		}
		dr.Loop.Locked(func() { l = dr.dial(j) })
	}
}

// dial starts to open a link to the driver's node. It returns nil if the job needs no route.
func (dr *DriverRoutes) dial(j *kernel.Job) *kernel.Link {
	if !dr.needsRoute(j) {
		return nil
	}
	return dr.links.Connect(j, j.DriverNode.Node, j.DriverNode.Address)
}

// needsRoute reports whether this node must connect to a job's driver. If it has an open link to the driver's node,
// that becomes the driver link.
func (dr *DriverRoutes) needsRoute(j *kernel.Job) bool {
	if j.Ended() || j.Driverless() || j.DriverLink.Session != nil {
		return false
	}
	i := slices.IndexFunc(j.Links, func(l *kernel.Link) bool { return transportOf(l).toDriver && l.Session != nil })
	if i < 0 {
		return true
	}
	l := j.Links[i]
	if transportOf(l).replacesDriverLink { // No Hello has come over this link.
		l.Session.InheritLogs(j.Driver)
	}
	j.ReachDriverOver(l, l.Session)
	return false
}

// stopWorkOf stops the function tasks that the peer of a closed link owned on this node.
func (dr *DriverRoutes) stopWorkOf(j *kernel.Job, lost *kernel.Link, cause *mobulav1.ErrorValue) {
	var tasks []*lifecycle.Task
	unfinished := dr.jobs.Unfinished(j, func(*scheduler.Class) bool { return true })
	for _, t := range slices.SortedFunc(slices.Values(unfinished), kernel.CompareTasks) {
		if t.From.Link == lost {
			tasks = append(tasks, &t.Task)
		}
	}
	dr.Lifecycle.OwnerGone(tasks, cause, dr.Loop.Now())
	dr.Loop.ApplyLifecycleEffects()
}

// driverNodeOf returns the driver's node that a peer names in its Hello.
func driverNodeOf(h *mobulav1.Hello) kernel.DriverNode {
	node, err := id.FromBytes[id.Node](h.GetDriverNodeId())
	if err != nil {
		return kernel.DriverNode{}
	}
	return kernel.DriverNode{
		Node: node, Address: h.GetDriverNodeAddress(), Epoch: h.GetDriverNodeEpoch(), PID: h.GetDriverPid(),
	}
}

// describeDriverNode names the driver's node in the Hello of a link that the node self opens.
func describeDriverNode(l *kernel.Link, h *mobulav1.Hello, self kernel.DriverNode) {
	j, o := l.Job, l.Job.DriverNode
	switch {
	case j.DriverLink == nil && j.Driver != nil:
		o = self
		o.PID = j.Driver.PID
	case j.Driverless():
		if j.DriverLink == nil {
			o = self
		}
	case j.DriverLink != nil && j.DriverLink.Session == nil && l.Node == o.Node:
		transportOf(l).noteReplacement()
		h.ReplacesHome = true
		h.SendsExecutable = false // The driver's node has the executable.
	}
	if o.Known() {
		h.DriverNodeId, h.DriverNodeAddress, h.DriverNodeEpoch, h.DriverPid = o.Node[:], o.Address, o.Epoch, o.PID
	}
}

// acceptsLink reports whether a job that is already on this node accepts a link that a peer opens with a Hello.
// driverHere says that the peer regards this node as the driver's node.
func acceptsLink(j *kernel.Job, h *mobulav1.Hello, driverHere bool) bool {
	switch {
	case j.Ended():
		return false
	case j.DriverLink == nil:
		return driverHere || h.GetForCalls() || j.Driverless()
	default:
		return !h.GetReplacesHome() // The driver has exited, and another node has brought the job back here.
	}
}
