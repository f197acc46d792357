// Package role says who may call which RPC. It is the one place that does, and nobody may call what it does not list.
package role

import (
	"context"
	"maps"
	"path"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Role is who calls, or a set of those who may.
type Role uint8

const (
	// Node is a node manager: that of this process, whose token never leaves it, or another, which has a certificate.
	Node Role = 1 << iota
	// User is whoever can read the token in the node's directory: the command line, tools, drivers.
	User
	// Stranger is whoever reaches the port for other nodes, and has no certificate of the cluster.
	Stranger
)

// declared has the methods by service. They are spelt out so that a program links only the services that it serves; a test holds them to the schemas.
var declared = map[string]map[string]Role{
	"/mobula.v1.NodeService/": {
		"Shutdown": User, "Drain": Node | User, "Explain": Node | User, "GetStatus": Node | User, "GetClock": Node | User,
		"ListTasks": Node | User, "SummarizeTasks": Node | User, "ListActors": Node | User, "ListObjects": Node | User, "ListNodes": Node | User,
		"ListJobs": Node | User, "ListWorkers": Node | User, "ListRuntimeEnvs": Node | User, "ListPlacementGroups": Node | User,
		"ListEvents": Node | User, "ListLogs": Node | User, "ReadLog": Node | User,
	},
	"/mobula.v1.ControlPlaneService/": {
		"GetRecords": Node | User, "ListRecords": Node | User, "WatchRecords": Node | User, "GetShard": Node | User, "GetLoads": Node | User,
		"ApplyCommands": Node, "WatchEffects": Node, "Beat": Node, "FindRoom": Node, "PlaceBundles": Node,
	},
	"/mobula.v1.ClusterService/":         {"Join": Stranger, "Renew": Node},
	"/mobula.servers.v1.ServersService/": {"ListServers": Node | User, "RemoveServer": User, "SetShards": User, "Backup": User},
	"/mobula.cluster.v1.AccessService/": {
		"Probe": Node, "Enlist": Node, "CreateToken": User, "ListTokens": User, "RevokeToken": User,
	},
}

// Of returns who may call a method, which is named in full.
func Of(method string) Role {
	service, name := path.Split(method)
	return declared[service][name]
}

// Methods returns the short names of all methods, sorted.
func Methods() []string {
	var all []string
	for _, methods := range declared {
		all = slices.AppendSeq(all, maps.Keys(methods))
	}
	slices.Sort(all)
	return all
}

// Guard returns the options with which a gRPC server refuses every call that is not for the role of its caller. They come before other interceptors.
func Guard(caller func(context.Context) (Role, error)) []grpc.ServerOption {
	check := func(ctx context.Context, method string) error {
		switch who, err := caller(ctx); {
		case err != nil || Of(method)&who != 0:
			return err
		case who == Stranger:
			return status.Errorf(codes.PermissionDenied, "%s needs a certificate of the cluster", method)
		default:
			return status.Errorf(codes.PermissionDenied, "%s is not for the role that the caller has proved", method)
		}
	}
	return []grpc.ServerOption{
		grpc.UnaryInterceptor(func(ctx context.Context, req any, call *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			if err := check(ctx, call.FullMethod); err != nil {
				return nil, err
			}
			return handler(ctx, req)
		}),
		grpc.StreamInterceptor(func(srv any, ss grpc.ServerStream, call *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
			if err := check(ss.Context(), call.FullMethod); err != nil {
				return err
			}
			return handler(srv, ss)
		}),
	}
}
