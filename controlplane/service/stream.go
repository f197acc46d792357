package service

import (
	"context"
	"errors"
	"iter"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/controlplane/shardcore"
	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/topic"
)

// WatchRecords streams changes. A watch holds only a position in the shard's history. A slow client fills only the
// transport's buffer, and the watch is cut when its position has left the history.
func (h *Handler) WatchRecords(
	req *mobulav1.WatchRecordsRequest, stream grpc.ServerStreamingServer[mobulav1.WatchRecordsResponse],
) error {
	if err := h.admit(); err != nil {
		return err
	}
	defer h.streams.Add(-1)
	w := &watch{handler: h, stream: stream, key: req.GetPrefix()}
	if len(req.GetTopics())+len(req.GetNewTopics()) > 0 {
		return w.watchTopics(stream.Context(), req)
	}
	h.prefixWatches.Add(1)
	defer h.prefixWatches.Add(-1)
	prefix, err := state.Prefix(req.GetPrefix())
	switch {
	case err != nil:
		return Status(err)
	case req.GetPrefix().GetTable() == mobulav1.Table_TABLE_LINEAGE:
		return status.Error(codes.InvalidArgument, "lineage cannot be watched")
	case req.GetPrefix().GetTable() == mobulav1.Table_TABLE_CHECKPOINTS:
		return status.Error(codes.InvalidArgument, "checkpoints cannot be watched")
	case req.GetIncludeExisting() && req.GetAfterRevision() != 0:
		return status.Error(codes.InvalidArgument, "include_existing and after_revision cannot be combined")
	}
	// A resumed watch needs this read too, because it may come from a server that is ahead of this one.
	views, err := h.store.Read(stream.Context(), state.SpreadTable(req.GetPrefix().GetTable()))
	if err != nil {
		return Status(err)
	}
	if req.GetShard() >= uint32(len(views)) || (req.Shard == nil && len(views) > 1) {
		return status.Errorf(codes.InvalidArgument, "the table is in shards 0 to %d: name one of them", len(views)-1)
	}
	w.shard, w.prefix = h.store.Local()[req.GetShard()], prefix
	if w.at, w.told = req.GetAfterRevision(), req.GetAfterRevision(); w.at == 0 {
		v := views[req.GetShard()]
		if req.GetIncludeExisting() {
			if err := w.sendExisting(v); err != nil {
				return err
			}
		}
		w.at = v.Revision()
		if err := w.send(&mobulav1.WatchRecordsResponse{Revision: w.at, Synced: true}); err != nil {
			return err
		}
	} else if _, _, err := w.shard.Changes(w.at, req.GetPrefix().GetTable(), prefix, 1); err != nil {
		return Status(err)
	}
	return w.follow(stream.Context())
}

// watch is one open watch.
type watch struct {
	handler *Handler
	shard   shardcore.Local
	stream  grpc.ServerStreamingServer[mobulav1.WatchRecordsResponse]
	key     *mobulav1.RecordKey
	prefix  string
	at      uint64 // Everything up to this revision was sent, if it matched.
	told    uint64 // The revision that the client was told last.
}

func (w *watch) send(resp *mobulav1.WatchRecordsResponse) error {
	w.told = resp.GetRevision()
	return w.stream.Send(resp)
}

// sendExisting sends the existing records with the watch's prefix.
func (w *watch) sendExisting(v *state.View) error {
	records, err := v.Records(w.key)
	if err != nil {
		return Status(err)
	}
	return w.sendRecords(records, v.Revision())
}

// sendRecords sends the records that exist at a revision as puts.
func (w *watch) sendRecords(records iter.Seq[*mobulav1.Record], revision uint64) error {
	piece, size := &mobulav1.WatchRecordsResponse{}, 0
	for record := range records {
		event := &mobulav1.RecordEvent{
			Type: mobulav1.EventType_EVENT_TYPE_PUT, Key: state.KeyOf(record), Record: record, Revision: revision,
		}
		piece.Events = append(piece.Events, event)
		if size += event.SizeVT(); size < pieceBytes {
			continue
		}
		if err := w.send(piece); err != nil {
			return err
		}
		piece, size = &mobulav1.WatchRecordsResponse{}, 0
	}
	if len(piece.GetEvents()) == 0 {
		return nil
	}
	return w.send(piece)
}

