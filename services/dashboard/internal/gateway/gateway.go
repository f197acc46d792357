// Package gateway calls a node's RPCs by name, with requests and responses in protobuf JSON. It is the dashboard's only
// way to a node: it decides which RPCs may be called, and hides the values of environment variables in every response.
package gateway

import (
	"context"
	"errors"
	"fmt"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

// Gateway calls the RPCs of one node. Its methods may be called from any goroutine.
type Gateway struct {
	conn grpc.ClientConnInterface
}

// New returns a gateway that calls over conn.
func New(conn grpc.ClientConnInterface) *Gateway { return &Gateway{conn: conn} }

// Call calls a method, within a time limit. Errors are of type *Error.
func (g *Gateway) Call(ctx context.Context, m *Method, request proto.Message) (proto.Message, error) {
	ctx, cancel := context.WithTimeout(ctx, timeoutOf(request))
	defer cancel()
	response := m.response.New().Interface()
	if err := g.conn.Invoke(ctx, m.path, request, response); err != nil {
		return nil, describe(m, status.Convert(err))
	}
	if m.hasRuntimeEnv {
		hideEnvVars(response.ProtoReflect())
	}
	return response, nil
}

// CallJSON is like Call, but returns the response as JSON.
func (g *Gateway) CallJSON(ctx context.Context, m *Method, request proto.Message) ([]byte, error) {
	response, err := g.Call(ctx, m, request)
	if err != nil {
		return nil, err
	}
	return Marshal(response)
}

// Error is a failure as pages, scripts and records see it.
type Error struct {
	// Code is the name of a canonical RPC code, such as "not_found".
	Code Code `json:"code"`
	// Message tells a user what happened.
	Message string `json:"message"`
}

// Error returns the message.
func (e *Error) Error() string { return e.Message }

// Code is the kind of an Error.
type Code string

// The kinds of Error.
const (
	InvalidArgument    Code = "invalid_argument"
	Unauthenticated    Code = "unauthenticated"
	PermissionDenied   Code = "permission_denied"
	NotFound           Code = "not_found"
	FailedPrecondition Code = "failed_precondition"
	ResourceExhausted  Code = "resource_exhausted"
	Unimplemented      Code = "unimplemented"
	Unavailable        Code = "unavailable"
	DeadlineExceeded   Code = "deadline_exceeded"
	Internal           Code = "internal"
)

// Errorf returns an Error with a formatted message.
func Errorf(code Code, format string, args ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// AsError returns the Error in err's chain, or else an internal error with err's text.
func AsError(err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	return &Error{Code: Internal, Message: err.Error()}
}

// describe converts the status of a failed call. The node's own credentials are never the viewer's fault, so no status
// asks for a login.
func describe(m *Method, s *status.Status) *Error {
	switch s.Code() {
	case codes.InvalidArgument, codes.OutOfRange:
		return &Error{InvalidArgument, s.Message()}
	case codes.NotFound:
		return &Error{NotFound, s.Message()}
	case codes.FailedPrecondition, codes.AlreadyExists, codes.Aborted:
		return &Error{FailedPrecondition, s.Message()}
	case codes.ResourceExhausted:
		return &Error{ResourceExhausted, s.Message()}
	case codes.Unimplemented:
		return Errorf(Unimplemented, "This node does not serve %s: %s", m.Name, s.Message())
	case codes.DeadlineExceeded:
		return Errorf(DeadlineExceeded,
			"The node did not answer in time. It may be overloaded, or its control plane may have no leader.%s",
			m.outcome())
	case codes.Unavailable, codes.Canceled:
		return Errorf(Unavailable,
			"The node cannot answer now. It may be stopping, or its control plane may have no leader (%s).%s",
			s.Message(), m.outcome())
	default:
		return Errorf(Internal, "%s failed: %s", m.Name, s.Message())
	}
}
