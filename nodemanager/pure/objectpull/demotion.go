package objectpull

import (
	"slices"

	"github.com/mobula-dev/mobula/internal/id"
)

// A chain is as slow as its slowest node. A node that holds its readers up is therefore demoted: they get other
// sources, and it moves to the end of the chain. That costs a few round trips and no bytes, so an error does little
// harm.

const (
	// slowShare is the share of its source's rate below which a reader is slow. The rate of a reader with several
	// sources varies more, so it must be below slowShareOfMany.
	slowShare, slowShareOfMany = 0.6, 0.2
	// peakDecay lowers a node's peak with each report, so that a node that becomes slow is noticed within a second.
	peakDecay = 0.95
	// slowReportsMax is the number of slow reports in a row after which a node is demoted.
	slowReportsMax = 3
	// growth is the factor by which a rate must exceed the peak to show that a connection is still starting.
	growth = 1.5
	// slowReadersMax is how many readers of one node are demoted. If further ones are slow too, that node is the
	// reason.
	slowReadersMax = 2
)

// Move means that the caller tells a reader to continue from another source. If Source is the zero value, that is this
// node.
type Move struct {
	// Value is Config.Value of the object.
	Value          any
	Reader, Source Peer
}

// Report records the rate at which a node receives all values together, in bytes per second. A reader reports
// that about 20 times a second while bytes arrive.
func (l *Load) Report(node id.Node, rate float64) []Move {
	h := l.hosts[node]
	if h == nil {
		return nil
	}
	starting := rate > growth*h.peak
	h.rate = (h.rate + rate) / 2 // One report alone may count bytes that have waited in a buffer.
	h.received += rate
	l.usual = max(l.usual, min(rate, h.rate))
	l.setPeak(h, max(h.peak*peakDecay, rate))
	supply, offered := l.bestSupply(h)
	if h.slowReports++; supply == nil || starting || !l.isSlow(h, supply, offered) {
		h.slowReports = 0
	}
	switch {
	case h.slowReports >= slowReportsMax:
		return l.blame(h, supply)
	case h.demoted:
		return l.move(h, l.fasterReaders(h))
	default:
		return nil
	}
}

// isSlow reports whether a node may receive more slowly than it should. offered is the rate of its best supply.
func (l *Load) isSlow(h *host, supply *replica, offered float64) bool {
	switch {
	case len(h.sources) > 1:
		return !h.demoted && h.peak < slowShareOfMany*offered
	case supply.relayed() && supply.from.received < h.received+offered: // It waits for its source.
		return false
	case h.demoted: // It is only held up if it has been fast.
		return h.peak >= slowShare*l.usual && h.rate < slowShareOfMany*offered
	case !l.compared && !supply.relayed():
		// The first node of a chain is the limit for all others, so only another node in its place can show that it is
		// slow.
		return true
	default:
		return h.peak < slowShare*offered
	}
}

// relayed reports whether a copy is read from one that is incomplete.
func (c *replica) relayed() bool { return c.source != nil && !c.source.complete }

// bestSupply returns the copy of a node whose source can send fastest, and that rate.
func (l *Load) bestSupply(h *host) (best *replica, offered float64) {
	for _, c := range h.reads {
		rate := l.usual
		if c.relayed() {
			rate = c.from.rate
		}
		if c.from != nil && (best == nil || rate > offered) {
			best, offered = c, rate
		}
	}
	return best, offered
}

// blame demotes a node that receives a copy too slowly, or its source. A node's only source is demoted if another of
// its readers was slow before, or if the node is already at the end of its chain.
func (l *Load) blame(h *host, c *replica) []Move {
	source, last := c.from, h.demoted || !slices.ContainsFunc(h.serves, (*replica).relayed)
	switch {
	case len(h.sources) == 1 && source.sends == 0 &&
		(last && c.relayed() || !last && c.source != nil && source.slowReaders > 0):
		source.sends = max(h.rate, 1)
		return l.demote(source)
	case last || source.slowReaders >= slowReadersMax:
		return nil
	case !c.relayed():
		// If the next node in this place is no faster, the network has this speed now.
		l.usual, l.compared = h.peak, true
	}
	source.slowReaders++
	return l.demote(h)
}

// demote gives other sources to the readers of a node, and then to the node itself.
func (l *Load) demote(h *host) []Move {
	h.demoted = true
	for _, other := range l.hosts { // They may have been waiting for this node.
		other.slowReports = 0
	}
	for _, c := range h.reads { // Its readers can take its place.
		l.recharge(c, 0)
	}
	return l.move(h, slices.Concat(h.serves, h.reads))
}

// fasterReaders returns the copies that a node sends to readers that are known to be much faster.
func (l *Load) fasterReaders(h *host) []*replica {
	return slices.DeleteFunc(slices.Clone(h.serves), func(c *replica) bool {
		return l.sendingSpeed(h) >= slowShare*l.receivingSpeed(c.host)
	})
}

// move chooses sources for some copies, other than a slow node.
func (*Load) move(slow *host, copies []*replica) (moves []Move) {
	for _, c := range copies {
		if c.from == nil { // It waits for a source.
			continue
		}
		if source, changed := c.object.reassign(c, slow); changed {
			moves = append(moves, Move{Value: c.object.cfg.Value, Reader: c.Peer, Source: source})
		}
	}
	return moves
}

// failed records that a reader has got nothing more from a node. The node counts as slow until it reports a rate. If it
// has lost its power, its reader therefore takes its place.
func (l *Load) failed(h *host) {
	if !h.demoted || h.peak > 0 { // The reader says so again for each of its values.
		h.demoted, h.rate = true, 0
		l.setPeak(h, 0)
	}
}

func (l *Load) setPeak(h *host, peak float64) {
	h.peak = peak
	for _, c := range h.reads {
		l.charge(c)
	}
}
