package simulator

import (
	"net"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/tests/simulator/network"
)

// packetBytes is how much of a connection's data crosses a link at a time.
const packetBytes = 16 << 10

// The events that the seeds with slow links must reach.
const (
	movedReader       = "move of a reader"
	failedSource      = "failure of a source"
	reconstructedRead = "read of a reconstructed bulky value"
)

// limitedConn sends the bytes of values at the rate of the links of two machines.
type limitedConn struct {
	net.Conn
	from, to *machine
}

// limit returns a connection that is limited, if the scenario has rates for its links.
func limit(nc net.Conn, from, to *machine) net.Conn {
	if len(from.world.scenario.LinkRates) == 0 {
		return nc
	}
	return limitedConn{nc, from, to}
}

// Write implements net.Conn.
func (c limitedConn) Write(data []byte) (int, error) {
	w := c.from.world
	for packet := range slices.Chunk(data, packetBytes) {
		time.Sleep(max(c.from.occupy(&c.from.sendsUntil, len(packet)), c.to.occupy(&c.to.receivesUntil, len(packet))))
		if _, err := c.Conn.Write(packet); err != nil {
			return 0, err
		}
		if len(packet) == packetBytes { // A heartbeat is no progress.
			w.history.active = w.clock.Now()
		}
	}
	return len(data), nil
}

// occupy adds some bytes to one direction of a machine's link, and returns how long they take.
func (m *machine) occupy(until *time.Duration, bytes int) time.Duration {
	rates, now := m.world.scenario.LinkRates, m.world.clock.Now()
	*until = max(*until, now) + time.Duration(bytes)*time.Second/time.Duration(rates[int(m.number-1)%len(rates)])
	return *until - now
}

// countLocations counts the changes of sources among the frames that a node writes to a peer.
func countLocations(h *history, data []byte) {
	for frame := range network.Frames(data) {
		if kindOf(frame) != mobulav1.FrameKind_FRAME_KIND_LOCATION {
			continue
		}
		switch m := decode[mobulav1.Location](frame[wire.HeaderSize:]); {
		case m.GetOp() == mobulav1.Location_OP_MOVE:
			h.counts[movedReader]++
		case m.GetOp() == mobulav1.Location_OP_ASK && m.GetReceiving() && len(m.GetAvoid()) > 0:
			h.counts[failedSource]++
		}
	}
}
