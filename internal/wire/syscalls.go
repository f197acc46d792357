package wire

import (
	"io"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// rawStreakMax is how many reads in a row may find data before the reader uses ordinary system calls again.
const rawStreakMax = 8

// UseRawSyscalls makes the reads and the non-blocking writes of a Unix socket, or of the socket beneath TLS, bypass
// Go's scheduler. Call it before any other method.
//
// In an idle process, an ordinary system call wakes the runtime's monitor thread, which then polls for a while. That
// doubles the cost of a frame. But the monitor is what preempts goroutines, so a process that runs user code must not
// use this method.
func (c *Conn) UseRawSyscalls() {
	_, local := c.nc.(*net.UnixConn)
	c.rawSyscalls = hasRawSyscalls && c.raw != nil && (local || c.sealed != nil)
	if c.rawSyscalls && c.sealed != nil {
		c.sealed.ReadWith(c.readRecords)
	}
}

// readRecords reads from the socket beneath TLS. It closes any descriptors that arrive.
func (c *Conn) readRecords(b []byte) (int, error) {
	n, files, err := c.reader.readSocket(c, b)
	for _, f := range files {
		closeFile(f)
	}
	if n == 0 && err == nil && len(b) > 0 {
		err = io.EOF
	}
	return n, err
}

// writeNow writes to a non-blocking socket once.
func (c *Conn) writeNow(fd uintptr, b []byte) (int, error) {
	if c.rawSyscalls {
		return rawWrite(fd, b)
	}
	return syscall.Write(int(fd), b)
}

// receiveNow reads from a non-blocking socket once. A reader that always finds data never parks, so it must wake the
// monitor to be preempted.
func (r *fileReader) receiveNow(fd uintptr, b []byte, raw bool) (n, oobn int, err error) {
	if raw && r.streak < rawStreakMax && len(b) > 0 {
		n, oobn, err = rawReceive(fd, b, r.oob[:])
	} else {
		n, oobn, _, _, err = unix.Recvmsg(int(fd), b, r.oob[:], recvFlags)
	}
	r.streak = min(r.streak+1, rawStreakMax)
	if err != nil {
		r.streak = 0
	}
	return n, oobn, err
}
