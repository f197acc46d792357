// Package gatewaytest has a fake node for the tests of the dashboard.
package gatewaytest

import (
	"context"
	"errors"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// Node answers the requests of all RPCs. A nil response is the empty response.
type Node func(ctx context.Context, request proto.Message) (proto.Message, error)

// Invoke implements grpc.ClientConnInterface.
func (n Node) Invoke(ctx context.Context, _ string, args, reply any, _ ...grpc.CallOption) error {
	request, _ := args.(proto.Message)
	into, _ := reply.(proto.Message)
	response, err := n(ctx, request)
	if response != nil {
		proto.Merge(into, response)
	}
	return err
}

// NewStream implements grpc.ClientConnInterface.
func (Node) NewStream(context.Context, *grpc.StreamDesc, string, ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, errors.New("the dashboard opens no streams")
}
