package group

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/mobula-dev/mobula/controlplane/shard"
	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
)

var errOccupied = errors.New("the server is occupied with its disk")

// Handle answers what the replica at another server asks of this one.
func (g *Group) Handle(ctx context.Context, from string, r *peerv1.Request, body io.Reader) (*peerv1.Response, error) {
	switch r.GetMethod() {
	case peerv1.Method_METHOD_TERM:
		return &peerv1.Response{Term: g.local.Raft().CurrentTerm()}, nil
	case peerv1.Method_METHOD_READ_INDEX:
		at, err := g.confirms.do(ctx, struct{}{}, readWeight)
		return &peerv1.Response{Term: at.term, Index: at.index}, err
	case peerv1.Method_METHOD_APPLY:
		return g.applyForwarded(ctx, r.GetPayload())
	default:
		return g.handleRaft(ctx, from, r, body)
	}
}

func (g *Group) handleRaft(ctx context.Context, from string, r *peerv1.Request, body io.Reader) (*peerv1.Response, error) {
	message, err := decodeRequest(from, r)
	if err != nil {
		return nil, err
	}
	if g.Stalled() {
		return nil, shard.ErrDiskStalled
	}
	present := r.GetTerm() == g.local.Raft().CurrentTerm()
	switch message.(type) {
	case *raft.TimeoutNowRequest:
		if !present || from != g.Leader() { // The library obeys anybody, at any time.
			return nil, errors.New("only the leader can hand over")
		}
	case *raft.InstallSnapshotRequest:
		return g.extend(ctx, r, message, body)
	case *raft.AppendEntriesRequest:
		if isHeartbeat(r) && present {
			return g.heartbeat(ctx, r.GetTerm(), message)
		}
		return g.extend(ctx, r, message, nil)
	}
	return g.deliver(ctx, message, nil)
}

// heartbeat answers a heartbeat of the present term in Raft's place if that is occupied, so that a slow write does not cost the leader its
// majority. Nothing is committed or read on the strength of a heartbeat.
func (g *Group) heartbeat(ctx context.Context, term uint64, message any) (*peerv1.Response, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, g.cfg.ElectionTimeout/5, errOccupied)
	defer cancel()
	answer, err := g.deliver(ctx, message, nil)
	if errors.Is(err, errOccupied) {
		return &peerv1.Response{Term: term, Granted: true}, nil
	}
	return answer, err
}

// extend takes a leader's entries or snapshot, one message at a time. A snapshot is passed over if this replica has come as far: the library would
// take one that arrives late or twice, and drop entries after it that it has acknowledged.
func (g *Group) extend(ctx context.Context, r *peerv1.Request, message any, body io.Reader) (*peerv1.Response, error) {
	select {
	case g.extending <- struct{}{}:
		defer func() { <-g.extending }()
	case <-time.After(g.timeouts(2)):
		return nil, errOccupied
	}
	if r.GetMethod() == peerv1.Method_METHOD_SNAPSHOT && g.has(position{r.GetLogTerm(), r.GetIndex()}) {
		term := g.local.Raft().CurrentTerm()
		return &peerv1.Response{Term: term, Granted: term == r.GetTerm()}, nil
	}
	g.caughtUp.Store(false)
	defer g.appended.Fire()
	return g.deliver(ctx, message, body)
}

// has reports whether a committed entry is in this replica's state or log.
func (g *Group) has(at position) bool {
	l, err := g.local.Entry(at.index)
	return g.local.Raft().AppliedIndex() >= at.index || (err == nil && l.Term == at.term)
}

// deliver hands a message to Raft, and returns its answer.
func (g *Group) deliver(ctx context.Context, message any, body io.Reader) (*peerv1.Response, error) {
	answered := make(chan raft.RPCResponse, 1)
	select {
	case g.inbox <- raft.RPC{Command: message, Reader: body, RespChan: answered}:
	case <-time.After(g.timeouts(2)):
		return nil, errOccupied
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	select {
	case a := <-answered:
		return encodeResponse(a.Response), a.Error
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}
