package main

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"syscall"
)

// The limit is three processes that only pass frames over Unix sockets. This process stands for the driver, the relay
// for the node, and the echo for the worker. They sleep while they wait.
const (
	relayRole, echoRole = "relay", "echo"
	frameSize           = 100
	bufferSize          = 64 << 10
)

// measureLimit records the time in which a frame reaches the echo and returns.
func measureLimit() error {
	return withChild(relayRole, func(relay net.Conn) error {
		for _, c := range emptyCases {
			frames := make([]byte, c.batch*frameSize) // They fit into the buffers of the sockets.
			err := c.record(func() error {
				if _, err := relay.Write(frames); err != nil {
					return err
				}
				_, err := io.ReadFull(relay, frames)
				return err
			})
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// passFrames serves the parent process until it closes its socket.
func passFrames(role string) error {
	parent, err := net.FileConn(os.Stdin)
	if err != nil {
		return err
	}
	if role == echoRole {
		return forward(parent, parent)
	}
	return withChild(echoRole, func(echo net.Conn) error {
		go func() {
			_ = forward(parent, echo) // The parent notices the closed socket.
			_ = errors.Join(parent.Close(), os.Stdin.Close())
		}()
		return forward(echo, parent)
	})
}

// forward copies frames one by one, and writes once for all that it has read together.
func forward(to, from net.Conn) error {
	r, w, frame := bufio.NewReaderSize(from, bufferSize), bufio.NewWriterSize(to, bufferSize), make([]byte, frameSize)
	for {
		_, err := io.ReadFull(r, frame)
		if err == nil {
			_, err = w.Write(frame)
		}
		if err == nil && r.Buffered() < frameSize {
			err = w.Flush()
		}
		if errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// withChild starts this program in a role, calls use with a socket to it, and waits for its exit.
func withChild(role string, use func(net.Conn) error) error {
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return err
	}
	near, far := os.NewFile(uintptr(fds[0]), role), os.NewFile(uintptr(fds[1]), role)
	conn, err := net.FileConn(near)
	if err := errors.Join(err, near.Close()); err != nil {
		return err
	}
	syscall.CloseOnExec(fds[1])
	child := exec.CommandContext(context.Background(), os.Args[0], role)
	child.Stdin, child.Stderr = far, os.Stderr
	if err := errors.Join(child.Start(), far.Close()); err != nil {
		return err
	}
	return errors.Join(use(conn), conn.Close(), child.Wait())
}
