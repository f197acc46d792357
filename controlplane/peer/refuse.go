package peer

import (
	"net"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	peerv1 "github.com/mobula-dev/mobula/gen/mobula/peer/v1"
)

// Refuse answers the hello on a connection with a refusal, and closes the connection. A caller that is starting then
// fails with the reason. A caller that already serves only treats this server as unreachable, so one server cannot stop
// a running cluster.
func Refuse(nc net.Conn, reason string) {
	c := newConn(nc)
	defer c.drop()
	c.allow(stepTimeout)
	if c.receive(new(peerv1.Hello), maxHello) == nil {
		// The caller asks again.
		_ = c.send(&peerv1.Hello{
			Protocol: protocol, Refusal: failureOf(status.Error(codes.FailedPrecondition, reason)),
		})
	}
}
