package peers

import (
	"context"
	"net"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/channel"
)

// OpenPool creates the pool whose channels carry the links. It is called once, before the node starts.
func (ls *Links) OpenPool(serve func(*channel.Channel)) *channel.Pool {
	pool := channel.NewPool(channel.Config{
		Node: ls.ID, Epoch: ls.Config.Epoch, RawSyscalls: ls.Config.OwnProcess, Serve: serve,
		Dial: func(ctx context.Context, node id.Node, address string) (net.Conn, error) {
			return kernel.DialPeer(ctx, ls.Shared, node, address, kernel.ProtocolSession)
		},
		Fenced: func() error {
			if kernel.LeaseIsOver(ls.Shared) {
				return kernel.ErrLeaseOver
			}
			return nil
		},
	})
	ls.channels, ls.nodeJob = pool, newNodeJob(ls.Shared)
	return pool
}

// openChannel opens a channel for a link, and returns it with the peer's Welcome. If the peer sends none, it closes the
// channel, but still returns it.
func (ls *Links) openChannel(
	ctx context.Context, l *kernel.Link, hello *mobulav1.Hello,
) (*channel.Channel, *wire.Conn, *mobulav1.Welcome, error) {
	ch, err := ls.channels.Open(ctx, l.Node, l.Address)
	if err != nil {
		return nil, nil, nil, err
	}
	conn := wire.NewConn(ch, 0)
	stop := context.AfterFunc(ctx, func() { conn.Fail(context.Cause(ctx)) })
	w, err := greet(conn, hello)
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		_ = conn.Close() // The caller needs err, not the error of Close.
	}
	return ch, conn, w, err
}

// awaitPredecessors waits until this node has handled the end of each of a job's links to a node whose channel has
// ended. Work from such a link could otherwise start after later work, and the end of a driver link could stop the work
// of its successor.
func (ls *Links) awaitPredecessors(ctx context.Context, jid id.Job, node id.Node) error {
	var ended []*kernel.Link
	ls.Loop.Lock()
	if j := ls.jobs.Get(jid); j != nil {
		ended = slices.DeleteFunc(slices.Clone(j.Links), func(l *kernel.Link) bool {
			return l.Node != node || l.Session == nil || transportOf(l).channel.Ended() == nil
		})
	}
	ls.Loop.Unlock()
	for _, l := range ended {
		select {
		case <-transportOf(l).closed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
