package recovery

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// ownerDied returns the cause for an object whose owner was declared dead.
func ownerDied(owner peerref.Ref) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_NODE_LOST,
		Message:   fmt.Sprintf("node %v was declared dead", owner.Node),
		Node:      owner.Node.String(),
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
	}
}

// holdLost returns the cause for a handle whose hold was lost with a link.
func holdLost() *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_NODE_LOST,
		Message:   "the node at which the handle was held was lost",
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
	}
}

// unrenewedError returns the error of a borrowed object whose hold could not be renewed.
func unrenewedError(x *renewal, b *remoteobjects.Borrowed) *mobulav1.ErrorValue {
	if x.phase == askingOwner {
		return ownerUnreachableError(x.object, x.owner, x.cause)
	}
	return remoteobjects.OwnerLostError(x.object, b, x.owner.Node, x.cause)
}

// ownerUnreachableError returns the error of a borrowed object whose owner is alive, but does not answer.
func ownerUnreachableError(o *ownership.Object, owner peerref.Ref, cause *mobulav1.ErrorValue) *mobulav1.ErrorValue {
	e := errorreason.ObjectLost(o.ID, "cannot be read, because this node cannot reach its owner, node %v at %s",
		owner.Node, owner.Address)
	e.Reason = mobulav1.ErrorReason_ERROR_REASON_OBJECT_UNREACHABLE
	e.Node, e.Cause, e.Hint = owner.Node.String(), cause, "check the network between the two nodes"
	return e
}
