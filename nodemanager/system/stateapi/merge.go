package stateapi

import (
	"context"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// listResponse is one page of a list.
type listResponse interface {
	GetTotal() uint64
	GetNextPageToken() []byte
}

// merger builds one page of a cluster's list from the shares of all nodes.
type merger[A listResponse, R proto.Message] struct {
	rows func(A) []R
	key  func(R) (int64, []byte) // the order that each node has used

	mu    sync.Mutex // guards the fields below
	list  *shortlist
	total uint64
	// The earliest end of a share that did not fit on one page, after which rows may be missing; nil if all shares fit.
	end *candidate
}

// add adds the share of one node.
func (m *merger[A, R]) add(share A) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.total += share.GetTotal()
	for _, r := range m.rows(share) {
		key, id := m.key(r)
		m.list.add(key, id, r)
	}
	if token := share.GetNextPageToken(); len(token) == tokenSize {
		if last := candidateOf(token); m.end == nil || last.compare(*m.end) < 0 {
			m.end = &last
		}
	}
	m.list.trim()
}

// page returns the merged rows, once all shares have been added. If more rows are within the limit, next is the token
// for them.
func (m *merger[A, R]) page() (rows []R, next []byte) {
	m.list.cut()
	size := 0
	for i, c := range m.list.kept {
		if m.end != nil && c.compare(*m.end) > 0 {
			break
		}
		if size > pageBytes {
			return rows, m.list.kept[i-1].token()
		}
		r := c.item.(R) //nolint:forcetypeassert,errcheck // all rows of a list have one type
		rows = append(rows, r)
		size += proto.Size(r)
	}
	if m.end != nil && len(rows) < m.list.limit {
		next = m.end.token()
	}
	return rows, next
}

// gather adds the shares of all nodes to a merger. It calls local for this node's share, and remote for each peer's.
func gather[Q interface{ GetLimit() uint32 }, A listResponse, R proto.Message](
	ctx context.Context, peers *Peers, m *merger[A, R], q Q,
	local func(
		context.Context, Q,
	) (A, error), remote func(mobulav1.NodeServiceClient, context.Context, Q, ...grpc.CallOption) (A, error),
) (*mobulav1.Coverage, error) {
	var err error
	if m.list, err = newShortlist(q.GetLimit(), nil); err != nil {
		return nil, err
	}
	own, err := local(ctx, q)
	if err != nil {
		return nil, err
	}
	m.add(own)
	return peers.askAll(ctx, func(ctx context.Context, p *peer) error {
		share, err := remote(p, ctx, q)
		if err == nil {
			m.add(share)
		}
		return err
	}), nil
}
