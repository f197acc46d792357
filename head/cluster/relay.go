package cluster

import (
	"context"

	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// relay passes on to a server what tools ask a member about the cluster. What changes the cluster they must ask of a server themselves: whoever
// can use a member is not trusted with that.
type relay struct {
	mobulav1.UnimplementedControlPlaneServiceServer
	serversv1.UnimplementedServersServiceServer
	cluster *cluster
}

// ListRecords implements mobulav1.ControlPlaneServiceServer.
func (r relay) ListRecords(ctx context.Context, q *mobulav1.ListRecordsRequest) (*mobulav1.ListRecordsResponse, error) {
	if err := r.cluster.awaitServed(ctx); err != nil {
		return nil, err
	}
	return r.cluster.records.ListRecords(ctx, q)
}

// ListServers implements serversv1.ServersServiceServer.
func (r relay) ListServers(ctx context.Context, q *serversv1.ListServersRequest) (*serversv1.ListServersResponse, error) {
	if err := r.cluster.awaitServed(ctx); err != nil {
		return nil, err
	}
	list, err := serversv1.NewServersServiceClient(r.cluster.control).ListServers(ctx, q)
	for _, s := range list.GetServers() {
		s.Self = false
	}
	return list, err
}
