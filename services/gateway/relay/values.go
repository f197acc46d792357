package relay

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/services/gateway/internal/link"
)

// The operations of the socket for values.
const (
	opWrite = 1 + iota
	opRead
	opSnapshot
)

const (
	// piecesAhead is how many pieces one download has requested and not yet handed to the driver.
	piecesAhead = link.Window / link.PieceBytes
	// downloadBytesMax limits those pieces for all downloads together. Further downloads wait.
	downloadBytesMax = 4 * link.Window
	// connectionsMax limits the transfers in progress. Further connections wait to be accepted.
	connectionsMax = 512
	// largeBytes is the size from which the user is told about a download.
	largeBytes = 100_000_000
	// socketBytes is the buffer that a connection asks for. The default of macOS is 8 KiB.
	socketBytes = 1 << 20
	// snapshotNameBytes is the length of a snapshot's name.
	snapshotNameBytes = 32
	// acceptPause is the pause after a failure to accept, such as a lack of descriptors.
	acceptPause = 100 * time.Millisecond
)

// request is the beginning of a connection, in little-endian byte order.
type request struct {
	Op, Segment             uint32
	Offset, Size, TimeoutNS uint64
}

// values carries large values between the driver and the node's object store. Each value has a connection of its own to
// the relay, so a driver needs no framing and no credit for it.
//
// An upload begins when the node has granted room, and its pieces wait for the link's window. A download requests a few
// pieces ahead of what the driver has read. So neither end has to wait when it receives a piece.
type values struct {
	link      *link.Link
	snapshots *snapshots
	warn      func(format string, args ...any)
	room      *semaphore.Weighted // the bytes that downloads may request

	mu        sync.Mutex // guards the fields below
	lastID    uint64
	grants    map[uint64]chan *mobulav1.Grant
	downloads map[uint64]chan []byte
}

func newValues(l *link.Link, s *snapshots, warn func(string, ...any)) *values {
	return &values{
		link: l, snapshots: s, warn: warn, room: semaphore.NewWeighted(downloadBytesMax),
		grants: make(map[uint64]chan *mobulav1.Grant), downloads: make(map[uint64]chan []byte),
	}
}

// serve serves connections until the listener is closed. Once ctx is done, all transfers fail.
func (v *values) serve(ctx context.Context, l net.Listener) {
	var transfers sync.WaitGroup
	defer transfers.Wait()
	slots := make(chan struct{}, connectionsMax)
	for {
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			time.Sleep(acceptPause)
			continue
		}
		slots <- struct{}{}
		transfers.Go(func() {
			stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
			_ = v.transfer(ctx, conn) // The driver sees the end of the connection, and its session says why.
			stop()
			_ = conn.Close() // Likewise.
			<-slots
		})
	}
}

func (v *values) transfer(ctx context.Context, conn net.Conn) error {
	var q request
	if err := binary.Read(conn, binary.LittleEndian, &q); err != nil {
		return err
	}
	switch {
	case q.Op == opWrite && q.Size > 0:
		return v.write(ctx, conn, q)
	case q.Op == opRead:
		if socket, ok := conn.(*net.UnixConn); ok {
			_ = socket.SetWriteBuffer(socketBytes) // A smaller buffer is only slower.
		}
		return v.read(ctx, conn, q)
	case q.Op == opSnapshot && q.Size == snapshotNameBytes:
		return v.uploadSnapshot(ctx, conn)
	default:
		return &wire.ProtocolError{Reason: "an unknown request"}
	}
}

// register enters a channel into a table under a new id, and returns the function that removes it.
func register[T any](v *values, table map[uint64]chan T, c chan T) (id uint64, remove func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.lastID++
	id = v.lastID
	table[id] = c
	return id, func() {
		v.mu.Lock()
		defer v.mu.Unlock()
		delete(table, id)
	}
}

// deliver passes an answer to the transfer with an id, unless that transfer has been abandoned.
func deliver[T any](v *values, table map[uint64]chan T, id uint64, answer T) error {
	v.mu.Lock()
	c := table[id]
	v.mu.Unlock()
	if c == nil {
		return nil
	}
	select {
	case c <- answer:
		return nil
	default:
		return &wire.ProtocolError{Reason: "more answers than requests"}
	}
}

