package cluster

import (
	"context"

	serversv1 "github.com/mobula-dev/mobula/gen/mobula/servers/v1"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// relay forwards to a server the read-only cluster queries that tools send to a member. Requests that change the
// cluster must go to a server directly, because the users of a member are not trusted with them.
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
func (r relay) ListServers(
	ctx context.Context, q *serversv1.ListServersRequest,
) (*serversv1.ListServersResponse, error) {
	if err := r.cluster.awaitServed(ctx); err != nil {
		return nil, err
	}
	list, err := serversv1.NewServersServiceClient(r.cluster.control).ListServers(ctx, q)
	for _, s := range list.GetServers() {
		s.Self = false
	}
	return list, err
}
