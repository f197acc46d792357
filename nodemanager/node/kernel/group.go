package kernel

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// GroupEnv is the environment key of a group's worker. It differs from the key of every task.
const GroupEnv = "\x00placement"

// Group is this node's state of a placement group.
type Group struct {
	ID [16]byte
	// The job that created the group, which the group may outlast; a stand-in if the group was created on another node.
	Job      *Job
	Info     *mobulav1.PlacementGroupInfo
	Created  int64 // when this node created the group, on its clock; 0 if another node did
	Removed  bool
	Detached bool // the group outlives its job

	OutlivesDriver bool // work that outlives the driver may have created the group, or runs in it
	CreatedByActor bool

	Reservation *Reservation   // the latest request for bundles on this node, until they are freed or kept
	Kept        []*Reservation // the requests whose bundles are ready
	Pool        *resource.Pool // the bundles in which work runs on this node; nil if there are none
	// Sched is Job.Sched if the group ends with its job on this node. Otherwise it belongs to an execution.groupShare.
	Sched *scheduler.Job

	// The fields below are used only for a group with a record.
	Plan             GroupPlan // nil unless this node manages the group in a cluster
	ManagedElsewhere bool
	HasGivenUp       bool      // this node has freed ready bundles at some time, because the group has yielded
	Nodes            []id.Node // the node of each bundle in which work may run; zero for the other bundles
	Since            uint64    // identifies the reservation for which another manager has asked; 0 if there is none
}

// Reservation is a request for some bundles of a group on this node, and then the resources that they hold.
type Reservation struct {
	Group   *Group
	Bundles []uint32        // their indexes; nil for all
	Task    scheduler.Task  // the request to the scheduler
	Lane    *scheduler.Lane // nil until the resources are reserved
	Pool    *resource.Pool  // the other bundles are empty in it
	Freed   bool
	Answer  func(refusal string) // gets the outcome, in a cluster; nil once it has been called
}

// StopsWithDriver reports whether neither the group nor its creator would outlive the driver.
func (p *Group) StopsWithDriver() bool { return !p.Detached && !p.OutlivesDriver }

// SetCreatedByActor notes whether a live actor has created a group, so that the loss of this node makes it an orphan.
func (p *Group) SetCreatedByActor(by bool) { p.CreatedByActor = by }

// Visible reports whether a job can find a group without its id. A job finds its own groups, and the detached or named
// groups of its namespace.
func (p *Group) Visible(j *Job) bool {
	return p.Job == j || (p.Detached || p.Info.GetName() != "") && p.Job.Namespace == j.Namespace
}

// Manage makes this node the manager of a group. plan is nil on a node without peers.
func (p *Group) Manage(plan GroupPlan) { p.Plan, p.ManagedElsewhere = plan, false }

// NoteRecord copies what only the record knows about a group.
func (p *Group) NoteRecord(record *mobulav1.GroupRecord) {
	if p.OutlivesDriver = p.OutlivesDriver || record.GetOutlivesDriver(); p.ManagedElsewhere {
		p.Info.Reason = record.GetReason()
	}
}

// ChangeReservation notes the reservation for which the manager asks, and reports whether it is another than before.
func (p *Group) ChangeReservation(since uint64) (changed bool) {
	changed, p.Since = p.Since != since, since
	return changed
}

// NodeOf returns the node on which work may run in a bundle, or zero.
func (p *Group) NodeOf(bundle int) id.Node {
	if p.Nodes == nil {
		return id.Node{}
	}
	return p.Nodes[bundle]
}

// IsOnlyAt reports whether this node, which is self, manages a group and no other node has its bundles.
func (p *Group) IsOnlyAt(self id.Node) bool {
	return !p.ManagedElsewhere &&
		!slices.ContainsFunc(p.Nodes, func(node id.Node) bool { return node != self && node != id.Node{} })
}
