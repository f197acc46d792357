package recovery

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// CheckpointInputs provides what an actor needs beside its committed state to restart on another node: the objects
// whose refs are in that state, its spec, and its program.
//
// AwaitSpec runs without the lock.
type CheckpointInputs struct {
	*kernel.Shared
	actors         *execution.ActorTable
	peers          *peers.Links
	remote         *remoteobjects.Table
	lineage        *remoteobjects.Lineage
	spillback      *forward.Spillback
	ownerTransfers *OwnerTransfers
	renewer        *HoldRenewer
	restorable     *RestorableActors
}

// DescribeRefs names the owners of the objects in a state, and has their records written, as for any ref that another
// node keeps.
func (ci *CheckpointInputs) DescribeRefs(state *mobulav1.CheckpointState, refs []*ownership.Object) {
	var owners remoteobjects.ObjectGroups
	self := peerref.Ref{Node: ci.ID, Address: ci.Config.NetworkAddress, Epoch: ci.Config.Epoch}
	for _, o := range refs {
		// Only this node knows an alias. Its id is unique, and is encoded as plain bytes in every format.
		if alias, target := o.ID.Task(), ci.actors.Get(o.ID.Task()); target != nil && target.ID != alias {
			state.Value = bytes.ReplaceAll(state.GetValue(), alias[:], target.ID[:])
			state.Aliases, o = slices.Concat(state.GetAliases(), alias[:], target.ID[:]), target.Handle
		}
		owners.Add(cmp.Or(ci.remote.OwnerElsewhere(o), self), o.ID)
		ci.lineage.Write(o)
	}
	state.Owners = owners.Messages
}

// ProvideRefs gives a session a hold on each object in a state. It borrows those that this node lacks. If such an
// object is lost, reading it fails.
func (ci *CheckpointInputs) ProvideRefs(s *kernel.Session, state *mobulav1.CheckpointState) {
	cause := &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_NODE_LOST, Message: "the actor has restarted from a checkpoint",
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
	}
	for _, group := range state.GetOwners() {
		objects, err := id.Objects(group.GetObjectIds())
		if err != nil || len(group.GetNode().GetNodeId()) != len(id.Node{}) {
			continue // The state then has a ref that nobody holds, which its reader reports.
		}
		for oid := range objects {
			if o := ci.ownerTransfers.restoreRef(s, oid); o != nil {
				ci.renewer.borrow(o, cause, peerref.Decode(group.GetNode()))
			}
		}
	}
}

// AwaitSpec returns nil once another node could run the constructor of a detached actor.
func (ci *CheckpointInputs) AwaitSpec(ctx context.Context, a *kernel.Actor) error {
	return kernel.UntilDone(ctx, func() error {
		if !ci.restorable.canRestartElsewhere(ctx, a) {
			return errors.New("they were not stored in time")
		}
		return nil
	})
}

// OnNodeJoined sends the Go programs of the detached actors with checkpoints to the nodes that lack them. Otherwise the
// nodes that have such a program could be replaced one by one, until only the actor's own node has it.
func (ci *CheckpointInputs) OnNodeJoined() {
	var jobs []*kernel.Job
	for _, aid := range ci.actors.SortedIDs() {
		if a := ci.actors.Get(aid); a.Persisted && a.Checkpoint.Saved != nil && !slices.Contains(jobs, a.Job) &&
			ci.peers.DescribeJob(a.Job).GetSendsExecutable() {
			jobs = append(jobs, a.Job)
		}
	}
	for _, j := range jobs {
		ci.Loop.GoBackground(func() {
			ctx, cancel := context.WithTimeout(ci.Ctx, peers.DialTimeout)
			defer cancel()
			ci.spillback.ConnectAll(ctx, j)
		})
	}
}
