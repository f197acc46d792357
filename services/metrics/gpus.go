package metrics

import (
	"context"
	"encoding/hex"
	"math"
	"strconv"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/exposition"
)

// usageSource is a Config.Node that also serves the node's usage.
type usageSource interface {
	Activity() mobulav1.ActivityServiceServer
}

// addGPUs adds the load of each GPU, and the work to which it is assigned.
func (s *Server) addGPUs(ctx context.Context, page *exposition.Page) error {
	source, ok := s.cfg.Node.(usageSource)
	if !ok {
		return nil
	}
	r, err := source.Activity().GetUsage(ctx, &mobulav1.GetUsageRequest{AfterUnixNs: math.MaxInt64}) // no samples
	for _, node := range r.GetNodes() {
		for _, g := range node.GetGpuDevices() {
			addGPU(page, g)
		}
	}
	return err
}

func addGPU(page *exposition.Page, g *mobulav1.GPUUsage) {
	index := label{Name: "GpuIndex", Value: strconv.Itoa(int(g.GetIndex()))}
	uuid := label{Name: "GpuUuid", Value: g.GetUuid()}
	if g.GetUuid() != "" && g.GetUtilization() >= 0 {
		page.Gauge("ray_node_gpus_utilization", "Utilization of a GPU, in per cent.",
			math.Round(100*g.GetUtilization()), index, uuid)
	}
	if used, capacity := float64(g.GetMemoryBytes()), float64(g.GetMemoryCapacityBytes()); capacity > 0 {
		// Ray's dashboards expect MiB.
		page.Gauge("ray_node_gram_used", "Memory in use on a GPU, in MiB.", used/(1<<20), index, uuid)
		page.Gauge("ray_node_gram_available", "Free memory of a GPU, in MiB.", (capacity-used)/(1<<20), index, uuid)
	}
	// Tasks are counted by function, because a series for each would never be used again.
	var order [][2]string
	counts := make(map[[2]string]float64)
	for _, h := range g.GetHolders() {
		key := [2]string{h.GetName(), hex.EncodeToString(h.GetActorId())}
		if counts[key]++; counts[key] == 1 {
			order = append(order, key)
		}
	}
	for _, key := range order {
		page.Gauge("ray_node_gpu_holders", "Actors and running tasks to which a GPU is assigned.", counts[key], index,
			label{Name: "Name", Value: key[0]}, label{Name: "ActorId", Value: key[1]})
	}
}
