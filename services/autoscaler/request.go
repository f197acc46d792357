package autoscaler

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	clusterv1 "github.com/mobula-dev/mobula/gen/mobula/cluster/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/services/autoscaler/decision"
)

// amountMax limits an amount of a resource, so that sums of its units cannot overflow. It allows 1 PiB of memory.
const amountMax = 1 << 50

// ParseRequest returns the request for some CPUs, and for the bundles in a JSON array such as [{"GPU": 1}], which may
// be empty.
func ParseRequest(cpus uint32, bundles string) (*clusterv1.ResourceRequest, error) {
	request := new(clusterv1.ResourceRequest)
	if cpus > 0 {
		request.Bundles = []*mobulav1.Demand{{Resources: map[string]int64{"CPU": decision.Unit}, Count: uint64(cpus)}}
	}
	var all []map[string]float64
	if bundles != "" && json.Unmarshal([]byte(bundles), &all) != nil {
		return nil, errors.New(`want a JSON array of objects with numbers, such as [{"CPU": 4, "GPU": 1}]`)
	}
	for _, amounts := range all {
		resources, err := unitsOf(amounts)
		switch last := len(request.Bundles) - 1; {
		case err != nil:
			return nil, err
		case len(resources) == 0:
			return nil, errors.New("a bundle is empty")
		case last >= 0 && maps.Equal(request.Bundles[last].GetResources(), resources):
			request.Bundles[last].Count++
		default:
			request.Bundles = append(request.Bundles, &mobulav1.Demand{Resources: resources, Count: 1})
		}
	}
	return request, nil
}

// Request replaces a cluster's request for resources.
func Request(ctx context.Context, conn grpc.ClientConnInterface, request *clusterv1.ResourceRequest) error {
	_, err := clusterv1.NewAutoscalerServiceClient(conn).SetResourceRequest(ctx,
		&clusterv1.SetResourceRequestRequest{Request: request})
	if status.Code(err) == codes.Unimplemented {
		return ErrNoCluster
	}
	return err
}

// unitsOf converts amounts to units, and leaves out those that are 0. Memory is in bytes.
func unitsOf(amounts map[string]float64) (decision.Resources, error) {
	resources := make(decision.Resources, len(amounts))
	for name, amount := range amounts {
		units := amount
		if name != "memory" {
			units = math.Round(amount * decision.Unit)
		}
		if name == "" || !(amount >= 0 && units <= amountMax) {
			return nil, fmt.Errorf("%q: %v is not an amount of a resource", name, amount)
		}
		if units >= 1 {
			resources[name] = int64(units)
		}
	}
	return resources, nil
}
