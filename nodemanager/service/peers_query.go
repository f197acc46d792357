package service

import (
	"context"
	"errors"
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// sentQueries are the queries that this node has sent over a link and that have no reply yet.
type sentQueries struct {
	last    uint64                           // the id of the latest query
	waiting map[uint64]chan *mobulav1.Reply  // by id; closed if the link closes
	then    map[uint64]func(*mobulav1.Reply) // by id; see askThen
}

// ask sends a query over a link and waits for the reply. It sets the id of q.
func (pl *peerLinks) ask(ctx context.Context, l *link, q *mobulav1.Query) (*mobulav1.Reply, error) {
	return pl.askIf(ctx, l, q, func() bool { return true })
}

// askIf is ask, but fails unless wanted returns true. It calls wanted under the lock, in the event that sends the
// query.
func (pl *peerLinks) askIf(
	ctx context.Context, l *link, q *mobulav1.Query, wanted func() bool,
) (*mobulav1.Reply, error) {
	answer := make(chan *mobulav1.Reply, 1)
	pl.loop.locked(func() {
		if l.session == nil || !wanted() {
			close(answer)
			return
		}
		l.queries.last++
		q.Id = l.queries.last
		l.queries.waiting[q.GetId()] = answer
		pl.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_QUERY, q)
	})
	select {
	case r := <-answer:
		if r == nil {
			return nil, fmt.Errorf("%s was lost", l.name())
		}
		return r, nil
	case <-ctx.Done():
		pl.loop.locked(func() { delete(l.queries.waiting, q.GetId()) })
		return nil, context.Cause(ctx)
	}
}

// askThen is ask without a time limit. It calls then under the lock, in the event that handles the reply.
func (pl *peerLinks) askThen(l *link, q *mobulav1.Query, then func(*mobulav1.Reply)) error {
	_, err := pl.askIf(pl.ctx, l, q, func() bool {
		if l.queries.then == nil {
			l.queries.then = make(map[uint64]func(*mobulav1.Reply))
		}
		l.queries.then[l.queries.last+1] = then
		return true
	})
	return err
}

// onReply passes a peer's reply to the goroutine that waits for it.
func (pl *peerLinks) onReply(s *session, m *mobulav1.Reply) error {
	if then := s.link.queries.then[m.GetId()]; then != nil {
		delete(s.link.queries.then, m.GetId())
		then(m)
	}
	waiting := s.link.queries.waiting
	if answer := waiting[m.GetId()]; answer != nil {
		delete(waiting, m.GetId())
		answer <- m
	}
	return nil
}

// liveNode returns the record of a node. If the node is unknown or dead, it returns a *noNodeError.
func (pl *peerLinks) liveNode(ctx context.Context, node id.Node) (*mobulav1.NodeRecord, error) {
	resp, err := pl.cfg.ControlPlane.GetRecords(ctx,
		&mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{{Table: mobulav1.Table_TABLE_NODES, Id: node[:]}}})
	if err != nil {
		return nil, err
	}
	record := resp.GetRecords()[0].GetNode()
	if record == nil || record.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD {
		return nil, &noNodeError{node: node}
	}
	return record, nil
}

// linkTo returns a job's link to a node once it is open. It creates the link if there is none.
func (pl *peerLinks) linkTo(ctx context.Context, j *job, node id.Node) (*link, error) {
	record, err := pl.liveNode(ctx, node)
	if err != nil {
		return nil, err
	}
	var l *link
	pl.loop.locked(func() {
		if i := slices.IndexFunc(j.links, func(l *link) bool { return l.node == node }); i >= 0 {
			l = j.links[i]
		} else if !j.Ended() && pl.cfg.Network != nil {
			l = pl.connect(j, node, record.GetAddress(), 0)
		}
	})
	return l.await(ctx)
}

// linkForCalls is linkTo for a link that carries calls or queries. A draining node accepts it. It needs the control
// plane only if the job has no link and address is nil.
func (pl *peerLinks) linkForCalls(ctx context.Context, j *job, node id.Node, address *string) (*link, error) {
	var l *link
	pl.loop.locked(func() {
		if l = j.linkTo(node); l == nil && address != nil && !j.Ended() && pl.cfg.Network != nil {
			l = newLink(node, j)
			l.prepareDial(*address, 0)
			l.forCalls = true
			pl.peering.openLink(pl, l)
		}
	})
	if l != nil || address != nil {
		return l.await(ctx)
	}
	record, err := pl.liveNode(ctx, node)
	if err != nil {
		return nil, err
	}
	return pl.linkForCalls(ctx, j, node, &record.Address)
}

// await waits until a link, which may be nil, is open or was refused.
func (l *link) await(ctx context.Context) (*link, error) {
	if l == nil {
		return nil, errors.New("this node cannot connect to other nodes")
	}
	select {
	case <-l.opened:
		return l, l.refused
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// noNodeError means that a node is unknown, dead or draining.
type noNodeError struct {
	node    id.Node
	drained bool
}

// Error implements error.
func (e *noNodeError) Error() string {
	if e.drained {
		return fmt.Sprintf("node %v is drained", e.node)
	}
	return fmt.Sprintf("there is no node %v", e.node)
}

// refusal returns the error for a task that can run only on that node. The error is final, because every node that
// joins has a new id.
func (e *noNodeError) refusal(t *template) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE,
		Function:  t.name,
		Message:   fmt.Sprintf("%s can never run: %v", t.name, e),
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	}
}
