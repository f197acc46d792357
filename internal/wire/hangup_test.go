package wire

import (
	"net"
	"os"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// connected returns the two ends of a Unix socket.
func connected(t *testing.T) (near, far *Conn) {
	t.Helper()
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	var ends [2]*Conn
	for i, fd := range fds {
		f := os.NewFile(uintptr(fd), "socket")
		nc, err := net.FileConn(f)
		closeFile(f)
		if err != nil {
			t.Fatal(err)
		}
		ends[i] = NewConn(nc, 0)
		t.Cleanup(func() { _ = ends[i].Close() })
	}
	return ends[0], ends[1]
}

func writeExit(c *Conn) error {
	if err := c.Send(mobulav1.FrameKind_FRAME_KIND_EXIT, &mobulav1.Exit{}); err != nil {
		return err
	}
	return c.Flush()
}

func TestTheLastFramesOfAPeerSurviveAFailedWrite(t *testing.T) {
	t.Parallel()
	near, far := connected(t)
	near.ReadAfterHangUp()
	for _, c := range []*Conn{near, far} { // far leaves its frame unread, which resets the connection
		if err := writeExit(c); err != nil {
			t.Fatal(err)
		}
	}
	_ = far.Close()
	if writeExit(near) == nil {
		t.Fatal("a write to a closed peer succeeds")
	}
	if _, _, err := near.ReadFrame(); err != nil || near.ReadToEnd() {
		t.Fatalf("the last frame: %v; read to the end: %v", err, near.ReadToEnd())
	}
	if _, _, err := near.ReadFrame(); err == nil || !near.ReadToEnd() {
		t.Errorf("after the last frame: %v; read to the end: %v", err, near.ReadToEnd())
	}
	if near.NetConn().Close() == nil {
		t.Error("the socket has stayed open")
	}
}

func TestAConnectionThatWasGivenUpIsNotReadToItsEnd(t *testing.T) {
	t.Parallel()
	near, far := connected(t)
	near.ReadAfterHangUp()
	_ = far.Close()
	near.Fail(ErrSlowPeer)
	if near.Fill() == nil || near.ReadToEnd() {
		t.Error("the connection counts as read to its end")
	}
}

func TestAReaderAwaitsInputOnlyWhenItHasHandledEverything(t *testing.T) {
	t.Parallel()
	near, far := connected(t)
	filled := make(chan error, 1)
	go func() { filled <- near.Fill() }()
	for deadline := time.Now().Add(time.Minute); !near.AwaitsInput(); runtime.Gosched() {
		if time.Now().After(deadline) {
			t.Error("a blocked reader does not await input")
			break
		}
	}
	if err := writeExit(far); err != nil {
		t.Error(err)
	}
	if near.AwaitsInput() {
		t.Error("the reader awaits input although a frame was written")
	}
	if err := <-filled; err != nil || near.AwaitsInput() {
		t.Errorf("the reader has a frame to handle, and awaits input or fails: %v", err)
	}
}
