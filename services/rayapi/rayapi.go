// Package rayapi serves the state and Serve routes of Ray's REST API, and has a client for them.
// docs/reference/http-api.md lists the routes.
//
// The state routes convert the answers of the node's RPCs to Ray's rows. The Serve routes run a Python program, because
// only Python can import an application and call Serve's controller.
package rayapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/internal/httproute"
)

// envelope surrounds the answers of the state routes.
type envelope[T any] struct {
	OK      bool   `json:"result"`
	Message string `json:"msg"`
	Data    struct {
		Result T `json:"result"`
	} `json:"data"`
}

// respond answers with a result in an envelope, or with an error in an envelope.
func respond(w http.ResponseWriter, result any, err error) {
	if err != nil {
		code, message := describe(err)
		httproute.WriteJSON(w, code, envelope[any]{Message: message})
		return
	}
	e := envelope[any]{OK: true}
	e.Data.Result = result
	httproute.WriteJSON(w, http.StatusOK, e)
}

// respondPlain answers with an error in plain text.
func respondPlain(w http.ResponseWriter, err error) {
	code, message := describe(err)
	http.Error(w, message, code)
}

func errorf(status int, format string, args ...any) error {
	return &httproute.StatusError{Status: status, Message: fmt.Sprintf(format, args...)}
}

func badRequest(format string, args ...any) error {
	return errorf(http.StatusBadRequest, format, args...)
}

// describe returns the status and the message for an error.
func describe(err error) (code int, message string) {
	if e, ok := errors.AsType[*httproute.StatusError](err); ok {
		return e.Status, e.Message
	}
	s := status.Convert(err)
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		s = status.FromContextError(err)
	}
	switch s.Code() {
	case codes.InvalidArgument, codes.OutOfRange:
		return http.StatusBadRequest, s.Message()
	case codes.NotFound:
		return http.StatusNotFound, s.Message()
	case codes.FailedPrecondition:
		return http.StatusConflict, s.Message()
	case codes.DeadlineExceeded:
		return http.StatusGatewayTimeout,
			"The cluster did not answer in time. It may be overloaded, or its control plane may have no leader."
	case codes.Unavailable, codes.Canceled:
		return http.StatusServiceUnavailable, "The cluster cannot answer now: " + s.Message()
	default:
		return http.StatusInternalServerError, s.Message()
	}
}
