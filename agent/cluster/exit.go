package cluster

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/mobula-dev/mobula/agent/authority"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// An exit token proves that one epoch of a node has exited. A server gives it only to that node, and the node gives it
// only to its guard process. If the node's process dies, the guard kills the workers, checks that they are gone, and
// sends the token to the servers. They then declare the node dead without waiting for its lease.
//
// The token is the node's id, its epoch and an HMAC of both, in hexadecimal. The key derives from the cluster's
// authority, so every server can check a token without storing it.
const (
	nodeIDBytes    = len(id.Node{})
	exitTokenBytes = nodeIDBytes + 8 + sha256.Size
)

var errFalseExitToken = errors.New("the exit token was not issued by this cluster")

// newExitToken returns the exit token of a node's epoch.
func newExitToken(a *authority.Authority, node id.Node, epoch uint64) (string, error) {
	key, err := a.Marshal()
	if err != nil {
		return "", fmt.Errorf("create an exit token: %w", err)
	}
	ref, mac := binary.BigEndian.AppendUint64(node[:], epoch), hmac.New(sha256.New, key)
	mac.Write(append([]byte("mobula exit token"), ref...))
	return hex.EncodeToString(mac.Sum(ref)), nil
}

// readExitToken reads and checks a token, and returns the epoch that has exited.
func readExitToken(a *authority.Authority, r io.Reader) (*mobulav1.NodeRef, error) {
	token := make([]byte, exitTokenBytes)
	if _, err := io.ReadFull(hex.NewDecoder(r), token); err != nil {
		return nil, fmt.Errorf("read an exit token: %w", err)
	}
	node, epoch := id.Node(token), binary.BigEndian.Uint64(token[nodeIDBytes:])
	want, err := newExitToken(a, node, epoch)
	if err != nil {
		return nil, err
	}
	if !hmac.Equal([]byte(want), hex.AppendEncode(nil, token)) {
		return nil, errFalseExitToken
	}
	return &mobulav1.NodeRef{NodeId: node[:], Epoch: epoch}, nil
}

// updateExitNotice tells the guard where to send the node's exit token.
func (c *cluster) updateExitNotice() {
	servers := slices.Concat(c.control.Voters(), []string{c.firstServer})
	slices.Sort(servers)
	c.node.Membership().SetExitNotice(c.exitToken,
		slices.DeleteFunc(slices.Compact(servers), func(address string) bool { return address == c.address }))
}

// recordExit declares the node dead whose guard has connected. The port limits how long the connection may stay open.
func (s *server) recordExit(guard io.Reader) {
	c := s.cluster
	ref, err := readExitToken(s.authority, guard)
	if err != nil {
		c.log.Info("a report of a node's exit was refused", "error", err)
		return
	}
	dead := &mobulav1.MarkNodeDead{
		Ref:   ref,
		Cause: &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_CRASHED, Message: "its process has died", Node: ref},
	}
	b := &mobulav1.Batch{
		ClientId: make([]byte, 16),
		Commands: []*mobulav1.Command{{Sequence: 1, Kind: &mobulav1.Command_MarkNodeDead{MarkNodeDead: dead}}},
	}
	_, _ = rand.Read(b.GetClientId()) // never fails: crypto/rand ends the process instead
	ctx, cancel := context.WithTimeout(c.ctx, c.lease)
	defer cancel()
	node := id.Node(ref.GetNodeId())
	if last, err := s.nodeRecord(ctx, node, mobulav1.Consistency_CONSISTENCY_STALE); err == nil && last != nil {
		if epoch := last.GetRef().GetEpoch(); epoch > ref.GetEpoch() || epoch == ref.GetEpoch() && !isAlive(last) {
			return // A repeated token must not cause writes.
		}
	}
	c.log.Warn("a node is lost", "node", node, "epoch", ref.GetEpoch(), "cause", dead.GetCause().GetMessage())
	if _, err := c.records.ApplyCommands(ctx, &mobulav1.ApplyCommandsRequest{Batch: b}); err != nil {
		c.log.Warn("the exit of a node could not be recorded; it is declared dead after its lease",
			"node", node, "error", err)
	}
}
