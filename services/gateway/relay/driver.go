package relay

import (
	"context"
	"crypto/subtle"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/services/gateway/internal/link"
)

// drainTimeout is how long the frames of a program that is gone are still read. Only a child process can keep its
// socket open that long.
const drainTimeout = 5 * time.Second

// driver is the relay's end of the driver's session. Like a node, it never waits for the driver to read, and closes the
// session if too much is waiting.
type driver struct {
	link      *link.Link
	dir       *directory
	snapshots *snapshots

	conn     atomic.Pointer[wire.Conn] // nil until Hello has arrived
	welcomed atomic.Bool
	told     atomic.Bool // whether the driver has got a Refused or a Goodbye
}

// serve waits for a driver, and passes its frames on until it closes its connection. program is done when the driver's
// program is gone, and work also when the link has closed.
func (d *driver) serve(program, work context.Context) {
	conn, hello := d.accept(program)
	if conn == nil {
		return
	}
	conn.ExplainOverflow()
	d.conn.Store(conn)
	// It may be closed already.
	defer context.AfterFunc(program, func() { _ = conn.NetConn().SetDeadline(time.Now().Add(drainTimeout)) })()
	left := make(chan struct{})
	var finishing sync.WaitGroup
	finishing.Go(func() {
		select {
		case <-d.link.Context().Done():
			d.finish(conn, d.link.Reason())
		case <-left:
		}
	})
	if err := d.greet(work, conn, hello); err != nil {
		d.link.Close(asClosed(err))
	}
	err := d.forward(work, conn)
	if errors.Is(err, wire.ErrSlowPeer) {
		d.link.Close(link.Closed(mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED, "",
			"the driver does not read its session"))
	}
	close(left)
	conn.DropFiles()
	_ = conn.Close() // It never fails.
	finishing.Wait()
}

// accept returns the first connection that sends a Hello with the directory's secret, or nil if ctx is done first.
func (d *driver) accept(ctx context.Context) (*wire.Conn, *mobulav1.Hello) {
	defer d.dir.sessions.Close()                                          //nolint:errcheck // It has nothing to flush.
	defer context.AfterFunc(ctx, func() { _ = d.dir.sessions.Close() })() // Likewise.
	for {
		socket, err := d.dir.sessions.Accept()
		if err != nil {
			return nil, nil
		}
		conn, hello := wire.NewConn(socket, 0), new(mobulav1.Hello)
		stop := context.AfterFunc(ctx, func() { conn.Fail(context.Canceled) })
		kind, payload, err := conn.ReadFrame()
		stop()
		if err == nil && kind == mobulav1.FrameKind_FRAME_KIND_HELLO && hello.UnmarshalVT(payload) == nil &&
			subtle.ConstantTimeCompare(hello.GetSecret(), d.dir.secret) == 1 {
			return conn, hello
		}
		conn.DropFiles()
		_ = conn.Close() // A client may connect only to see whether anybody listens.
	}
}

// greet uploads the files that a Hello names, and then sends it.
func (d *driver) greet(ctx context.Context, conn *wire.Conn, hello *mobulav1.Hello) (err error) {
	hello.Secret, hello.Pid, hello.WorkingDir = nil, 0, ""
	if env := hello.GetWorkerEnv()[link.EnvRuntime]; env != "" {
		if hello.WorkerEnv[link.EnvRuntime], err = d.snapshots.translate(ctx, env, true); err != nil {
			return err
		}
	}
	if hello.GetHasExecutable() {
		program, err := conn.TakeFile()
		if err != nil {
			return err
		}
		defer program.Close() //nolint:errcheck // It was only read.
		if hello.ExecutableHash, err = d.snapshots.uploadProgram(ctx, program); err != nil {
			return err
		}
	}
	return d.send(mobulav1.FrameKind_FRAME_KIND_HELLO, link.Encode(hello))
}

// forward passes the driver's frames on. The node's credit limits how many of them wait in the link.
func (d *driver) forward(ctx context.Context, conn *wire.Conn) error {
	for {
		kind, payload, ok, err := conn.Next()
		if !ok {
			d.link.Flush()
			if err == nil {
				err = conn.Fill()
			}
			if err != nil {
				return err
			}
			continue
		}
		if kind == mobulav1.FrameKind_FRAME_KIND_TEMPLATE {
			payload, err = d.snapshots.translateTemplate(ctx, payload)
		}
		if err == nil {
			err = d.send(kind, payload)
		}
		if err != nil {
			d.link.Close(asClosed(err))
		}
	}
}

func (d *driver) send(kind mobulav1.FrameKind, payload []byte) error {
	switch {
	case len(payload) > wire.MaxPayload:
		return fmt.Errorf("send %v: %w", kind, wire.ErrFrameTooLarge)
	case d.link.Backlog() > wire.DefaultOutMax:
		return fmt.Errorf("more than %d MiB of frames are waiting for the cluster", wire.DefaultOutMax>>20)
	}
	d.link.Send(kind, payload)
	return nil
}

// deliver queues a frame for the driver. If the driver's connection has failed, forward notices that.
func (d *driver) deliver(kind mobulav1.FrameKind, payload []byte) error {
	conn := d.conn.Load()
	if conn == nil {
		return &wire.ProtocolError{Reason: fmt.Sprintf("%v before Hello", kind)}
	}
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_WELCOME:
		var m mobulav1.Welcome
		if err := m.UnmarshalVT(payload); err != nil {
			return err
		}
		m.Address, m.NodePid = "unix:"+filepath.Join(d.dir.path, "node.sock"), int32(os.Getpid())
		payload = link.Encode(&m)
		defer d.welcomed.Store(true)
	case mobulav1.FrameKind_FRAME_KIND_REFUSED, mobulav1.FrameKind_FRAME_KIND_GOODBYE:
		d.told.Store(true)
	default:
	}
	_ = conn.Send(kind, link.Raw(payload))
	return nil
}

func (d *driver) flush() {
	if conn := d.conn.Load(); conn != nil {
		conn.TryFlush()
	}
}

// warn shows the user a line, if the session is open.
func (d *driver) warn(format string, args ...any) {
	if d.welcomed.Load() && !d.told.Load() {
		notice := &mobulav1.Notice{Kind: mobulav1.Notice_KIND_WARNING, Lines: []string{fmt.Sprintf(format, args...)}}
		_ = d.conn.Load().Send(mobulav1.FrameKind_FRAME_KIND_NOTICE, notice) // forward notices a failure.
		d.flush()
	}
}

// finish tells the driver why the link has closed. It leaves the connection open for the driver's writes, because a
// driver that fails to write would not read the reason. Its errors mean that the driver has left.
func (d *driver) finish(conn *wire.Conn, reason *link.ClosedError) {
	switch {
	case d.told.Swap(true):
	case !d.welcomed.Load():
		_ = conn.Send(mobulav1.FrameKind_FRAME_KIND_REFUSED, &mobulav1.Refused{Error: reason.Value()})
	case reason.Kind != mobulav1.ErrorKind_ERROR_KIND_UNSPECIFIED:
		lost := reason.Value() // It becomes the error of every call that has no result yet.
		lost.Execution = mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED
		_ = conn.Send(mobulav1.FrameKind_FRAME_KIND_GOODBYE, &mobulav1.Goodbye{Reason: reason.Message, Error: lost})
	}
	_ = conn.Flush()
	if socket, ok := conn.NetConn().(*net.UnixConn); ok {
		_ = socket.CloseWrite()
	}
}