// follow sends changes as they happen.
func (w *watch) follow(ctx context.Context) error {
	for idle := false; ; {
		changed := w.shard.Changed()
		events, next, err := w.shard.Changes(w.at, w.key.GetTable(), w.prefix, pieceBytes)
		if errors.Is(err, shardcore.ErrForgotten) {
			return w.send(&mobulav1.WatchRecordsResponse{Revision: w.at, Cut: true})
		}
		if err != nil {
			return Status(err)
		}
		if len(events) > 0 || next-w.told >= bookmarkEvery {
			if err := w.sendEvents(events, next); err != nil {
				return err
			}
		}
		if w.at = next; len(events) > 0 { // There may be more than one piece.
			idle = false
			continue
		}
		if pause := time.Duration(w.handler.prefixWatches.Load()) * idlePausePerWatch; idle &&
			pause >= shortestIdlePause {
			time.Sleep(pause)
		}
		if err := w.handler.wait(ctx, changed); err != nil {
			return err
		}
		idle = true
	}
}

// sendEvents sends the events up to a revision. If one command's changes span several messages, only the last of them
// reports that revision.
func (w *watch) sendEvents(events []*mobulav1.RecordEvent, upTo uint64) error {
	first, size := 0, 0
	for i, e := range events {
		n := e.SizeVT()
		if i > first && size+n > 2*pieceBytes {
			if err := w.send(&mobulav1.WatchRecordsResponse{
				Events: events[first:i], Revision: e.GetRevision() - 1,
			}); err != nil {
				return err
			}
			first, size = i, 0
		}
		size += n
	}
	return w.send(&mobulav1.WatchRecordsResponse{Events: events[first:], Revision: upTo})
}

// Every entry of the log wakes every watch of a prefix, although few entries concern it. So a watch that was woken in
// vain pauses for idlePausePerWatch times the number of such watches. Their total cost then does not depend on their
// number. A pause below shortestIdlePause is left out.
const idlePausePerWatch, shortestIdlePause = 50 * time.Microsecond, 2 * time.Millisecond

// wait waits for the next change, or returns the status with which the stream ends.
func (h *Handler) wait(ctx context.Context, changed <-chan struct{}) error {
	s := h.store
	if err := s.Err(); err != nil {
		return Status(err)
	}
	select {
	case <-changed:
		return nil
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	case <-s.Local()[0].Closing():
		return Status(shardcore.ErrClosed)
	}
}

// WatchEffects streams a node's effects, starting with the oldest that it has not acknowledged.
func (h *Handler) WatchEffects(
	req *mobulav1.WatchEffectsRequest, stream grpc.ServerStreamingServer[mobulav1.WatchEffectsResponse],
) error {
	if err := h.admit(); err != nil {
		return err
	}
	defer h.streams.Add(-1)
	// From here on this server's own view is recent enough to know the node's registration.
	if _, err := h.store.Read(stream.Context(), false); err != nil {
		return Status(err)
	}
	var sent [state.MaxShards]uint64
	var node [16]byte
	copy(node[:], req.GetNode().GetNodeId())
	changed, cancel := h.store.Local()[0].Subscribe([]topic.Topic{topic.EffectsOf(node)})
	defer cancel()
	for {
		shards := h.store.Local()
		if !shards[0].Stale().Alive(req.GetNode()) {
			return status.Errorf(codes.FailedPrecondition, "node %x has no live epoch %d: register again",
				req.GetNode().GetNodeId(), req.GetNode().GetEpoch())
		}
		for i, s := range shards {
			v, node := s.Stale(), req.GetNode()
			for piece := unsent(v, node, sent[i]); len(piece) > 0; piece = unsent(v, node, sent[i]) {
				if err := stream.Send(&mobulav1.WatchEffectsResponse{Effects: piece}); err != nil {
					return err
				}
				sent[i] = piece[len(piece)-1].GetId()
			}
		}
		if err := h.wait(stream.Context(), changed); err != nil {
			return err
		}
	}
}

// unsent returns the next effects for a node, about as many as a message holds.
func unsent(v *state.View, node *mobulav1.NodeRef, after uint64) []*mobulav1.Effect {
	if !v.Alive(node) { // A shard whose mirror is behind may still hold effects for the previous epoch.
		return nil
	}
	var piece []*mobulav1.Effect
	size := 0
	for e := range v.Effects(node.GetNodeId(), after) {
		piece = append(piece, e)
		if size += e.SizeVT(); size >= pieceBytes {
			break
		}
	}
	return piece
}
