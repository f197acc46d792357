package jobs

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

// failLost ends the attempts that were lost with their owners, and reports whether there were any.
func (s *service) failLost(ctx context.Context, all ...submission.Stored) (changed bool, err error) {
	nodes := sync.OnceValues(func() (map[string]*mobulav1.NodeRecord, error) { return listNodes(ctx, s.host.Control) })
	for _, stored := range all {
		if stored.Status.Final() || s.runOf(stored.Record) != nil {
			continue
		}
		known, err := nodes()
		if err != nil {
			return changed, err
		}
		failed, err := s.failIfLost(ctx, stored, known)
		if err != nil {
			return changed, err
		}
		changed = changed || failed
	}
	return changed, nil
}

// failIfLost is failLost for one unfinished record that has no run on this node. The nodes must have been read after
// the record.
func (s *service) failIfLost(
	ctx context.Context, stored submission.Stored, nodes map[string]*mobulav1.NodeRecord,
) (bool, error) {
	lost := submission.Aborted{AtMS: time.Now().UnixMilli(), Type: submission.SupervisorDied, Permanent: true}
	switch {
	case stored.Owner == s.self && stored.Takeovers == 0 && stored.Supervisor == nil:
		// If the run has finished or was taken over meanwhile, the record ignores the event.
		// Revoking a token cannot be ignored in that way, so this case excludes a run that has a supervisor.
		lost.Type, lost.Message = submission.StartFailure,
			"The job was not started, because the control plane did not confirm its record in time."
	case !s.isLost(stored.Owner, nodes):
		return false, nil
	case !stored.Movable():
		lost.AtMS = cmp.Or(nodes[stored.Owner.Node].GetEndedUnixNs()/int64(time.Millisecond), lost.AtMS)
		lost.Message = ownerLostMessage(stored.Owner)
	default:
		switch restored, err := s.store.isRestored(ctx, stored); {
		case err != nil:
			return false, err
		case restored:
			lost.Message = "The job belongs to the cluster whose backup was restored."
		case stored.Supervisor == nil || !s.isLost(stored.Supervisor.Host, nodes):
			return false, nil
		default:
			lost.Message, lost.Permanent = fmt.Sprintf("The job was lost with node %s, which ran it.",
				stored.Supervisor.Host.Node), false
		}
	}
	if err := s.revokeToken(ctx, stored.Record); err != nil {
		return false, err
	}
	if _, err := s.store.update(ctx, stored.Record, stored.InTerm(lost)); !errors.Is(err, errNotFound) {
		return true, err
	}
	return true, nil
}

// revokeToken revokes the token of the current attempt, if other nodes accept that token.
func (s *service) revokeToken(ctx context.Context, record submission.Record) error {
	if record.Supervisor == nil || record.Supervisor.Token == "" {
		return nil
	}
	return s.host.Tokens.Revoke(ctx, record.Supervisor.Token)
}

// isLost reports whether an epoch of a node is over. This node knows that of its own epochs before it has registered.
func (s *service) isLost(epoch submission.Owner, nodes map[string]*mobulav1.NodeRecord) bool {
	if epoch.Node == s.self.Node {
		return epoch != s.self
	}
	return !isAlive(epoch, nodes[epoch.Node])
}

func ownerOf(ref *mobulav1.NodeRef) submission.Owner {
	return submission.Owner{Node: hex.EncodeToString(ref.GetNodeId()), Epoch: ref.GetEpoch()}
}

// isAlive reports whether an owner still runs. node is the record with its id, or nil. An owner may accept a submission
// just before its new epoch is registered.
func isAlive(owner submission.Owner, node *mobulav1.NodeRecord) bool {
	epoch := node.GetRef().GetEpoch()
	return node != nil && (epoch < owner.Epoch ||
		epoch == owner.Epoch && node.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_DEAD)
}

func ownerLostMessage(owner submission.Owner) string {
	return fmt.Sprintf("The job was lost with node %s, which had accepted it.", owner.Node)
}
