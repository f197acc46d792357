package distribution

import (
	"context"
	"net"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
)

// unsentMax is how many bytes of frames may wait for a peer that does not read them.
const unsentMax = 1 << 20

// fileConn carries the Location frames about one file, between a reader and the file's origin. A node may need a
// program before it has a link for its job, so this is a connection of its own.
type fileConn struct{ *wire.Conn }

func newFileConn(nc net.Conn) fileConn { return fileConn{wire.NewConn(nc, unsentMax)} }

// Send implements Upstream.
func (c fileConn) Send(m *mobulav1.Location) {
	if c.Conn.Send(mobulav1.FrameKind_FRAME_KIND_LOCATION, m) == nil { // The reader notices a failed connection.
		c.Kick()
	}
}

// expect makes the connection fail unless a frame arrives within a time. A time of 0 removes that limit.
func (c fileConn) expect(within time.Duration) {
	var deadline time.Time
	if within > 0 {
		deadline = time.Now().Add(within)
	}
	_ = c.NetConn().SetReadDeadline(deadline) // If it fails, so does the read.
}

// listen passes the frames to handle, until that or the connection fails, or ctx is cancelled. It then closes the
// connection. It runs without the lock.
func (c fileConn) listen(ctx context.Context, handle func(*mobulav1.Location) error) error {
	defer c.Close() //nolint:errcheck // it never fails
	defer context.AfterFunc(ctx, func() { c.Fail(wire.ErrClosed) })()
	for {
		kind, payload, err := c.ReadFrame()
		if err != nil {
			return err
		}
		m := new(mobulav1.Location)
		if kind != mobulav1.FrameKind_FRAME_KIND_LOCATION || m.UnmarshalVT(payload) != nil {
			return &wire.ProtocolError{Reason: "expected a Location frame about a file"}
		}
		if err := handle(m); err != nil {
			return err
		}
	}
}
