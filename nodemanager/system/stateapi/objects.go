package stateapi

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// ListObjects implements mobulav1.NodeServiceServer. The largest object comes first.
func (s *Server) ListObjects(
	ctx context.Context, r *mobulav1.ListObjectsRequest,
) (*mobulav1.ListObjectsResponse, error) {
	n, err := s.attached()
	if err != nil {
		return nil, err
	}
	if r.GetCopies() {
		return listCopies(ctx, n, r)
	}
	if r.GetScope() == scopeCluster {
		return s.clusterObjects(ctx, n, r)
	}
	list, err := newShortlist(r.GetLimit(), r.GetPageToken())
	if err := cmp.Or(err, checkJob(r.GetJobId()), checkID("object", r.GetObjectId(), id.ObjectSize)); err != nil {
		return nil, err
	}
	err = n.Source.Objects(ctx, func(o Object) {
		if matches(r.GetObjectId(), o.ID) && matches(r.GetJobId(), o.JobID) &&
			(r.GetScope() != scopeShare || !o.OwnedByPeer) &&
			(r.GetState() == mobulav1.ObjectState_OBJECT_STATE_UNSPECIFIED || r.GetState() == o.State) &&
			o.SizeBytes >= r.GetMinSizeBytes() {
			list.add(largestFirst(o.SizeBytes), o.ID, o.Item)
		}
	}, list.trim)
	if err != nil {
		return nil, err
	}
	rows, next, err := n.page(ctx, list)
	return &mobulav1.ListObjectsResponse{
		Objects: typed[*mobulav1.ObjectInfo](rows), Total: list.total, NextPageToken: next,
	}, err
}

func (s *Server) clusterObjects(
	ctx context.Context, n *Node, r *mobulav1.ListObjectsRequest,
) (*mobulav1.ListObjectsResponse, error) {
	q := proto.CloneOf(r)
	q.Scope = scopeShare
	m := &merger[*mobulav1.ListObjectsResponse, *mobulav1.ObjectInfo]{
		rows: (*mobulav1.ListObjectsResponse).GetObjects,
		key:  func(o *mobulav1.ObjectInfo) (int64, []byte) { return largestFirst(o.GetSizeBytes()), o.GetObjectId() },
	}
	coverage, err := gather(ctx, n.Peers, m, q, s.ListObjects, mobulav1.NodeServiceClient.ListObjects)
	if err != nil {
		return nil, err
	}
	rows, next := m.page()
	return &mobulav1.ListObjectsResponse{Objects: rows, Total: m.total, NextPageToken: next, Coverage: coverage}, nil
}

// listCopies returns the row of one object, with the nodes that have a copy. Each node answers from its own store,
// because an owner does not learn when a copy is freed.
func listCopies(ctx context.Context, n *Node, r *mobulav1.ListObjectsRequest) (*mobulav1.ListObjectsResponse, error) {
	oid, err := id.ObjectFromBytes(r.GetObjectId())
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "a request for copies needs an object: %v", err)
	}
	var found copyList
	found.add(n.ID, n.Source.Copy(oid))
	resp := new(mobulav1.ListObjectsResponse)
	if r.GetScope() == scopeCluster {
		resp.Coverage = n.Peers.askAll(ctx, func(ctx context.Context, p *peer) error {
			share, err := p.ListObjects(ctx, &mobulav1.ListObjectsRequest{ObjectId: oid[:], Copies: true})
			for _, row := range share.GetObjects() {
				found.add(p.id, row)
			}
			return err
		})
	}
	if row := found.row; row != nil {
		slices.SortFunc(found.nodes, bytes.Compare)
		row.CopyNodeIds, row.OnDisk = found.nodes, found.onDisk
		resp.Objects, resp.Total = []*mobulav1.ObjectInfo{row}, 1
	}
	return resp, nil
}

// copyList collects what several nodes know about one object.
type copyList struct {
	mu     sync.Mutex           // guards the fields below
	row    *mobulav1.ObjectInfo // the first row that is not pending, or else any row
	nodes  [][]byte
	onDisk bool
}

// add adds the row of a node, which may be nil.
func (c *copyList) add(node id.Node, row *mobulav1.ObjectInfo) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if row != nil && (c.row == nil || c.row.GetState() == mobulav1.ObjectState_OBJECT_STATE_PENDING) {
		c.row = row
	}
	if row.GetStored() && bytes.Equal(row.GetNodeId(), node[:]) {
		c.nodes, c.onDisk = append(c.nodes, node[:]), c.onDisk || row.GetOnDisk()
	}
}

// largestFirst returns the sort key of an object of that size.
func largestFirst(size uint64) int64 { return -int64(min(size, math.MaxInt64)) }
