package agent

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
)

// answerMax is the largest response that a client accepts: a list of 10,000 rows whose texts all have the maximum
// length.
const answerMax = 64 << 20

// NotRunningError says that no node answers at an address.
type NotRunningError struct {
	// Address is the address that was dialed.
	Address string
	// Err is the underlying error.
	Err error
}

// Error names the address.
func (e *NotRunningError) Error() string {
	if errors.Is(e.Err, os.ErrNotExist) {
		return "no node runs at " + e.Address
	}
	return fmt.Sprintf("no node answers at %s: %v", e.Address, e.Err)
}

// Unwrap returns the underlying error.
func (e *NotRunningError) Unwrap() error { return e.Err }

// APIError is a node's response to a call that it refused or could not complete.
type APIError struct {
	// Code is the kind of error.
	Code codes.Code
	// Message describes the error to a user.
	Message string
}

// Error returns the message.
func (e *APIError) Error() string { return e.Message }

// GRPCStatus lets package status read the code.
func (e *APIError) GRPCStatus() *status.Status { return status.New(e.Code, e.Message) }

// NotFound reports whether the requested item does not exist on the node.
func (e *APIError) NotFound() bool { return e.Code == codes.NotFound }

// NotServed reports whether the node lacks the method, because it is a member or runs an older version.
func (e *APIError) NotServed() bool { return e.Code == codes.Unimplemented }

// Refused reports whether the node rejected the call, as opposed to not responding.
func (e *APIError) Refused() bool {
	switch e.Code {
	case codes.InvalidArgument, codes.FailedPrecondition, codes.PermissionDenied, codes.Unauthenticated:
		return true
	default:
		return false
	}
}

// Client asks a node about its state.
type Client struct {
	mobulav1.NodeServiceClient
	mobulav1.InspectServiceClient
	mobulav1.ActivityServiceClient
	conn *grpc.ClientConn
	dir  string
}

// Dial connects to the node at an address. The address is "unix:" followed by the path of the node's socket, as mobula
// up prints it, or of its directory. Dial fails with a *NotRunningError if no node runs there.
func Dial(ctx context.Context, address string) (*Client, error) {
	dir := DirOf(address)
	socket := filepath.Join(dir, apiSocketName)
	probe, err := wire.Dial(ctx, socket)
	if err != nil {
		if op, ok := errors.AsType[*net.OpError](err); ok {
			err = op.Err
		}
		return nil, &NotRunningError{Address: address, Err: err}
	}
	if err := probe.Close(); err != nil {
		return nil, fmt.Errorf("connect to the node at %s: %w", address, err)
	}
	_, token, err := ReadToken(address)
	if err != nil {
		return nil, fmt.Errorf("connect to the node at %s: %w", address, err)
	}
	conn, err := connect(socket, token, grpc.WithUnaryInterceptor(plainErrors))
	if err != nil {
		return nil, fmt.Errorf("connect to the node at %s: %w", address, err)
	}
	return &Client{
		NodeServiceClient:     mobulav1.NewNodeServiceClient(conn),
		conn:                  conn,
		dir:                   dir,
		InspectServiceClient:  mobulav1.NewInspectServiceClient(conn),
		ActivityServiceClient: mobulav1.NewActivityServiceClient(conn),
	}, nil
}

// Conn returns the connection, for the other services of the node.
func (c *Client) Conn() grpc.ClientConnInterface { return c.conn }

// Dir returns the node's directory.
func (c *Client) Dir() string { return c.dir }

// Close closes the connection.
func (c *Client) Close() error { return c.conn.Close() }

// DirOf returns the directory of the node at an address.
func DirOf(address string) string {
	path := strings.TrimPrefix(address, addressScheme)
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		return path
	}
	if filepath.Base(path) == nodeSocketName {
		return filepath.Dir(path)
	}
	return path
}

// ReadToken returns the driver socket and the secret of the node at an address.
func ReadToken(address string) (socket string, secret []byte, err error) {
	dir := DirOf(address)
	b, err := os.ReadFile(filepath.Join(dir, tokenName))
	if err != nil {
		return "", nil, fmt.Errorf("read the node's token: %w", err)
	}
	secret, err = hex.DecodeString(strings.TrimSpace(string(b)))
	if err != nil {
		return "", nil, fmt.Errorf("read the node's token: %w", err)
	}
	return filepath.Join(dir, nodeSocketName), secret, nil
}

// connect creates an API client for a socket. The client connects on first use.
func connect(socket string, token []byte, options ...grpc.DialOption) (*grpc.ClientConn, error) {
	// The target is not a host name: the dialer knows the socket, and no proxy is involved.
	return grpc.NewClient("passthrough:///node", append(options,
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) {
			conn, err := wire.Dial(ctx, socket)
			if err != nil {
				return nil, err
			}
			return conn, nil
		}),
		grpc.WithTransportCredentials(insecure.NewCredentials()), // The server checks the peer of the Unix socket.
		grpc.WithPerRPCCredentials(bearer{tokenKey: "Bearer " + hex.EncodeToString(token)}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(answerMax)),
	)...)
}

// plainErrors converts gRPC errors to APIErrors.
func plainErrors(
	ctx context.Context,
	method string,
	req, reply any,
	cc *grpc.ClientConn,
	call grpc.UnaryInvoker,
	opts ...grpc.CallOption,
) error {
	err := call(ctx, method, req, reply, cc, opts...)
	if err == nil {
		return nil
	}
	s := status.Convert(err)
	return &APIError{Code: s.Code(), Message: s.Message()}
}

// bearer is the metadata that a client sends with each call.
type bearer map[string]string

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (b bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return b, nil
}

// RequireTransportSecurity implements credentials.PerRPCCredentials: the socket is local.
func (b bearer) RequireTransportSecurity() bool { return false }
