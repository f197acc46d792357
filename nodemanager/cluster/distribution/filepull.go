package distribution

import (
	"context"
	"hash/crc32"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/objectpull"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// answerTimeout is how long a reader waits for the origin to name a source, before it reads from the origin itself.
const answerTimeout = 5 * time.Second

// filePull is the transfer of one file to this node, from as many sources as it takes.
type filePull struct {
	node     *kernel.Shared
	traffic  *Traffic
	origin   origin
	key      transfer.Key // the file's key at the origin
	bytes    []byte
	download *transfer.Download
	pull     *transfer.Pull
	done     chan struct{} // closed when the pull is over
	err      error         // set before done is closed

	// The node's lock guards these fields.
	conn       fileConn
	state      *objectpull.Object // nil unless the origin chooses the sources, over conn
	fromOrigin bool               // the present source is the origin
	relays     map[objectpull.Peer]*transfer.Client
	askedAt    int64 // when the pull has ended, or another node has asked for the bytes
}

// stamped returns the key under which the readers of the file serve it. The archives of one directory differ between
// nodes, so the stamp stands for the origin.
func (p *filePull) stamped() transfer.Key {
	key := p.key
	key.Stamp = crc32.ChecksumIEEE(p.origin.node[:]) | 1
	return key
}

// open returns the bytes for another reader.
func (p *filePull) open() transfer.Source {
	p.askedAt = p.node.Loop.Now()
	return p.download.Source()
}

// run performs the pull, without the lock. It fails only if the origin cannot send the file.
func (p *filePull) run(ctx context.Context) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	p.connect(ctx)
	p.err = p.pull.Run(ctx, p.node.Loop.Locked, func(err error, progress bool) {
		if p.fromOrigin {
			cancel(err)
		} else {
			p.apply(p.state.FetchFailed(FailureOf(err), progress))
		}
	})
	p.node.Loop.Locked(func() {
		for _, client := range p.relays {
			_ = client.Close() // Close never fails.
		}
		switch p.relays, p.askedAt = nil, p.node.Loop.Now(); {
		case p.err != nil:
			p.download.Close(transfer.ErrGone)
			p.disconnect()
		case p.state != nil:
			p.apply(p.state.Arrived())
		}
	})
	close(p.done)
}

// connect asks the origin for a source. It runs without the lock.
func (p *filePull) connect(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	nc, err := kernel.DialPeer(ctx, p.node, p.origin.node, p.origin.address, kernel.ProtocolFiles)
	p.node.Loop.Locked(func() {
		if err != nil {
			p.node.Log.Debug("a file is read from its origin alone", "file", p.key, "error", err)
			p.readFrom(p.upstream())
			return
		}
		p.conn = newFileConn(nc)
		p.state = p.traffic.NewObject(nil, objectpull.Config{Upstream: p.upstream(), Size: uint64(len(p.bytes))})
		p.apply(p.state.Pull())
		p.traffic.Watch(p)
		if !p.node.Loop.GoBackground(p.listen) {
			p.readAlone()
		}
	})
}

// listen handles the origin's frames. It runs without the lock.
func (p *filePull) listen() {
	err := p.conn.listen(p.node.Ctx, func(m *mobulav1.Location) (err error) {
		p.node.Loop.Locked(func() { err = p.handle(m) })
		return err
	})
	p.node.Loop.Locked(func() {
		if _, active := p.Upstream(); active {
			p.node.Log.Debug("a file is read from its origin alone", "file", p.key, "error", err)
		}
		p.readAlone()
	})
}

func (p *filePull) handle(m *mobulav1.Location) error {
	source, err := DecodeSource(p.upstream(), p.node.ID, m)
	switch op := m.GetOp(); {
	case err != nil:
		return err
	case p.state == nil:
	case op == mobulav1.Location_OP_MOVE:
		p.apply(p.state.Moved(source))
	case op == mobulav1.Location_OP_FOUND && p.state.State() == objectpull.Asking:
		p.conn.expect(0)
		p.apply(p.state.Found(source))
	}
	return nil
}

// upstream returns the origin as the state machine knows it.
func (p *filePull) upstream() objectpull.Peer {
	return objectpull.Peer{Node: p.origin.node, Address: p.origin.address}
}

// Upstream implements Receiver.
func (p *filePull) Upstream() (Upstream, bool) {
	return p.conn, p.state != nil && p.state.State() != objectpull.Local
}

// apply performs the effects of an event.
func (p *filePull) apply(effects []objectpull.Effect) {
	for _, e := range effects {
		switch e.Kind {
		case objectpull.Ask:
			m := EncodeAsk(e.Request)
			m.FileKind, m.ObjectId, m.FileSize = uint32(p.key.Kind), p.key.ID[:], uint64(len(p.bytes))
			m.Address = p.node.Config.NetworkAddress
			p.conn.expect(answerTimeout)
			p.conn.Send(m)
		case objectpull.Fetch:
			p.readFrom(e.Peer)
		case objectpull.Copied:
			p.conn.Send(&mobulav1.Location{Op: mobulav1.Location_OP_COPIED})
		case objectpull.Lost:
			p.readAlone()
		case objectpull.Answer, objectpull.Refuse, objectpull.Keep, objectpull.Abandoned:
			// Nobody asks this node about the file, and the end of the connection says that it has no copy.
		}
	}
}

// readFrom gives the pull a source.
func (p *filePull) readFrom(source objectpull.Peer) {
	if p.fromOrigin = source.Node == p.origin.node; p.fromOrigin {
		p.pull.ReadFrom(transfer.From{Client: p.origin.client, Key: p.key})
		return
	}
	if p.relays[source] == nil {
		p.relays[source] = p.node.TransferClient(source.Node, source.Address)
	}
	p.pull.ReadFrom(transfer.From{Client: p.relays[source], Key: p.stamped(), Optional: true})
}

// readAlone reads the missing bytes from the origin, without asking it for other sources.
func (p *filePull) readAlone() {
	if p.disconnect(); !p.fromOrigin {
		p.readFrom(p.upstream())
	}
}

// disconnect closes the connection to the origin, if it is open.
func (p *filePull) disconnect() {
	if p.state != nil {
		p.state = nil
		p.conn.Fail(wire.ErrClosed)
	}
}
