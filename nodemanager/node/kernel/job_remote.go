package kernel

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// JobPeers says how a job is connected to the other nodes that take part in it.
type JobPeers struct {
	DriverLink  *Link               // leads to the driver's node, possibly through other nodes; nil on the driver's node
	DriverNode  DriverNode          // the driver's node, if that is another node
	Links       []*Link             // the links to all nodes that take part in the job
	linksByNode map[id.Node][]*Link // the same links
	Reconnects  bool                // the driver reconnects, so the job may open links to draining nodes
	OnlyCalls   bool                // the job has come to this node only to call actors
}

// DriverNode is the node of a job's driver. The zero value means that the job has no such node any more, or has never
// had a driver.
type DriverNode struct {
	Node     id.Node
	Address  string
	Epoch    uint64
	PID      int32 // of the driver
	recorded bool  // this node has recorded the job's start for the driver's node
}

// Known reports whether the value names a node.
func (d DriverNode) Known() bool { return d.Node != id.Node{} }

// LearnDriverNode records the driver's node, as a peer has named it.
func (j *Job) LearnDriverNode(node DriverNode) { j.DriverNode = node }

// noteStartRecorded notes that this node has recorded the start of a remote job.
func (j *Job) noteStartRecorded() { j.DriverNode.recorded = true }

// JoinOver makes a new record stand for the job jid of a peer. The link to that peer becomes the driver link.
func (j *Job) JoinOver(jid id.Job, l *Link, s *Session) {
	j.ID = jid
	j.AddLink(l)
	j.ReachDriverOver(l, s)
}

// JoinForCalls notes what a job that a Hello has brought to this node still lacks.
func (j *Job) JoinForCalls(h *mobulav1.Hello) {
	j.OnlyCalls = h.GetForCalls()
	if h.GetSendsExecutable() && j.Code.Executable == nil {
		j.Code.Absent = &AbsentProgram{Hash: h.GetExecutableHash()}
	}
}

// Rejoin makes a new record stand for the job jid, which no link has brought to this node. If the driver runs, the job
// is as it would be after the end of its driver link, for which closed stands.
func (j *Job) Rejoin(jid id.Job, driver peerref.Ref, pid int32, closed *Link) {
	if j.ID = jid; driver.Known() {
		j.DriverNode = DriverNode{
			Node: driver.Node, Address: driver.Address, Epoch: driver.Epoch, PID: pid, recorded: true,
		}
		j.DriverLink = closed
	}
}

// ReachDriverOver makes l the driver link. s is the session of that link.
func (j *Job) ReachDriverOver(l *Link, s *Session) {
	if j.DriverLink = l; !j.Driverless() {
		j.Driver = s
	}
}

// ExpectWorkOver makes an open link the driver link, if the job has had only calls on this node.
func (j *Job) ExpectWorkOver(l *Link) {
	if j.OnlyCalls {
		j.OnlyCalls = false
		j.ReachDriverOver(l, l.Session)
	}
}

// IsNodeJob reports whether a job is the record to which the node links belong. That record is not in the table of
// jobs, and never ends.
func (j *Job) IsNodeJob() bool { return j.NodeLinks }

// AddLink adds a link to the job.
func (j *Job) AddLink(l *Link) {
	if j.linksByNode == nil {
		j.linksByNode = make(map[id.Node][]*Link)
	}
	j.Links, j.linksByNode[l.Node] = append(j.Links, l), append(j.linksByNode[l.Node], l)
}

// Unlink removes a link from the job.
func (j *Job) Unlink(l *Link) {
	j.Links = Without(j.Links, l)
	if rest := Without(j.linksByNode[l.Node], l); len(rest) > 0 {
		j.linksByNode[l.Node] = rest
	} else {
		delete(j.linksByNode, l.Node)
	}
}

// LinksTo returns the job's links to a node, the oldest first. The caller must not change the slice.
func (j *Job) LinksTo(node id.Node) []*Link { return j.linksByNode[node] }

// LinkTo returns the job's link to a node, or nil. It prefers an open link.
func (j *Job) LinkTo(node id.Node) (found *Link) {
	for _, l := range j.LinksTo(node) {
		if found == nil || found.Session == nil {
			found = l
		}
	}
	return found
}

// IsConnectedTo reports whether a job has an open link to a node.
func (j *Job) IsConnectedTo(node id.Node) bool {
	l := j.LinkTo(node)
	return l != nil && l.Session != nil
}
