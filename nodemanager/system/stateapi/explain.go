package stateapi

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
)

// explainHopsMax is the longest chain of nodes that one explanation follows.
const explainHopsMax = 4

// Explanation says what a task, an actor or an object waits for, as far as one node knows.
type Explanation struct {
	// Lines is the text. It is empty if the node does not know the id.
	Lines []string
	// Subjects says what some lines are about, by their indexes. The steps have no depth, text or node.
	Subjects map[int]*mobulav1.ExplanationStep
	// Referrals are the places where a peer knows more, in the order of their lines.
	Referrals []Referral
}

// Referral is a place in an explanation where a peer knows more.
type Referral struct {
	// Line is the index at which the peer's lines are inserted. Depth is the indentation level of the line above that
	// index.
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
		return nil, status.Errorf(codes.InvalidArgument,
			"id has %d bytes, want %d for a task or an actor, or %d for an object", size, id.TaskSize, id.ObjectSize)
	}
	e := n.Explain(r.GetId(), r.GetScope() == scopeShare)
	switch {
	case len(e.Lines) > 0 && r.GetScope() == scopeNode:
		e.Referrals = nil
		return n.Peers.expand(ctx, e, 0), nil
	case len(e.Lines) > 0:
		if first := r.GetHops() == 0 || r.GetScope() == scopeShare; first && n.Peers.inCluster() {
			e.Lines = append(e.Lines, n.clusterDeadlock(ctx, id.Task(r.GetId()[:id.TaskSize]))...)
		}
		return n.Peers.expand(ctx, e, r.GetHops()+1), nil
	case r.GetScope() == scopeCluster && r.GetHops() == 0 && n.Peers.inCluster():
		return n.Peers.explainAtOwner(ctx, r.GetId())
	default:
		return nil, status.Errorf(codes.NotFound,
			"the node does not know %x: it never existed here, or nothing refers to it any more", r.GetId())
	}
}

// clusterDeadlock describes the deadlock through several nodes that a task is in or waits for, if there is one. A node
// describes a deadlock among its own tasks by itself.
func (n *Node) clusterDeadlock(ctx context.Context, task id.Task) []string {
	graph, inTime := n.Peers.CollectWaits(ctx, []id.Task{task}, n.Activity.WaitGraph)
	if cycle := graph.Deadlock(task); inTime && activity.SpansNodes(cycle) {
		return activity.DescribeSteps(cycle)
	}
	return nil
}

// Expand returns the text of an explanation, with the answer of a peer inserted at each referral. hops is the number of
// nodes that the explanation has passed, including this one.
func (ps *Peers) Expand(ctx context.Context, e Explanation, hops uint32) string {
	return ps.expand(ctx, e, hops).GetText()
}

// expand is Expand, but it returns the steps too.
func (ps *Peers) expand(ctx context.Context, e Explanation, hops uint32) *mobulav1.ExplainResponse {
	lines, steps := slices.Clone(e.Lines), make([]*mobulav1.ExplanationStep, len(e.Lines))
	for i, line := range e.Lines {
		steps[i] = setLine(cmp.Or(e.Subjects[i], new(mobulav1.ExplanationStep)), line, ps.self)
	}
	for i, answer := range slices.Backward(ps.askReferrals(ctx, e.Referrals, hops)) {
		r := e.Referrals[i]
		var indented []string
		for line := range strings.Lines(answer.GetText()) {
			indented = append(indented, strings.Repeat("  ", r.Depth+1)+strings.TrimSuffix(line, "\n"))
		}
		below := stepsOf(answer, r.Node)
		for _, step := range below {
			step.Depth += uint32(r.Depth + 1)
		}
		lines, steps = slices.Insert(lines, r.Line, indented...), slices.Insert(steps, r.Line, below...)
	}
	return &mobulav1.ExplainResponse{Text: strings.Join(lines, "\n"), Steps: steps}
}

// askReferrals returns the peer's answer for each referral. The answer of a peer that is not alive is nil.
func (ps *Peers) askReferrals(ctx context.Context, referrals []Referral, hops uint32) []*mobulav1.ExplainResponse {
	if len(referrals) == 0 || hops >= explainHopsMax {
		return nil
	}
	answers := make([]*mobulav1.ExplainResponse, len(referrals)) // only one goroutine writes each element
	ps.askAll(ctx, func(ctx context.Context, p *peer) (err error) {
		for i, r := range referrals {
			if r.Node != p.id {
				continue
			}
			if answers[i], err = p.Explain(ctx,
				&mobulav1.ExplainRequest{Id: r.ID, Scope: scopeCluster, Hops: hops}); err != nil {
				answers[i] = &mobulav1.ExplainResponse{Text: "that node gave no details: " + p.describe(err)}
			}
		}
		return nil
	})
	return answers
}

// stepsOf returns the steps of a peer's answer. If the peer gave no details, they are derived from the text that says
// why.
func stepsOf(answer *mobulav1.ExplainResponse, peer id.Node) []*mobulav1.ExplanationStep {
	steps := answer.GetSteps()
	if len(steps) == 0 {
		for line := range strings.Lines(answer.GetText()) {
			steps = append(steps, setLine(new(mobulav1.ExplanationStep), strings.TrimSuffix(line, "\n"), peer))
		}
	}
	return steps
}

// setLine sets a step's text and depth from an indented line that a node has written, and returns the step.
func setLine(step *mobulav1.ExplanationStep, line string, node id.Node) *mobulav1.ExplanationStep {
	step.Text = strings.TrimLeft(line, " ")
	step.Depth, step.NodeId = uint32(len(line)-len(step.Text))/2, node[:]
	return step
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
			found = &mobulav1.ExplainResponse{
				Text: fmt.Sprintf("at node %v:\n%s", p.id, resp.GetText()), Steps: stepsOf(resp, p.id),
			}
		}
		return err
	})
	if found == nil {
		return nil, status.Errorf(codes.NotFound,
			"no node knows %x as a task, an actor or an object: it is something else, it never existed, "+
				"or nothing refers to it any more%s", subject, missingNodesText(coverage))
	}
	return found, nil
}
