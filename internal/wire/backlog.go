package wire

import (
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// goodbyeGrace is how long a connection stays open after its Goodbye was written, so that a peer that is busy writing
// can still read it.
const goodbyeGrace = time.Second

// Backlog returns how many bytes wait behind the write that is in progress. This is the number that the connection's
// limit applies to.
func (c *Conn) Backlog() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.out)
}

// MayHaveUnread reports whether the peer's Unix socket may hold bytes that the peer has not read. It returns false for
// a connection that is closed or has no socket. It takes no lock.
func (c *Conn) MayHaveUnread() (unread bool) {
	if c.raw != nil {
		_ = c.raw.Control(func(fd uintptr) { unread = mayHaveUnread(fd) }) // This fails only for a closed socket.
	}
	return unread
}

// AwaitWritten returns when the current backlog has been written, or the connection has failed. Unlike Flush, it does
// not wait for later frames.
func (c *Conn) AwaitWritten() {
	written := make(chan struct{})
	c.mu.Lock()
	if len(c.out) == 0 {
		c.mu.Unlock()
		return
	}
	c.after = append(c.after, func() { close(written) })
	c.mu.Unlock()
	c.Kick()
	select {
	case <-written:
	case <-c.done:
	}
}

// ExplainOverflow is for a connection to a driver. When the backlog reaches its limit, the connection drops the backlog
// and all later frames, and sends a Goodbye with the reason. It fails only after the driver has read enough for that
// Goodbye to be written. Without the Goodbye, the driver would conclude that its node has died.
func (c *Conn) ExplainOverflow() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.explains = true
}

// overflowLocked handles a frame that does not fit into the backlog.
func (c *Conn) overflowLocked() {
	switch {
	case !c.explains:
		c.failLocked(ErrSlowPeer)
	case c.outMax != overflowed:
		why := fmt.Sprintf(
			"the session was closed because more than %d MiB were waiting for this program to read them", c.outMax>>20,
		)
		goodbye := &mobulav1.Goodbye{Reason: why, Error: &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_SESSION_CLOSED,
			Message:   why,
			Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
			Hint:      "do not pause the driver or block its output for long, or let its tasks print less",
		}}
		c.dropBacklogLocked()
		c.outMax = overflowed
		var err error
		if c.out, err = appendFrame(nil, mobulav1.FrameKind_FRAME_KIND_GOODBYE, goodbye, goodbye.SizeVT()); err != nil {
			c.failLocked(ErrSlowPeer)
		}
		c.after = []func(){func() { time.AfterFunc(goodbyeGrace, func() { c.Fail(ErrSlowPeer) }) }}
		c.Kick()
	}
}

// overflowed is the limit of a connection whose last frame is the Goodbye. No frame fits below it.
const overflowed = -1

// dropBacklogLocked discards the frames that wait, and closes their descriptors.
func (c *Conn) dropBacklogLocked() {
	for _, f := range c.outFiles {
		closeFile(f.file)
	}
	c.out, c.outFiles, c.after = nil, nil, nil
}
