package wire

import (
	"errors"
	"fmt"
	"net"
	"os"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// fileReader reads bytes and the descriptors that arrive with them. It does not allocate if there are no descriptors.
type fileReader struct {
	oob    [256]byte
	streak int // how many reads in a row have found data, up to rawStreakMax
	// waiting is set from a read that has found nothing until just before the next read.
	waiting atomic.Bool
}

// read reads once into b.
func (r *fileReader) read(c *Conn, b []byte) (int, []*os.File, error) {
	if _, ok := c.nc.(*net.UnixConn); ok && c.raw != nil {
		return r.readSocket(c, b)
	}
	socket, ok := c.nc.(unixSocket)
	if !ok {
		n, err := c.nc.Read(b)
		return n, nil, err
	}
	n, oobn, _, _, err := socket.ReadMsgUnix(b, r.oob[:])
	if err != nil {
		return 0, nil, err
	}
	files, err := parseFiles(r.oob[:oobn])
	return n, files, err
}

// readSocket reads once from the socket itself, beneath TLS if there is any.
func (r *fileReader) readSocket(c *Conn, b []byte) (int, []*os.File, error) {
	var n, oobn int
	var rerr error
	err := c.raw.Read(func(fd uintptr) bool {
		r.waiting.Store(false)
		for {
			n, oobn, rerr = r.receiveNow(fd, b, c.rawSyscalls)
			if errors.Is(rerr, unix.EAGAIN) {
				r.waiting.Store(true)
				return false
			}
			if !errors.Is(rerr, unix.EINTR) {
				return true
			}
		}
	})
	if err != nil {
		return 0, nil, err
	}
	if rerr != nil {
		return 0, nil, os.NewSyscallError("recvmsg", rerr)
	}
	if oobn == 0 {
		return n, nil, nil
	}
	files, err := parseFiles(r.oob[:oobn])
	return n, files, err
}

// AwaitsInput reports whether the reader of a Unix socket is blocked in Fill, and has got every byte that the peer
// wrote before this call. Any goroutine may call it.
func (c *Conn) AwaitsInput() bool {
	if c.raw == nil {
		return false
	}
	empty := false
	err := c.raw.Control(func(fd uintptr) {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
		empty = n == 0 && err == nil
	})
	// The flag must be read after the poll, because the reader clears it before it empties the socket.
	return err == nil && empty && c.reader.waiting.Load()
}

// parseFiles takes the descriptors out of control messages.
func parseFiles(oob []byte) ([]*os.File, error) {
	messages, err := unix.ParseSocketControlMessage(oob)
	if err != nil {
		return nil, fmt.Errorf("parse control message: %w", err)
	}
	var files []*os.File
	for i := range messages {
		fds, err := unix.ParseUnixRights(&messages[i])
		if err != nil {
			continue // another kind of control message
		}
		for _, fd := range fds {
			unix.CloseOnExec(fd)
			files = append(files, os.NewFile(uintptr(fd), "received"))
		}
	}
	return files, nil
}

// unixSocket is a connection that can carry descriptors: a net.UnixConn, or a replacement in memory.
type unixSocket interface {
	messageWriter
	ReadMsgUnix(b, oob []byte) (n, oobn, flags int, addr *net.UnixAddr, err error)
}

// messageWriter is the writing half of a unixSocket.
type messageWriter interface {
	WriteMsgUnix(b, oob []byte, addr *net.UnixAddr) (n, oobn int, err error)
}

// writeWithRights writes once, with descriptors. Like every write, it waits until there is room, the socket is closed
// or its deadline passes. If the descriptors do not fit into the socket's buffer, macOS returns EMSGSIZE instead of
// EAGAIN.
func writeWithRights(w messageWriter, b, rights []byte) (int, error) {
	for {
		n, _, err := w.WriteMsgUnix(b, rights, nil)
		if !errors.Is(err, unix.EMSGSIZE) {
			return n, err
		}
		time.Sleep(time.Millisecond)
	}
}
