package service

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
)

// driverRelinker keeps a remote job running on this node after its driver link has closed.
//
// The driver link is the link that brought the job to this node. If a nested task brought it, that link leads to an intermediate node, and
// only through that node to the driver. When such a link closes, this node cannot tell whether the job has ended or the intermediate node
// has left. So it connects to the driver's node and makes the new link the driver link. The job ends here only if the driver's node refuses
// or cannot be reached.
//
// Invariant: driver links never form a cycle, because a replacement always leads to a node that has confirmed that it has the driver.
type driverRelinker struct {
	*shared
	loop   *eventLoop
	jobs   *jobTable
	actors *actorTable
	peers  *peerLinks
	groups *placementGroups
}

// onLinkClosed is called when a job's driver link has closed. cause is the error for the work that the lost node owned, and err is the
// error of the link.
func (dr *driverRelinker) onLinkClosed(j *job, cause *mobulav1.ErrorValue, err error) {
	if j.spillback.onlyCalls && j.useOtherCallLink() {
		return
	}
	if dr.loop.closing() || j.Ended() || j.spillback.onlyCalls || !j.driverNode.known() || j.driverLink.node == j.driverNode.node {
		dr.jobs.driverGone(j, err)
		return
	}
	dr.stopWorkOf(j, j.driverLink, cause)
	if dr.useOpenLink(j) {
		return
	}
	l := dr.peers.connect(j, j.driverNode.node, j.driverNode.address, 0)
	dr.loop.goBackground(func() {
		<-l.opened
		dr.loop.locked(func() {
			if !j.Ended() && !dr.useOpenLink(j) {
				dr.log.Debug("a job has ended, or its driver's node is lost", "job", j.id, "error", l.refused)
				dr.jobs.driverGone(j, err)
			}
		})
	})
}

// useOpenLink makes an open link to the driver's node the driver link, and reports whether there is such a link.
func (dr *driverRelinker) useOpenLink(j *job) bool {
	i := slices.IndexFunc(j.links, func(l *link) bool { return l.toDriver && l.session != nil })
	if i < 0 {
		return false
	}
	l := j.links[i]
	if l.replacesDriverLink { // No Hello has come over this link.
		l.session.inheritLogs(j.driver)
	}
	j.replaceDriverLink(l)
	dr.groups.reportAllToDriverNode(j)
	return true
}

// stopWorkOf stops the tasks and actors that a lost node owned on this node, and frees the bundles that it reserved. Detached actors and
// groups are not affected.
func (dr *driverRelinker) stopWorkOf(j *job, lost *link, cause *mobulav1.ErrorValue) {
	actors := slices.DeleteFunc(dr.actors.ofJob(j), func(a *lifecycle.Actor) bool { return actorOf(a).creation.from.link != lost })
	var tasks []*lifecycle.Task
	for _, t := range slices.SortedFunc(slices.Values(j.unfinished(func(*scheduler.Class) bool { return true })), byID) {
		if t.from.link == lost {
			tasks = append(tasks, &t.Task)
		}
	}
	dr.lifecycle.OwnerGone(actors, tasks, cause, dr.loop.now())
	dr.loop.applyLifecycleEffects()
	dr.groups.removeReservedFor(lost)
}

// driverNode is the node of a job's driver. The zero value means that the node is unknown, or that the driver is gone.
type driverNode struct {
	node    id.Node
	address string
}

func (o driverNode) known() bool { return o.node != id.Node{} }

// driverNodeOf returns the driver's node that a peer names in its Hello.
func driverNodeOf(h *mobulav1.Hello) driverNode {
	node, err := id.FromBytes[id.Node](h.GetDriverNodeId())
	if err != nil {
		return driverNode{}
	}
	return driverNode{node, h.GetDriverNodeAddress()}
}

// describeDriverNode names the driver's node in the Hello of a link that the node self opens.
func (l *link) describeDriverNode(h *mobulav1.Hello, self driverNode) {
	j, o := l.job, l.job.driverNode
	if j.driverLink == nil {
		o = self
	} else if j.driverLink.session == nil && l.node == o.node {
		l.replacesDriverLink, l.toDriver, h.ReplacesHome = true, true, true
		h.SendsExecutable = false // The driver's node has the executable.
	}
	if o.known() {
		h.DriverNodeId, h.DriverNodeAddress = o.node[:], o.address
	}
}

// acceptsLink reports whether a job that is already on this node accepts a link that a peer opens with a Hello. driverHere says that the
// peer regards this node as the driver's node.
func (j *job) acceptsLink(l *link, h *mobulav1.Hello, driverHere bool) bool {
	switch {
	case j.Ended():
		return false
	case j.driverLink == nil:
		return driverHere || h.GetForCalls()
	case h.GetReplacesHome():
		return false // The driver has exited, and another node has brought the job back here.
	default:
		// If the driver link is broken, the job may be about to end here. That would stop the work that comes over the new link.
		return j.driverLink.node != l.node || j.driver == nil || j.driverLink.session != nil
	}
}
