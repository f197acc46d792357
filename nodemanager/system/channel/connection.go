package channel

import (
	"errors"
	"fmt"
	"math"
	"net"
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
)

// channelsMax is how many channels each node can have opened on one connection at a time.
const channelsMax = math.MaxUint16 / 2

// stamp orders the connections of one node. Each end gives a connection a stamp of its own during the handshake.
type stamp struct{ epoch, number uint64 }

func (s stamp) before(other stamp) bool {
	return s.epoch < other.epoch || s.epoch == other.epoch && s.number < other.number
}

// connection carries the channels between this node and a peer. The node that has dialed opens channels with odd
// numbers, and the other node those with even numbers. Channel 0 carries the handshake. The first frame with an unused
// number opens a channel.
type connection struct {
	wire   *wire.Conn
	node   id.Node
	peer   stamp // set by the handshake
	dialed bool
	fenced func() error

	mu       sync.Mutex
	channels map[uint16]*Channel
	next     uint16 // the index of the number that open tries next
	err      error
}

func newConnection(nc net.Conn, node id.Node, dialed bool, cfg *Config) *connection {
	c := &connection{
		wire: wire.NewConn(nc, 0), node: node, dialed: dialed, fenced: cfg.Fenced, channels: make(map[uint16]*Channel),
	}
	if cfg.RawSyscalls {
		c.wire.UseRawSyscalls()
	}
	return c
}

// greet sends a frame of the handshake.
func (c *connection) greet(kind mobulav1.FrameKind, m wire.Message) error {
	if err := c.fenced(); err != nil {
		return err
	}
	if err := c.wire.Send(kind, m); err != nil {
		return err
	}
	c.wire.TryFlush()
	return nil
}

// expect reads a frame of the handshake into m.
func (c *connection) expect(want mobulav1.FrameKind, m interface{ UnmarshalVT([]byte) error }) error {
	kind, payload, err := c.wire.ReadFrame()
	var refused mobulav1.Refused
	switch {
	case err != nil:
		return err
	case kind == want:
		return m.UnmarshalVT(payload)
	case kind == mobulav1.FrameKind_FRAME_KIND_REFUSED && refused.UnmarshalVT(payload) == nil:
		return fmt.Errorf("the node refuses the connection: %s", refused.GetError().GetMessage())
	default:
		return &wire.ProtocolError{Reason: fmt.Sprintf("expected %v, got %v", want, kind)}
	}
}

// refuse tells the peer why its connection is not accepted.
func (c *connection) refuse(why error) {
	refused := &mobulav1.Refused{Error: &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE,
		Message:   why.Error(),
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	}}
	if c.greet(mobulav1.FrameKind_FRAME_KIND_REFUSED, refused) == nil {
		_ = c.wire.Flush() // The connection is closed next in any case.
	}
}

// open opens a channel.
func (c *connection) open() (*Channel, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for range channelsMax {
		number := 2*c.next + 2
		if c.dialed {
			number--
		}
		if c.next = (c.next + 1) % channelsMax; c.channels[number] == nil {
			return c.add(number), nil
		}
	}
	return nil, fmt.Errorf("this node has already opened %d channels to node %v: run fewer jobs at a time",
		channelsMax, c.node)
}

// add creates a channel. It needs the lock.
func (c *connection) add(number uint16) *Channel {
	ch := &Channel{conn: c, number: number, credit: window}
	ch.changed.L, c.channels[number] = &c.mu, ch
	return ch
}

// signal sends a frame that controls a channel. It needs the lock.
func (c *connection) signal(number uint16, kind mobulav1.FrameKind) {
	if err := c.fenced(); err != nil {
		c.failLocked(err)
		return
	}
	wire.SendOn(c.wire, number, wire.EmptyFrame(kind))
	c.wire.Kick()
}

// read passes frames to their channels until the connection ends. It calls opened for each channel that the peer opens.
func (c *connection) read(opened func(*Channel)) error {
	for { // Frames may have arrived together with the handshake.
		err := c.distribute(opened)
		if err == nil {
			err = c.wire.Fill()
		}
		if err != nil {
			return err
		}
	}
}

// distribute passes all complete frames to their channels.
func (c *connection) distribute(opened func(*Channel)) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.err == nil {
		f, err := wire.NextOnAnyChannel(c.wire)
		if f == nil {
			return err
		}
		number := f.Channel()
		ch := c.channels[number]
		if ch == nil {
			if number == 0 || number%2 == 1 == c.dialed {
				return &wire.ProtocolError{Reason: fmt.Sprintf("the peer cannot open channel %d", number)}
			}
			ch = c.add(number)
			opened(ch)
		}
		if err := ch.receive(f); err != nil {
			return err
		}
	}
	return c.err
}

func (c *connection) isOpen() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err == nil
}

// fail ends the connection and all its channels, and never blocks.
func (c *connection) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failLocked(err)
}

func (c *connection) failLocked(err error) {
	if c.err != nil {
		return
	}
	c.err = err
	c.wire.Fail(err)
	for _, ch := range c.channels {
		ch.changed.Broadcast()
	}
}

// release is called once by the goroutine that reads, when it is done. It returns why the connection has ended, or nil
// for a hang-up.
func (c *connection) release(err error) error {
	c.fail(err)
	_ = c.wire.Close()   // It never fails.
	c.wire.DropBuffers() // The records of dead actors may still refer to a channel.
	if wire.HungUp(err) || errors.Is(err, errClosed) {
		return nil
	}
	return err
}
