// Package service serves shards over gRPC: it checks requests at the edge, turns errors into status codes with details,
// and bounds what one client can make the server hold.
package service

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/controlplane/members"
	"github.com/mobula-dev/mobula/controlplane/shardcore"
	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const (
	// maxKeys is the most keys in one GetRecords.
	maxKeys = 1000
	// maxResponseBytes is below the 4 MiB that a gRPC client takes by default.
	maxResponseBytes = 3 << 20
	// pieceBytes is about how much one message of a stream holds; a record may be larger.
	pieceBytes = 256 << 10
	// bookmarkEvery is how many revisions may pass before a watcher is sent a message without events, so that it always
	// has a recent revision from which to resume.
	bookmarkEvery = 1000
)

// DefaultMaxStreams allows for the largest cluster on one server. Each node has four streams, and as many are left for
// other clients.
const DefaultMaxStreams = 8 * state.MaxLiveNodes

// Handler implements ControlPlaneService.
type Handler struct {
	mobulav1.UnimplementedControlPlaneServiceServer
	store         Store
	members       *members.Members
	maxStreams    int64
	streams       atomic.Int64 // Streams that are open.
	prefixWatches atomic.Int64 // Those of them that watch a prefix.
}

// New returns a handler for a store and its members. It serves at most maxStreams streams at a time; 0 is
// DefaultMaxStreams.
func New(s Store, m *members.Members, maxStreams int) *Handler {
	return &Handler{store: s, members: m, maxStreams: int64(cmp.Or(maxStreams, DefaultMaxStreams))}
}

// Beat handles a node's heartbeat.
func (h *Handler) Beat(ctx context.Context, req *mobulav1.BeatRequest) (*mobulav1.BeatResponse, error) {
	return h.members.Heartbeat(ctx, req)
}

// FindRoom selects nodes with capacity for work.
func (h *Handler) FindRoom(_ context.Context, req *mobulav1.FindRoomRequest) (*mobulav1.FindRoomResponse, error) {
	return h.members.SelectNodes(req)
}

// PlaceBundles selects nodes for the bundles of a placement group.
func (h *Handler) PlaceBundles(
	_ context.Context, req *mobulav1.PlaceBundlesRequest,
) (*mobulav1.PlaceBundlesResponse, error) {
	return h.members.PlaceBundles(req)
}

// GetLoads returns the free resources of the nodes.
func (h *Handler) GetLoads(context.Context, *mobulav1.GetLoadsRequest) (*mobulav1.GetLoadsResponse, error) {
	return h.members.Loads(), nil
}

// ApplyCommands applies a batch.
func (h *Handler) ApplyCommands(
	ctx context.Context, req *mobulav1.ApplyCommandsRequest,
) (*mobulav1.ApplyCommandsResponse, error) {
	if state.IsOwn(req.GetBatch()) {
		return nil, status.Error(codes.PermissionDenied,
			"limits, servers and shards are set by the control plane itself")
	}
	result, err := h.store.Apply(ctx, req.GetBatch())
	if err != nil {
		return nil, Status(err)
	}
	return &mobulav1.ApplyCommandsResponse{Result: result}, nil
}

// views returns views with the requested consistency: of shard 0, or of all shards if spread is true.
func (h *Handler) views(ctx context.Context, consistency mobulav1.Consistency, spread bool) (state.Views, error) {
	switch consistency {
	case mobulav1.Consistency_CONSISTENCY_STALE:
		return h.stale(spread)
	case mobulav1.Consistency_CONSISTENCY_UNSPECIFIED, mobulav1.Consistency_CONSISTENCY_LINEARIZABLE:
		return h.store.Read(ctx, spread)
	default:
		return nil, status.Errorf(codes.InvalidArgument, "unknown consistency %d", consistency)
	}
}

func (h *Handler) stale(spread bool) (state.Views, error) {
	shards := h.store.Local()
	views := state.Views{shards[0].Stale()}
	if !spread {
		return views, nil
	}
	for _, s := range shards[1:min(len(shards), views[0].Shards())] {
		views = append(views, s.Stale())
	}
	if !views.Whole() {
		return nil, shardcore.ErrMoving
	}
	return views, nil
}

// local returns this server's replica of a shard that a client names.
func (h *Handler) local(number uint32) (shardcore.Local, error) {
	shards := h.store.Local()
	if number >= uint32(len(shards)) {
		return nil, status.Errorf(codes.InvalidArgument, "there is no shard %d: the last is %d", number, len(shards)-1)
	}
	return shards[number], nil
}

// GetRecords reads records by key.
func (h *Handler) GetRecords(
	ctx context.Context, req *mobulav1.GetRecordsRequest,
) (*mobulav1.GetRecordsResponse, error) {
	if n := len(req.GetKeys()); n > maxKeys {
		return nil, status.Errorf(codes.InvalidArgument, "%d keys, the limit is %d", n, maxKeys)
	}
	spread := slices.ContainsFunc(req.GetKeys(), func(k *mobulav1.RecordKey) bool {
		return state.SpreadTable(k.GetTable())
	})
	v, err := h.views(ctx, req.GetConsistency(), spread)
	if err != nil {
		return nil, Status(err)
	}
	resp := &mobulav1.GetRecordsResponse{Revision: v[0].Revision()}
	size := 0
	for _, key := range req.GetKeys() {
		record, err := v.Get(key)
		if err != nil {
			return nil, Status(err)
		}
		if size += record.SizeVT(); size > maxResponseBytes {
			return nil, status.Errorf(codes.ResourceExhausted,
				"the records have more than %d bytes: ask for fewer keys at a time", maxResponseBytes)
		}
		resp.Records = append(resp.Records, record)
	}
	return resp, nil
}

// ListRecords reads one page of a table.
func (h *Handler) ListRecords(
	ctx context.Context, req *mobulav1.ListRecordsRequest,
) (*mobulav1.ListRecordsResponse, error) {
	v, err := h.views(ctx, req.GetConsistency(), state.SpreadTable(req.GetPrefix().GetTable()))
	if err != nil {
		return nil, Status(err)
	}
	records, next, err := v.List(req)
	if err != nil {
		return nil, Status(err)
	}
	return &mobulav1.ListRecordsResponse{Records: records, NextPageToken: next, Revision: v[0].Revision()}, nil
}

// GetShard describes a shard as this server sees it; it works without a leader.
func (h *Handler) GetShard(_ context.Context, req *mobulav1.GetShardRequest) (*mobulav1.GetShardResponse, error) {
	s, err := h.local(req.GetShard())
	if err != nil {
		return nil, err
	}
	v, at := s.Stale(), s.Status()
	slots := v.Slots()
	resp := &mobulav1.GetShardResponse{
		Shard:        v.Shard(),
		Slots:        slots[:],
		Revision:     v.Revision(),
		AppliedIndex: at.Applied,
		Term:         at.Term,
		Leader:       at.Leader,
		Limits:       v.Limits(),
		Records:      v.Counts(),
	}
	if req.GetWithHash() {
		hash := v.Hash()
		resp.Hash = hash[:]
	}
	return resp, nil
}

// admit counts a new stream against the limit. Release it with h.streams.Add(-1).
func (h *Handler) admit() error {
	if h.streams.Add(1) > h.maxStreams {
		h.streams.Add(-1)
		return status.Errorf(codes.ResourceExhausted, "the limit of %d open streams is reached", h.maxStreams)
	}
	return nil
}
