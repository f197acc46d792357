package stateapi

import (
	"bytes"
	"cmp"
	"context"
	"strings"
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// ListRuntimeEnvs implements mobulav1.NodeServiceServer. The environments of the newest job come first. The list has
// only one page.
func (s *Server) ListRuntimeEnvs(
	ctx context.Context, r *mobulav1.ListRuntimeEnvsRequest,
) (*mobulav1.ListRuntimeEnvsResponse, error) {
	n, err := s.attached()
	if err != nil {
		return nil, err
	}
	list, err := newShortlist(r.GetLimit(), nil)
	if err != nil {
		return nil, err
	}
	err = n.Source.RuntimeEnvs(ctx, func(jobStarted int64, envs []*mobulav1.RuntimeEnvInfo) {
		for i, row := range envs {
			list.add(-jobStarted, append(bytes.Clone(row.GetJobId()), byte(i>>8), byte(i)), row)
		}
	}, list.trim)
	if err != nil {
		return nil, err
	}
	rows, _, err := n.page(ctx, list)
	resp := &mobulav1.ListRuntimeEnvsResponse{RuntimeEnvs: typed[*mobulav1.RuntimeEnvInfo](rows), Total: list.total}
	if err == nil && r.GetScope() == scopeCluster {
		n.addPeerEnvs(ctx, resp, list.limit)
	}
	return resp, err
}

// addPeerEnvs adds the runtime environments of the peers to a response. The environments of one job stay together.
func (n *Node) addPeerEnvs(ctx context.Context, resp *mobulav1.ListRuntimeEnvsResponse, limit int) {
	rank := make(map[string]int) // jobs are ranked in the order of their first rows
	rankJobs := func(envs []*mobulav1.RuntimeEnvInfo) {
		for _, e := range envs {
			if _, known := rank[string(e.GetJobId())]; !known {
				rank[string(e.GetJobId())] = len(rank)
			}
		}
	}
	rankJobs(resp.GetRuntimeEnvs())
	var mu sync.Mutex
	resp.Coverage = n.Peers.askAll(ctx, func(ctx context.Context, p *peer) error {
		share, err := p.ListRuntimeEnvs(ctx, &mobulav1.ListRuntimeEnvsRequest{Scope: scopeShare, Limit: uint32(limit)})
		mu.Lock()
		defer mu.Unlock()
		resp.Total += share.GetTotal()
		rankJobs(share.GetRuntimeEnvs())
		resp.RuntimeEnvs = firstRows(limit,
			append(resp.RuntimeEnvs, share.GetRuntimeEnvs()...), func(a, b *mobulav1.RuntimeEnvInfo) int {
				return cmp.Or(cmp.Compare(rank[string(a.GetJobId())], rank[string(b.GetJobId())]),
					strings.Compare(a.GetRuntimeEnv(), b.GetRuntimeEnv()),
					bytes.Compare(a.GetNodeId(), b.GetNodeId()))
			})
		return err
	})
}
