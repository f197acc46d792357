package service

import (
	"context"
	"net"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/channel"
)

// channelPool and linkChannel stand for channel.Pool and channel.Channel. A field with one of those types would make
// the linker keep all of package channel in users' programs.
type (
	channelPool interface {
		open(ctx context.Context, node id.Node, address string) (linkChannel, error)
		DeclareDead(node id.Node, through uint64, why error) bool
		IsDead(node id.Node, epoch uint64) bool
		Forget(gone func(id.Node) bool)
	}
	linkChannel interface {
		net.Conn
		Ended() error
		ConnectionLost() bool
		PeerEpoch() uint64
	}
)

// openChannels makes a channel.Pool a channelPool.
type openChannels struct{ *channel.Pool }

func (p openChannels) open(ctx context.Context, node id.Node, address string) (linkChannel, error) {
	return p.Open(ctx, node, address)
}

// openPool creates the pool whose channels carry the links. It is called once, before the node starts.
func (pl *peerLinks) openPool(serve func(*channel.Channel)) *channel.Pool {
	pool := channel.NewPool(channel.Config{
		Node: pl.id, Epoch: pl.cfg.Epoch, RawSyscalls: pl.cfg.OwnProcess, Serve: serve,
		Dial: func(ctx context.Context, node id.Node, address string) (net.Conn, error) {
			return dialPeer(ctx, pl.shared, node, address, ProtocolSession)
		},
		Fenced: func() error {
			if leaseIsOver(pl.shared) {
				return errLeaseOver
			}
			return nil
		},
	})
	pl.channels, pl.nodeJob = openChannels{pool}, newNodeJob(pl.shared)
	return pool
}

// openChannel opens a channel for a link, and returns it with the peer's Welcome. If the peer sends none, it closes the
// channel, but still returns it.
func (pl *peerLinks) openChannel(
	ctx context.Context, l *link, hello *mobulav1.Hello,
) (linkChannel, *wire.Conn, *mobulav1.Welcome, error) {
	ch, err := pl.channels.open(ctx, l.node, l.address)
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
func (pl *peerLinks) awaitPredecessors(ctx context.Context, jid id.Job, node id.Node) error {
	var ended []*link
	pl.loop.lock()
	if j := pl.jobs.get(jid); j != nil {
		ended = slices.DeleteFunc(slices.Clone(j.links), func(l *link) bool {
			return l.node != node || l.session == nil || l.channel.Ended() == nil
		})
	}
	pl.loop.unlock()
	for _, l := range ended {
		select {
		case <-l.closed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}