func (v *values) onGrant(payload []byte) error {
	g := new(mobulav1.Grant)
	if err := g.UnmarshalVT(payload); err != nil {
		return err
	}
	return deliver(v, v.grants, g.GetId(), g)
}

func (v *values) onData(payload []byte) error {
	id, data, err := link.CutID(payload)
	if err != nil {
		return err
	}
	return deliver(v, v.downloads, id, bytes.Clone(data))
}

// write uploads a value. It answers when the last piece is in the link, because the frame that names the value will
// follow it there.
func (v *values) write(ctx context.Context, conn net.Conn, q request) error {
	answer := make(chan *mobulav1.Grant, 1)
	id, remove := register(v, v.grants, answer)
	defer remove()
	v.link.SendNow(mobulav1.FrameKind_FRAME_KIND_GRANT_REQUEST,
		link.Encode(&mobulav1.GrantRequest{Id: id, Bytes: q.Size, TimeoutNs: int64(q.TimeoutNS), ByNode: true}))
	var grant *mobulav1.Grant
	select {
	case grant = <-answer:
	case <-ctx.Done():
		return ctx.Err()
	}
	var err error
	if grant.GetError() == nil {
		err = v.sendPieces(ctx, conn, grant.GetSegment(), q.Size)
	} else {
		// The driver reads the answer only after it has written the value.
		_, err = io.CopyN(io.Discard, conn, int64(q.Size))
	}
	if err == nil {
		_, err = conn.Write(link.Encode(&mobulav1.Grant{
			Segment: grant.GetSegment(), Bytes: grant.GetBytes(), Error: grant.GetError(),
		}))
	}
	if err != nil && grant.GetError() == nil {
		v.link.SendNow(mobulav1.FrameKind_FRAME_KIND_SEGMENT_GONE,
			link.Encode(&mobulav1.SegmentGone{Segment: grant.GetSegment()}))
	}
	return err
}

func (v *values) sendPieces(ctx context.Context, from io.Reader, segment uint32, size uint64) error {
	for ; size > 0; size -= min(size, link.PieceBytes) {
		if err := v.link.AwaitWindow(ctx); err != nil {
			return err
		}
		if err := v.link.SendPiece(link.KindWrite, uint64(segment), from, int(min(size, link.PieceBytes))); err != nil {
			return err
		}
	}
	return nil
}

// read downloads a value.
func (v *values) read(ctx context.Context, conn net.Conn, q request) error {
	if q.Size > largeBytes {
		v.warn("a value of %d MB is being downloaded from the cluster; pass its ref to a task to leave it there",
			q.Size/1_000_000)
	}
	window := min(q.Size, piecesAhead*link.PieceBytes)
	if err := v.room.Acquire(ctx, int64(window)); err != nil {
		return err
	}
	defer v.room.Release(int64(window))
	pieces := make(chan []byte, piecesAhead)
	id, remove := register(v, v.downloads, pieces)
	defer remove()
	for asked, done := uint64(0), uint64(0); done < q.Size; {
		for asked < q.Size && asked-done < window {
			block := &mobulav1.Block{
				Segment: q.Segment, Offset: q.Offset + asked, Size: min(q.Size-asked, link.PieceBytes),
			}
			v.link.Send(link.KindRead, append(link.ID(id), link.Encode(block)...))
			asked += block.GetSize()
		}
		v.link.Flush()
		select {
		case piece := <-pieces:
			if len(piece) == 0 {
				return errors.New("the gateway cannot read the block")
			}
			if _, err := conn.Write(piece); err != nil {
				return err
			}
			done += uint64(len(piece))
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// uploadSnapshot answers with the URI that a snapshot has on the node.
func (v *values) uploadSnapshot(ctx context.Context, conn net.Conn) error {
	name := make([]byte, snapshotNameBytes)
	if _, err := io.ReadFull(conn, name); err != nil {
		return err
	}
	path, err := v.snapshots.uploadDir(ctx, string(name))
	reply := &mobulav1.Reply{Text: "file://" + path}
	if err != nil {
		reply = &mobulav1.Reply{Error: asClosed(err).Value()}
	}
	_, err = conn.Write(link.Encode(reply))
	return err
}
