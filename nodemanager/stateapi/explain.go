package stateapi

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// explainHopsMax is the longest chain of nodes that one explanation follows.
const explainHopsMax = 4

// Explanation says what a task, an actor or an object waits for, as far as one node knows.
type Explanation struct {
	// Lines is the text. It is empty if the node does not know the id.
	Lines []string
	// Referrals are the places where a peer knows more, in the order of their lines.
	Referrals []Referral
}

// Referral is a place in an explanation where a peer knows more.
type Referral struct {
	// Line is the index at which the peer's lines are inserted. Depth is the indentation level of the line above that index.
	Line, Depth int
	// Node is the peer, and ID is the actor or the object that it should explain.
	Node id.Node
	ID   []byte
}

// Explain implements mobulav1.NodeServiceServer.
func (s *Server) Explain(ctx context.Context, r *mobulav1.ExplainRequest) (*mobulav1.ExplainResponse, error) {
	n, err := s.attached()
	if err != nil {
		return nil, err
	}
	if size := len(r.GetId()); size != id.TaskSize && size != id.ObjectSize {
		return nil, status.Errorf(codes.InvalidArgument, "id has %d bytes, want %d for a task or an actor, or %d for an object", size, id.TaskSize, id.ObjectSize)
	}
	e := n.Explain(r.GetId(), r.GetScope() == scopeShare)
	switch {
	case len(e.Lines) > 0 && r.GetScope() == scopeNode:
		return &mobulav1.ExplainResponse{Text: strings.Join(e.Lines, "\n")}, nil
	case len(e.Lines) > 0:
		return &mobulav1.ExplainResponse{Text: n.Peers.Expand(ctx, e, r.GetHops()+1)}, nil
	case r.GetScope() == scopeCluster && r.GetHops() == 0 && n.Peers.inCluster():
		return n.Peers.explainAtOwner(ctx, r.GetId())
	default:
		return nil, status.Errorf(codes.NotFound, "the node does not know %x: it never existed here, or nothing refers to it any more", r.GetId())
	}
}

// Expand returns the text of an explanation, with the answer of a peer inserted at each referral. hops is the number of nodes that the
// explanation has passed, including this one.
func (ps *Peers) Expand(ctx context.Context, e Explanation, hops uint32) string {
	if len(e.Referrals) == 0 || hops >= explainHopsMax {
		return strings.Join(e.Lines, "\n")
	}
	answers := make([][]string, len(e.Referrals)) // only one goroutine writes each element
	ps.askAll(ctx, func(ctx context.Context, p *peer) error {
		for i, r := range e.Referrals {
			if r.Node != p.id {
				continue
			}
			resp, err := p.Explain(ctx, &mobulav1.ExplainRequest{Id: r.ID, Scope: scopeCluster, Hops: hops})
			text := resp.GetText()
			if err != nil {
				text = "that node gave no details: " + p.describe(err)
			}
			for line := range strings.Lines(text) {
				answers[i] = append(answers[i], strings.Repeat("  ", r.Depth+1)+strings.TrimSuffix(line, "\n"))
			}
		}
		return nil
	})
	lines := slices.Clone(e.Lines)
	for i, r := range slices.Backward(e.Referrals) {
		lines = slices.Insert(lines, r.Line, answers[i]...)
	}
	return strings.Join(lines, "\n")
}

// explainAtOwner asks all peers about an id, and returns the explanation of the peer that owns it.
func (ps *Peers) explainAtOwner(ctx context.Context, subject []byte) (*mobulav1.ExplainResponse, error) {
	var mu sync.Mutex
	var found *mobulav1.ExplainResponse
	coverage := ps.askAll(ctx, func(ctx context.Context, p *peer) error {
		resp, err := p.Explain(ctx, &mobulav1.ExplainRequest{Id: subject, Scope: scopeShare, Hops: 1})
		if status.Code(err) == codes.NotFound {
			return nil
		}
		if err == nil {
			mu.Lock()
			defer mu.Unlock()
			found = &mobulav1.ExplainResponse{Text: fmt.Sprintf("at node %v:\n%s", p.id, resp.GetText())}
		}
		return err
	})
	if found == nil {
		return nil, status.Errorf(codes.NotFound, "no node knows %x: it never existed, or nothing refers to it any more%s", subject, missingNodesText(coverage))
	}
	return found, nil
}
