// Package httproute has the types with which services share a node's HTTP port. Services do not import each other, so
// their common types are here.
//
// services/dashboard listens on the port. services/httpapi stands in front of the dashboard's pages: it checks tokens
// and roles, and passes requests on to the routes of other services. cmd/mobula connects the three.
package httproute

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/mobula-dev/mobula/internal/dashboardconfig"
)

// DriversPath begins the path of a remote driver's WebSocket. A head of "ray start" serves it on a second port too.
const DriversPath = "/api/drivers/"

// ErrStopping is the cause of a request's context if the request is canceled because the node stops.
var ErrStopping = errors.New("the node is stopping")

// Role says what a caller may do. Each role includes the roles before it. The zero value is no role.
type Role int

const (
	// Anyone is the role of a caller without a token.
	Anyone Role = iota + 1
	// Read may see state and logs, without the values of environment variables.
	Read
	// Submit may also start and stop jobs, and so run code as the node's user.
	Submit
	// Write may also change Serve's applications, drain nodes and manage tokens.
	Write
)

var roleNames = map[Role]string{Anyone: "anyone", Read: "read", Submit: "submit", Write: "write"}

// String returns the role's name in lower case.
func (r Role) String() string { return roleNames[r] }

// MarshalText returns the role's name.
func (r Role) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText accepts the name of a role that a token can have.
func (r *Role) UnmarshalText(name []byte) error {
	for role := Read; role <= Write; role++ {
		if role.String() == string(name) {
			*r = role
			return nil
		}
	}
	return fmt.Errorf("the role is %.40q, but must be read, submit or write", name)
}

// Route is one route of a service.
type Route struct {
	// Pattern is a pattern of http.ServeMux with a method and a path below /api/, such as "GET /api/jobs/{id}". It has
	// no final slash: a request matches with or without one, and is never redirected.
	Pattern string
	// Role is the lowest role that may use the route. A route above Read counts as a write: it is logged, and refused
	// to browsers.
	Role Role
	// Handler gets only requests that have passed the checks of the token, the role, Host and Origin. It must limit the
	// size of the body.
	//
	// A request has ten seconds to arrive and two minutes to be answered; http.ResponseController changes these
	// deadlines. The request's context is canceled when its token expires or is revoked, and when the node stops. A
	// handler must return then, also if it has hijacked its connection.
	Handler http.HandlerFunc
}

// Service is a group of routes.
type Service interface {
	// Routes is called once, before the first request.
	Routes() []Route
	// Close is called once, after all handlers have returned. The node still answers RPCs then.
	Close() error
}

// Open starts a service. The node is not ready until Open returns, so Open must not wait for the cluster.
type Open func(Host) (Service, error)

// Host is the set of facilities that a node gives to a service.
type Host struct {
	dashboardconfig.Node
	// URL is the port's address on this machine, without a final slash.
	URL string
	// AllAddresses says that the port listens on all addresses of this machine, although URL has the loopback address.
	AllAddresses bool
	// Tokens creates tokens for the processes that the service starts.
	Tokens Issuer
	// Routes serves all routes of the port, with their checks. A handler may use it to ask another service in the name
	// of its caller.
	Routes http.Handler
}

// Issuer creates tokens that do not expire. Its methods may be called from any goroutine.
type Issuer interface {
	// Issue returns a token that is valid on this node, until it is released or the node stops. The note says what it
	// is for, and appears in the list of tokens. Issue fails if too many such tokens exist.
	Issue(role Role, note string) (id, secret string, err error)
	// Release revokes a token that Issue has returned, unless it is shared. It may be repeated.
	Release(id string)
	// Share makes a token that Issue has returned valid on all nodes, until Revoke is called on any of them. It may be
	// repeated.
	Share(ctx context.Context, id string) error
	// Revoke revokes a token, if it exists.
	Revoke(ctx context.Context, id string) error
}

// Caller is the sender of a request.
type Caller struct {
	// TokenID identifies the caller's token in logs. It is not a secret.
	TokenID string
	// Role is what the caller may do.
	Role Role
	// Expires is when the token expires. It is zero if the token does not.
	Expires time.Time
}

type callerKey struct{}

// WithCaller returns a context that has a caller.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerOf returns the caller in the context of a request, or the zero value.
func CallerOf(ctx context.Context) Caller {
	c, _ := ctx.Value(callerKey{}).(Caller)
	return c
}
