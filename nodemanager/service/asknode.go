package service

import (
	"context"
	"errors"
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// questionsAway are what this node has asked another one and not heard of.
type questionsAway struct {
	last    uint64
	waiting map[uint64]chan *mobulav1.Reply
}

// findAway gets the handle of an actor with a name from the node where it lives.
func (n *Node) findAway(ctx context.Context, s *session, node id.Node, q *mobulav1.GetActor, r *mobulav1.Reply) error {
	l, err := n.linkTo(ctx, s.job, node)
	if err != nil {
		return err
	}
	found, err := n.askNode(ctx, l, &mobulav1.Query{Kind: &mobulav1.Query_GetActor{GetActor: q}})
	if err != nil {
		return err
	}
	n.locked(func() { n.received(s, l, q, found, r) })
	return nil
}

// askNode asks the other node of a link something and waits for the answer.
func (n *Node) askNode(ctx context.Context, l *link, q *mobulav1.Query) (*mobulav1.Reply, error) {
	answer := make(chan *mobulav1.Reply, 1)
	n.locked(func() {
		if l.session == nil {
			close(answer)
			return
		}
		l.questions.last++
		q.Id = l.questions.last
		l.questions.waiting[q.GetId()] = answer
		n.send(l.session, mobulav1.FrameKind_FRAME_KIND_QUERY, q)
	})
	select {
	case r := <-answer:
		if r == nil {
			return nil, fmt.Errorf("%s was lost", l.name())
		}
		return r, nil
	case <-ctx.Done():
		n.locked(func() { delete(l.questions.waiting, q.GetId()) })
		return nil, context.Cause(ctx)
	}
}

// received gives a session the handle that another node has found for it.
func (n *Node) received(s *session, l *link, q *mobulav1.GetActor, found, r *mobulav1.Reply) {
	r.Error, r.Actor = found.GetError(), found.GetActor()
	aid, err := id.FromBytes[id.Actor](found.GetActor().GetActorId())
	if err != nil || l.session == nil {
		return
	}
	o := n.find(l.session, aid.Object(0), false)
	if o != nil {
		n.foundAt(l, o, q, found.GetActor())
	}
	if o != nil && n.sessions[s.id] == s {
		n.dir.Hold(o, s.id)
		n.cross(n.jobOf(o), s.job, []*ownership.Object{o})
	}
	n.acquainted()
	n.send(l.session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: aidObject(aid)}) // the hold that came with the answer
}

func aidObject(aid id.Actor) []byte { oid := aid.Object(0); return oid[:] }

// onReply takes the answer of another node.
func (n *Node) onReply(s *session, m *mobulav1.Reply) error {
	waiting := s.link.questions.waiting
	if answer := waiting[m.GetId()]; answer != nil {
		delete(waiting, m.GetId())
		answer <- m
	}
	return nil
}

// livingNode returns the record of a node, or a *noNodeError.
func (n *Node) livingNode(ctx context.Context, node id.Node) (*mobulav1.NodeRecord, error) {
	resp, err := n.recorder.client.GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{{Table: mobulav1.Table_TABLE_NODES, Id: node[:]}}})
	if err != nil {
		return nil, err
	}
	record := resp.GetRecords()[0].GetNode()
	if record == nil || record.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD {
		return nil, &noNodeError{node: node}
	}
	return record, nil
}

// linkTo returns the link of a job to a node, opened if there is none.
func (n *Node) linkTo(ctx context.Context, j *job, node id.Node) (*link, error) {
	record, err := n.livingNode(ctx, node)
	if err != nil {
		return nil, err
	}
	var l *link
	n.locked(func() {
		if i := slices.IndexFunc(j.links, func(l *link) bool { return l.node == node }); i >= 0 {
			l = j.links[i]
		} else if !j.Ended() && n.cfg.Network != nil {
			l = n.connect(j, node, record.GetAddress(), 0)
		}
	})
	if l == nil {
		return nil, errors.New("this node has no connection to others")
	}
	select {
	case <-l.opened:
		return l, l.refused
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// noNodeError says that a node does not live, or takes no new work.
type noNodeError struct {
	node    id.Node
	drained bool
}

// Error names the node.
func (e *noNodeError) Error() string {
	if e.drained {
		return fmt.Sprintf("node %v is drained", e.node)
	}
	return fmt.Sprintf("there is no node %v", e.node)
}

// refusal is the outcome of a task that could run there alone: a node that joins has an id of its own.
func (e *noNodeError) refusal(t *template) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE, Function: t.name, Message: fmt.Sprintf("%s can never run: %v", t.name, e),
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	}
}
