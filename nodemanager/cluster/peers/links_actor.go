package peers

import (
	"context"
	"iter"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// actorDialTimeout is how long a question about an actor waits for a link to one node. The dial itself continues.
const actorDialTimeout = 5 * time.Second

// ToOwnerAndHost yields a job's link to the owner in an actor's record, and then its link to the node that runs the
// actor. It leaves out this node, and yields once if the owner runs the actor. It opens each link only when the caller
// gets to it, and yields an error if that fails. The caller must not hold the lock.
func (ls *Links) ToOwnerAndHost(
	ctx context.Context, j *kernel.Job, a *mobulav1.ActorRecord,
) iter.Seq2[*kernel.Link, error] {
	return func(yield func(*kernel.Link, error) bool) {
		for _, node := range ownerAndHost(a, ls.ID) {
			opening, cancel := context.WithTimeout(ctx, actorDialTimeout)
			l, err := ls.LinkForCalls(opening, j, node, nil)
			if cancel(); !yield(l, err) {
				return
			}
		}
	}
}

// ownerAndHost returns the different nodes that an actor's record names, apart from self. The owner is first.
func ownerAndHost(a *mobulav1.ActorRecord, self id.Node) (nodes []id.Node) {
	for _, ref := range []*mobulav1.NodeRef{a.GetHome(), a.GetNode()} {
		if node, err := id.FromBytes[id.Node](ref.GetNodeId()); err == nil && node != self {
			nodes = append(nodes, node)
		}
	}
	return slices.Compact(nodes)
}
