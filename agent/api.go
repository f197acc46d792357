package agent

import (
	"context"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/agent/authz"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
)

// tokenKey is the gRPC metadata key for the token. The value is "Bearer " followed by the token in hexadecimal.
const tokenKey = "authorization"

// api is the gRPC server of an agent.
type api struct {
	server    *grpc.Server
	nodeToken []byte
	userToken []byte
	serving   sync.WaitGroup
}

// registrar is a part of the agent that offers gRPC services.
type registrar interface{ Register(grpc.ServiceRegistrar) }

// openAPI serves the parts on the socket in the directory.
func openAPI(dir string, userToken []byte, log *slog.Logger, faults Faults, parts ...registrar) (*api, error) {
	a := &api{nodeToken: newToken(), userToken: userToken}
	l, err := listen(filepath.Join(dir, apiSocketName))
	if err != nil {
		return nil, fmt.Errorf("listen for the API: %w", err)
	}
	options := authz.Guard(a.caller)
	if faults != nil {
		options = append(options, faults.ServerOptions()...)
	}
	a.server = grpc.NewServer(options...)
	for _, p := range parts {
		p.Register(a.server)
	}
	a.serving.Go(func() {
		// Serve returns ErrServerStopped if close ran before this goroutine did. It has then closed the listener too.
		err := a.server.Serve(&samePeerListener{Listener: l, log: log})
		if err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			log.Error("the API server stopped", "error", err)
		}
	})
	return a, nil
}

// close stops the server. Calls in progress get a short time to finish.
func (a *api) close() {
	ended := make(chan struct{})
	go func() {
		a.server.GracefulStop()
		close(ended)
	}()
	timer := time.AfterFunc(closeTimeout/2, a.server.Stop) // Stop also makes GracefulStop return.
	<-ended
	timer.Stop()
	a.serving.Wait()
}

// caller returns the role that the call's token grants.
func (a *api) caller(ctx context.Context) (authz.Role, error) {
	values := metadata.ValueFromIncomingContext(ctx, tokenKey)
	if len(values) != 1 {
		return 0, status.Error(codes.Unauthenticated, "the call has no token: send the token from the node's directory")
	}
	text, _ := strings.CutPrefix(values[0], "Bearer ")
	token, err := hex.DecodeString(text)
	if err != nil {
		return 0, status.Error(codes.Unauthenticated, "the call's token is not hexadecimal")
	}
	switch {
	case subtle.ConstantTimeCompare(token, a.nodeToken) == 1:
		return authz.Node, nil
	case subtle.ConstantTimeCompare(token, a.userToken) == 1:
		return authz.User, nil
	default:
		return 0, status.Error(codes.Unauthenticated, "the call's token does not match this node's token")
	}
}

// samePeerListener accepts connections only from processes of the same user.
type samePeerListener struct {
	net.Listener
	log *slog.Logger
}

// Accept implements net.Listener.
func (l *samePeerListener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		err = execution.SamePeer(c)
		if err == nil {
			return c, nil
		}
		l.log.Warn("connection to the API refused", "error", err)
		_ = c.Close() // nothing was sent
	}
}
