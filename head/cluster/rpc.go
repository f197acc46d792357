package head

import (
	"context"
	"errors"
	"net"
	"sync"

	"google.golang.org/grpc"

	"github.com/mobula-dev/mobula/head/link"
)

// answers serves the state of a node to the others of its cluster: any of them tells of all.
type answers struct {
	server  *grpc.Server
	queue   *link.Queue
	running sync.WaitGroup
}

// openAnswers serves the state on connections that are put into the queue. Each is of a node with a certificate.
func (h *Head) openAnswers(state registrar, at net.Addr) *answers {
	a := &answers{queue: link.NewQueue(at)}
	a.server = grpc.NewServer(grpc.Creds(link.Shaken{}), grpc.UnaryInterceptor(
		func(ctx context.Context, req any, call *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
			if _, err := authorizeNode(ctx, call.FullMethod); err != nil {
				return nil, err
			}
			return handler(ctx, req)
		}))
	state.Register(a.server)
	a.running.Go(func() {
		if err := a.server.Serve(a.queue); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			h.log.Error("other nodes are not told of this one any more", "error", err)
		}
	})
	return a
}

func (a *answers) close() {
	if a == nil {
		return
	}
	a.server.Stop()
	_ = a.queue.Close() // it has nothing to fail
	a.running.Wait()
}
