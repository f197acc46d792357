package distribution

import (
	"net"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/objectpull"
)

// readerSilenceMax is how long the origin lists a reader that sends nothing.
const readerSilenceMax = time.Minute

// FileOrigin tells the nodes that read a file from this node which other reader they should read it from instead. A
// reader's copy is listed for as long as its connection is open.
type FileOrigin struct {
	*kernel.Shared
	traffic *Traffic

	offers map[file]*offer // the files that have readers
}

// file names a file in the frames of a reader.
type file struct {
	kind uint32
	id   string
	size uint64
}

// offer is the record of a file that other nodes read.
type offer struct {
	state   *objectpull.Object
	readers int
}

// SendTo implements Offered.
func (*offer) SendTo(reader objectpull.Peer, m *mobulav1.Location) {
	if conn, ok := reader.Link.(fileConn); ok {
		conn.Send(m)
	}
}

// fileRequester is the state of one reader's connection.
type fileRequester struct {
	peer  objectpull.Peer
	file  file
	offer *offer // nil until the reader has asked
}

// Serve answers a reader until its connection closes. The caller must not hold the lock.
func (fo *FileOrigin) Serve(nc net.Conn, from id.Node) error {
	conn := newFileConn(nc)
	r := &fileRequester{peer: objectpull.Peer{Node: from, Link: conn}}
	conn.expect(readerSilenceMax)
	err := conn.listen(fo.Ctx, func(m *mobulav1.Location) (err error) {
		conn.expect(readerSilenceMax)
		fo.Loop.Locked(func() { err = fo.handle(r, m) })
		return err
	})
	fo.Loop.Locked(func() {
		if r.offer == nil {
			return
		}
		r.offer.state.LinkClosed(conn)
		if r.offer.readers--; r.offer.readers == 0 {
			delete(fo.offers, r.file)
		}
	})
	if wire.HungUp(err) {
		return nil
	}
	return err
}

func (fo *FileOrigin) handle(r *fileRequester, m *mobulav1.Location) error {
	if r.offer == nil && m.GetOp() == mobulav1.Location_OP_ASK {
		r.peer.Address, r.file = m.GetAddress(), file{m.GetFileKind(), string(m.GetObjectId()), m.GetFileSize()}
		if r.offer = fo.offers[r.file]; r.offer == nil {
			r.offer = new(offer)
			r.offer.state = fo.traffic.NewObject(r.offer, objectpull.Config{Size: r.file.size})
			fo.offers[r.file] = r.offer
		}
		r.offer.readers++
	}
	switch op := m.GetOp(); {
	case r.offer == nil:
		return &wire.ProtocolError{Reason: "a reader must first ask for a file"}
	case op == mobulav1.Location_OP_ASK:
		for _, e := range r.offer.state.Locate(DecodeAsk(r.peer, m)) { // A node that has the bytes always answers.
			r.offer.SendTo(e.Request.From, EncodeSource(mobulav1.Location_OP_FOUND, fo.ID, e.Peer))
		}
	case op == mobulav1.Location_OP_COPIED:
		r.offer.state.Copied(r.peer)
	case op == mobulav1.Location_OP_RATE:
		fo.traffic.OnRate(r.peer.Node, m)
	}
	return nil
}
