package kernel

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/reconstruction"
)

// Put is the producer of an object that a client created from a value.
type Put struct {
	Object ownership.Object
	Job    *Job
	From   *Session // the client; it may have closed
}

// Item is one item of a stream.
type Item struct {
	Object   *ownership.Object // points to Own, unless the node had borrowed the object before it got the task
	Own      ownership.Object
	Task     *Task
	Recovery reconstruction.Item
}

// JobOf returns the job whose budget an object's value counts against.
func JobOf(o *ownership.Object) *Job {
	switch m := o.Producer.(type) {
	case *Task:
		return m.Template.Job
	case *Item:
		return m.Task.Template.Job
	case *Put:
		return m.Job
	case Borrowed:
		return m.Job()
	default:
		return nil
	}
}

// TaskOfObject returns the original task whose result or item an object is, or nil.
func TaskOfObject(o *ownership.Object) *Task {
	if x, ok := o.Producer.(*Item); ok {
		return x.Task
	}
	t, _ := o.Producer.(*Task)
	return t
}

// IsBorrowed reports whether a peer owns an object.
func IsBorrowed(o *ownership.Object) bool {
	_, ok := o.Producer.(Borrowed)
	return ok
}

// OwnerLost reports whether a borrowed object waits for a new owner.
func OwnerLost(o *ownership.Object) bool {
	b, ok := o.Producer.(Borrowed)
	return ok && b.OwnerLost()
}

// AwaitingOwner reports whether an object's owner is lost and the object is pending, so that a new owner must produce
// it.
func AwaitingOwner(o *ownership.Object) bool { return OwnerLost(o) && o.Value() == nil }

// LostAsBorrowed reports whether a borrowed object is lost for this node. It may still exist on other nodes.
func LostAsBorrowed(o *ownership.Object) bool { return IsBorrowed(o) && IsLossError(o.Value()) }

// IsLossError reports whether an outcome, which may be nil, says that an object is lost.
func IsLossError(v *ownership.Value) bool {
	return v != nil && v.Failed && errorvalue.Decode(v.Encoded).GetKind() == mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST
}

// MayBeHandle reports whether an object with an outcome may be the handle of an actor, which needs a hold.
func MayBeHandle(o *ownership.Object) bool {
	v := o.Value()
	return o.ID.Index() == 0 && v != nil && !v.Stored && !v.Failed
}

// HeldOnlyBy reports whether a pending result is held only by the session that has submitted its task, and by the task
// itself.
func HeldOnlyBy(submitter *Session, o *ownership.Object) bool {
	sessions, internal := o.Holders()
	return len(sessions) == 1 && o.HeldBy(submitter.ID) == 1 && internal == 1
}

// MarkShared notes that refs pass from one job to another, in a value or in arguments. From then on, any job may use
// those objects by their ids (docs/adr/0007). So every ref inside a job's value belongs to that job or is shared, and a
// process may use every ref that it finds in a value that it may read.
func MarkShared(from, to *Job, refs []*ownership.Object) {
	if from == to {
		return
	}
	for _, o := range refs {
		if !o.SharedAcrossJobs && JobOf(o) != to {
			Share(o)
		}
	}
}

// Share marks objects as shared across jobs, and all that their values lead to. Such objects may outlast their job.
func Share(objects ...*ownership.Object) {
	for left := slices.Clone(objects); len(left) > 0; {
		o := left[len(left)-1]
		if left = left[:len(left)-1]; !o.SharedAcrossJobs && o.Value() != nil {
			left = append(left, o.Value().Refs...)
		}
		o.SharedAcrossJobs = true
	}
}

// IsLocal reports whether no peer owns the object with an id, and no peer has its bytes for this node.
func (sh *Shared) IsLocal(oid id.Object) bool { return sh.Cluster.Objects.Source(oid).Link == nil }

// Upstream returns the link over which this node holds an object, or nil if the object is local.
func (sh *Shared) Upstream(o *ownership.Object) *Link {
	if from := sh.Cluster.Objects.Source(o.ID); from.Object == o {
		return from.Link
	}
	return nil
}
