package group

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
)

var errOccupied = errors.New("the server is waiting for its disk")

// Handle answers a request from the replica on another server.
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

func (g *Group) handleRaft(
	ctx context.Context, from string, r *peerv1.Request, body io.Reader,
) (*peerv1.Response, error) {
	message, err := decodeRequest(from, r)
	if err != nil {
		return nil, err
	}
	if g.Stalled() {
		return nil, shardcore.ErrDiskStalled
	}
	present := r.GetTerm() == g.local.Raft().CurrentTerm()
	switch message.(type) {
	case *raft.TimeoutNowRequest:
		if !present || from != g.Leader() { // The library would accept this from any server, at any time.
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

// heartbeat answers a heartbeat of the current term itself if Raft is busy, so that a slow write does not cost the
// leader its majority. This is safe because no commit and no read depends on a heartbeat.
func (g *Group) heartbeat(ctx context.Context, term uint64, message any) (*peerv1.Response, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, g.cfg.ElectionTimeout/5, errOccupied)
	defer cancel()
	answer, err := g.deliver(ctx, message, nil)
	if errors.Is(err, errOccupied) {
		return &peerv1.Response{Term: term, Granted: true}, nil
	}
	return answer, err
}

// extend processes a leader's entries or snapshot, one message at a time. It skips a snapshot that this replica has
// already reached. The library would install a late or duplicate snapshot, and drop later entries that it has
// acknowledged.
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
	if entries, ok := message.(*raft.AppendEntriesRequest); ok {
		g.skipApplied(entries)
	}
	g.caughtUp.Store(false)
	defer g.appended.Fire()
	return g.deliver(ctx, message, body)
}

// skipApplied removes from a request the entries that this replica has applied, if a snapshot has replaced the
// beginning of the request. The library looks for the previous entry only in its log, and rejects the request if the
// entry is missing. The leader then sends the snapshot and the same entries again, without end.
//
// The comparison is not needed here. An applied entry is committed, so every leader of this replica's term or a later
// term has the same log up to that entry. The library still rejects a leader of an earlier term, and still compares
// each remaining entry with its log.
func (g *Group) skipApplied(r *raft.AppendEntriesRequest) {
	applied := g.local.Raft().AppliedIndex()
	if r.PrevLogEntry > applied || r.PrevLogEntry == g.local.Raft().LastIndex() {
		return
	}
	if _, err := g.local.Entry(max(r.PrevLogEntry, 1)); !errors.Is(err, raft.ErrLogNotFound) {
		return
	}
	r.Entries = r.Entries[min(applied-r.PrevLogEntry, uint64(len(r.Entries))):]
	r.PrevLogEntry, r.PrevLogTerm = 0, 0
}

// has reports whether a committed entry is in this replica's state or log.
func (g *Group) has(at position) bool {
	l, err := g.local.Entry(at.index)
	return g.local.Raft().AppliedIndex() >= at.index || (err == nil && l.Term == at.term)
}

// deliver passes a message to Raft, and returns the response.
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
