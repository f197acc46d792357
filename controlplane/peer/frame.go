package peer

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
)

const (
	// maxHello bounds the first frame of a connection.
	maxHello = 4 << 10
	// maxFrame bounds the others: 16 entries of 3 MiB, and a margin.
	maxFrame = 56 << 20
	// maxBody bounds what follows a frame, a snapshot.
	maxBody = 64 << 30
	// stepBytes is how much of a frame is allocated before any of it has come.
	stepBytes = 256 << 10
	// stepTimeout bounds each read and write of a body, and the writing of an answer.
	stepTimeout = 10 * time.Second
)

// conn is a connection between two servers. It carries one call at a time, so that a snapshot never delays a heartbeat.
type conn struct {
	net.Conn
	in      *bufio.Reader
	process uint64    // Of the other end.
	used    time.Time // When the last call ended.
}

func newConn(nc net.Conn) *conn { return &conn{Conn: nc, in: bufio.NewReader(nc)} }

// drop closes the connection, which fails the call in progress.
func (c *conn) drop() {
	c.allow(0) // Closing TLS writes, and must not wait for a peer that does not read.
	_ = c.Close()
}

// allow sets the deadline to d from now. That fails only on a closed connection, where the next operation fails too.
func (c *conn) allow(d time.Duration) { _ = c.SetDeadline(time.Now().Add(d)) }

func (c *conn) send(m proto.Message) error {
	frame, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, 4), m)
	if err != nil {
		return fmt.Errorf("encode frame: %w", err)
	}
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	_, err = c.Write(frame)
	return err
}

// receive reads a frame. It allocates memory as the bytes arrive, so that a false length costs little.
func (c *conn) receive(m proto.Message, most int) error {
	var head [4]byte
	if _, err := io.ReadFull(c.in, head[:]); err != nil {
		return err
	}
	size := int64(binary.BigEndian.Uint32(head[:]))
	if size > int64(most) {
		return fmt.Errorf("a frame has %d bytes, the limit is %d", size, most)
	}
	var frame []byte
	for have := 0; have < int(size); have = len(frame) {
		step := min(int(size)-have, max(have, stepBytes))
		frame = slices.Grow(frame, step)[:have+step]
		if _, err := io.ReadFull(c.in, frame[have:]); err != nil {
			return err
		}
	}
	return proto.Unmarshal(frame, m)
}

// paced reads and writes a body, and extends the deadline as long as there is progress.
type paced struct{ c *conn }

// Read implements io.Reader.
func (p paced) Read(b []byte) (int, error) {
	p.c.allow(stepTimeout)
	return p.c.in.Read(b)
}

// Write implements io.Writer.
func (p paced) Write(b []byte) (int, error) {
	p.c.allow(stepTimeout)
	return p.c.Write(b)
}
