package head

import (
	"context"
	"crypto/subtle"
	"encoding/hex"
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

	"github.com/mobula-dev/mobula/head/role"
	"github.com/mobula-dev/mobula/nodemanager/service"
)

// tokenKey is the metadata that carries a token, as "Bearer" and its hexadecimal form.
const tokenKey = "authorization"

// api is the gRPC server of a head.
type api struct {
	server    *grpc.Server
	nodeToken []byte
	userToken []byte
	serving   sync.WaitGroup
}

// registrar is a part of the head that serves over the API.
type registrar interface{ Register(grpc.ServiceRegistrar) }

// openAPI serves the parts on the socket in the directory.
func openAPI(dir string, userToken []byte, log *slog.Logger, faults Faults, parts ...registrar) (*api, error) {
	a := &api{nodeToken: newToken(), userToken: userToken}
	l, err := listen(filepath.Join(dir, apiSocketName))
	if err != nil {
		return nil, fmt.Errorf("listen for the API: %w", err)
	}
	options := role.Guard(a.caller)
	if faults != nil {
		options = append(options, faults.ServerOptions()...)
	}
	a.server = grpc.NewServer(options...)
	for _, p := range parts {
		p.Register(a.server)
	}
	a.serving.Go(func() {
		if err := a.server.Serve(&samePeerListener{Listener: l, log: log}); err != nil {
			log.Error("the API ended", "error", err)
		}
	})
	return a, nil
}

// close ends the server: calls under way have a moment to be answered.
func (a *api) close() {
	ended := make(chan struct{})
	go func() {
		a.server.GracefulStop()
		close(ended)
	}()
	timer := time.AfterFunc(closeTimeout/2, a.server.Stop) // which ends GracefulStop
	<-ended
	timer.Stop()
	a.serving.Wait()
}

// caller returns the role that the token of a call proves.
func (a *api) caller(ctx context.Context) (role.Role, error) {
	values := metadata.ValueFromIncomingContext(ctx, tokenKey)
	if len(values) != 1 {
		return 0, status.Error(codes.Unauthenticated, "the call carries no token: send that of the node's directory")
	}
	text, _ := strings.CutPrefix(values[0], "Bearer ")
	token, err := hex.DecodeString(text)
	if err != nil {
		return 0, status.Error(codes.Unauthenticated, "the call's token is not hexadecimal")
	}
	switch {
	case subtle.ConstantTimeCompare(token, a.nodeToken) == 1:
		return role.Node, nil
	case subtle.ConstantTimeCompare(token, a.userToken) == 1:
		return role.User, nil
	default:
		return 0, status.Error(codes.Unauthenticated, "the call's token is not that of this node")
	}
}

// samePeerListener lets in processes of this user only.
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
		err = service.SamePeer(c)
		if err == nil {
			return c, nil
		}
		l.log.Warn("connection to the API refused", "error", err)
		_ = c.Close() // nothing was sent
	}
}
