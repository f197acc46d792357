package wire

import (
	"encoding/binary"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Two nodes share one connection, and the last two bytes of a frame's header select a channel on it. This file lets
// package channel pass encoded frames between that connection and the Conn of each channel.

// Frame is an encoded frame with its header.
type Frame []byte

// FirstFrame returns the frame at the start of b. b must begin with a whole frame.
func FirstFrame(b []byte) Frame { return b[:HeaderSize+binary.LittleEndian.Uint32(b)] }

// EmptyFrame returns a frame without a payload.
func EmptyFrame(kind mobulav1.FrameKind) Frame {
	f := make(Frame, HeaderSize)
	binary.LittleEndian.PutUint16(f[4:], uint16(kind))
	return f
}

// Kind returns the kind of the frame.
func (f Frame) Kind() mobulav1.FrameKind {
	return mobulav1.FrameKind(binary.LittleEndian.Uint16(f[4:]))
}

// Channel returns the channel of the frame.
func (f Frame) Channel() uint16 { return binary.LittleEndian.Uint16(f[6:]) }

// SetChannel changes the channel of the frame.
func (f Frame) SetChannel(channel uint16) { binary.LittleEndian.PutUint16(f[6:], channel) }

// tryWriter is a channel. A Conn always writes whole frames to it.
type tryWriter interface {
	// TryWrite writes as many whole frames as the channel takes without blocking.
	TryWrite(frames []byte) (int, error)
}

// SendOn appends whole encoded frames to c, and gives the copies the number of a channel. The caller must limit the
// backlog.
func SendOn(c *Conn, channel uint16, frames []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil {
		return
	}
	at := len(c.out)
	c.out = append(c.out, frames...)
	for at < len(c.out) {
		f := FirstFrame(c.out[at:])
		f.SetChannel(channel)
		at += len(f)
	}
}

// NextOnAnyChannel is like Conn.Next, but returns the frame of any channel, with its header. It returns nil if there is
// no complete frame.
func NextOnAnyChannel(c *Conn) (Frame, error) {
	unread := c.in[c.inAt:]
	if len(unread) < HeaderSize {
		return nil, nil
	}
	h, err := parseHeader(unread)
	if err != nil || len(unread) < HeaderSize+h.size {
		return nil, err
	}
	c.inAt += HeaderSize + h.size
	return unread[:HeaderSize+h.size], nil
}
