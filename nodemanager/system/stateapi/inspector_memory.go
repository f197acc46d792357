package stateapi

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// SummarizeMemory implements mobulav1.InspectServiceServer. An object is counted by its owner.
func (in *Inspector) SummarizeMemory(
	ctx context.Context, r *mobulav1.SummarizeMemoryRequest,
) (*mobulav1.SummarizeMemoryResponse, error) {
	n, err := in.server.attached()
	limit, badLimit := checkLimit(r.GetLimit())
	if err := cmp.Or(err, badLimit, checkJob(r.GetJobId())); err != nil {
		return nil, err
	}
	parts, coverage, err := collect(ctx, n, fanOut{local: r.GetLocal()},
		func() (*mobulav1.SummarizeMemoryResponse, error) { return n.Inspect.Memory(ctx, r.GetJobId()) },
		with(mobulav1.InspectServiceClient.SummarizeMemory,
			&mobulav1.SummarizeMemoryRequest{JobId: r.GetJobId(), Limit: limitMax, Local: true}))
	if err != nil {
		return nil, err
	}
	resp := &mobulav1.SummarizeMemoryResponse{Total: new(mobulav1.MemoryGroup), Coverage: coverage}
	var remote []*mobulav1.MemoryGroup
	for _, p := range parts {
		addGroup(resp.Total, p.answer.GetTotal())
		resp.Holders, resp.Truncated = append(resp.Holders, p.answer.GetHolders()...),
			resp.Truncated || p.answer.GetTruncated()
		for _, g := range p.answer.GetCallSites() {
			if g.GetObjects() == 0 && !r.GetLocal() {
				remote = append(remote, g)
			} else {
				resp.CallSites = append(resp.CallSites, g)
			}
		}
	}
	resp.CallSites, resp.Holders = mergeGroups(resp.CallSites), mergeGroups(resp.Holders)
	addRemoteValues(resp.CallSites, remote)
	resp.Truncated = resp.Truncated || max(len(resp.CallSites), len(resp.Holders)) > limit
	resp.CallSites, resp.Holders = resp.CallSites[:min(limit, len(resp.CallSites))],
		resp.Holders[:min(limit, len(resp.Holders))]
	return resp, nil
}

func addGroup(sum, g *mobulav1.MemoryGroup) {
	sum.Objects += g.GetObjects()
	sum.SizeBytes += g.GetSizeBytes()
	sum.StoredBytes += g.GetStoredBytes()
	sum.DiskBytes += g.GetDiskBytes()
	sum.PinnedBytes += g.GetPinnedBytes()
}

// mergeGroups adds up the groups that describe the same call site or holder, and returns them, the largest first.
func mergeGroups(groups []*mobulav1.MemoryGroup) []*mobulav1.MemoryGroup {
	byKey := make(map[string]*mobulav1.MemoryGroup, len(groups))
	for _, g := range groups {
		key := strings.Join([]string{
			g.GetCallSite(), g.GetFunction(), g.GetHolder(), string(g.GetJobId()), string(g.GetNodeId()),
			string(g.GetWorkerId()),
		}, "\x00")
		if sum := byKey[key]; sum != nil {
			addGroup(sum, g)
		} else {
			byKey[key] = g
		}
	}
	groups = groups[:0]
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		groups = append(groups, byKey[key])
	}
	slices.SortStableFunc(groups, func(a, b *mobulav1.MemoryGroup) int {
		return cmp.Compare(b.GetSizeBytes(), a.GetSizeBytes())
	})
	return groups
}

// addRemoteValues adds what is spilled and pinned on other nodes than the owners. Such a node knows the function of a
// result, but not its call site. It reports a group without objects, which is shared out among the call sites of that
// function.
func addRemoteValues(sites, remote []*mobulav1.MemoryGroup) {
	left := make(map[string]*mobulav1.MemoryGroup)
	for _, g := range mergeGroups(remote) {
		left[string(g.GetJobId())+g.GetFunction()] = g
	}
	for _, site := range sites {
		if g := left[string(site.GetJobId())+site.GetFunction()]; g != nil {
			disk, pinned := min(g.DiskBytes, site.StoredBytes-site.DiskBytes),
				min(g.PinnedBytes, site.StoredBytes-site.PinnedBytes)
			site.DiskBytes, site.PinnedBytes = site.DiskBytes+disk, site.PinnedBytes+pinned
			g.DiskBytes, g.PinnedBytes = g.DiskBytes-disk, g.PinnedBytes-pinned
		}
	}
}
