// Package directcontrol gives the tests of a service a control plane in memory.
package directcontrol

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/controlplane"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Client calls a control plane in this process.
type Client struct {
	mobulav1.ControlPlaneServiceClient
	server mobulav1.ControlPlaneServiceServer
	// LostAnswers is how many further commands are applied and then reported as failed.
	LostAnswers atomic.Int32
	// Down makes listings fail.
	Down atomic.Bool
}

// RegisterService implements grpc.ServiceRegistrar.
func (c *Client) RegisterService(_ *grpc.ServiceDesc, service any) {
	if server, ok := service.(mobulav1.ControlPlaneServiceServer); ok {
		c.server = server
	}
}

// ApplyCommands implements mobulav1.ControlPlaneServiceClient.
func (c *Client) ApplyCommands(
	ctx context.Context, q *mobulav1.ApplyCommandsRequest, _ ...grpc.CallOption,
) (*mobulav1.ApplyCommandsResponse, error) {
	answer, err := c.server.ApplyCommands(ctx, q)
	if c.LostAnswers.Add(-1) >= 0 {
		return nil, status.Error(codes.Unavailable, "the answer was lost")
	}
	return answer, err
}

// GetRecords implements mobulav1.ControlPlaneServiceClient.
func (c *Client) GetRecords(
	ctx context.Context, q *mobulav1.GetRecordsRequest, _ ...grpc.CallOption,
) (*mobulav1.GetRecordsResponse, error) {
	return c.server.GetRecords(ctx, q)
}

// ListRecords implements mobulav1.ControlPlaneServiceClient.
func (c *Client) ListRecords(
	ctx context.Context, q *mobulav1.ListRecordsRequest, _ ...grpc.CallOption,
) (*mobulav1.ListRecordsResponse, error) {
	if c.Down.Load() {
		return nil, status.Error(codes.Unavailable, "there is no leader")
	}
	return c.server.ListRecords(ctx, q)
}

// New returns the client of a control plane that is closed after the test.
func New(t *testing.T) *Client {
	t.Helper()
	plane, err := controlplane.Open(t.Context(),
		controlplane.Config{InMemory: true, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := plane.Close(); err != nil {
			t.Error(err)
		}
	})
	c := new(Client)
	plane.Register(c)
	return c
}
