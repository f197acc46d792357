// Package authz decides who may call each RPC. No other package does, and a method that is not listed here is denied to
// everyone.
package authz

import (
	"context"
	"maps"
	"path"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Role is the role of a caller, or a set of roles.
type Role uint8

const (
	// Node is a node manager. The local one authenticates with a token that never leaves the process, and a remote one
	// with its certificate.
	Node Role = 1 << iota
	// User is anyone who can read the token in the node's directory: the command line, tools and drivers.
	User
	// Anonymous is anyone who reaches the cluster port without a certificate from the cluster.
	Anonymous
	// SecretHolder is a machine without a certificate that has proved the cluster's shared secret.
	SecretHolder
)

// declared lists the allowed roles by service and method. The names are written out so that a program links only the
// services that it serves. A test compares them with the schemas.
var declared = map[string]map[string]Role{
	"/mobula.v1.NodeService/": {
		"Shutdown":            User,
		"Drain":               Node | User | SecretHolder,
		"Explain":             Node | User,
		"GetStatus":           Node | User,
		"GetClock":            Node | User,
		"ListTasks":           Node | User,
		"SummarizeTasks":      Node | User,
		"ListActors":          Node | User,
		"ListObjects":         Node | User,
		"ListNodes":           Node | User | SecretHolder,
		"ListJobs":            Node | User,
		"ListWorkers":         Node | User,
		"ListRuntimeEnvs":     Node | User,
		"ListPlacementGroups": Node | User,
		"ListEvents":          Node | User,
		"ListLogs":            Node | User,
		"ReadLog":             Node | User,
	},
	"/mobula.v1.ActivityService/": {
		"GetProgress":   Node | User,
		"GetWaiting":    Node | User | SecretHolder,
		"GetTaskStream": Node | User,
		"GetTask":       Node | User,
		"GetUsage":      Node | User,
		"GetWaitGraph":  Node | User,
	},
	"/mobula.v1.InspectService/": {
		"SearchLogs":      Node | User,
		"SummarizeMemory": Node | User,
		"SampleStacks":    Node | User,
		"ListLibraries":   Node | User,
		"Stop":            Node | User, // It is a write, like Drain. A node passes it on to the node that has the work.
	},
	"/mobula.v1.ControlPlaneService/": {
		"GetRecords":    Node | User,
		"ListRecords":   Node | User,
		"WatchRecords":  Node | User,
		"GetShard":      Node | User,
		"GetLoads":      Node | User,
		"ApplyCommands": Node,
		"WatchEffects":  Node,
		"Beat":          Node,
		"FindRoom":      Node,
		"PlaceBundles":  Node,
	},
	"/mobula.v1.ClusterService/": {"Join": Anonymous | SecretHolder, "Renew": Node},
	"/mobula.servers.v1.ServersService/": {
		"ListServers": Node | User, "RemoveServer": User, "SetShards": User, "Backup": User,
	},
	// KubeRay's autoscaler has only the shared secret. Anyone with that secret could also join, and then act as a node.
	"/mobula.cluster.v1.AutoscalerService/": {
		"ReportAutoscaler": User | SecretHolder, "GetResourceRequest": User | SecretHolder, "SetResourceRequest": User,
	},
	"/mobula.cluster.v1.AccessService/": {
		"Probe": Node, "DialBack": Node, "Enlist": Node, "CreateToken": User, "ListTokens": User, "RevokeToken": User,
	},
}

// Of returns the roles that may call a method, given its full name.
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

// Guard returns gRPC server options that deny every call that the caller's role does not allow. The checks run before
// other interceptors.
func Guard(caller func(context.Context) (Role, error)) []grpc.ServerOption {
	check := func(ctx context.Context, method string) error {
		switch who, err := caller(ctx); {
		case err != nil || Of(method)&who != 0:
			return err
		case who == Anonymous:
			return status.Errorf(codes.PermissionDenied, "%s requires a certificate from the cluster", method)
		default:
			return status.Errorf(codes.PermissionDenied, "the caller's role may not call %s", method)
		}
	}
	return []grpc.ServerOption{
		grpc.UnaryInterceptor(func(
			ctx context.Context, req any, call *grpc.UnaryServerInfo, handler grpc.UnaryHandler,
		) (any, error) {
			if err := check(ctx, call.FullMethod); err != nil {
				return nil, err
			}
			return handler(ctx, req)
		}),
		grpc.StreamInterceptor(func(
			srv any, ss grpc.ServerStream, call *grpc.StreamServerInfo, handler grpc.StreamHandler,
		) error {
			if err := check(ss.Context(), call.FullMethod); err != nil {
				return err
			}
			return handler(srv, ss)
		}),
	}
}
