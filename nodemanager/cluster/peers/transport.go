package peers

import (
	"crypto/rand"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/channel"
	"github.com/mobula-dev/mobula/nodemanager/system/transfer"
)

// linkIDSize is the length of a link's id.
const linkIDSize = 16

// transport is what carries a link: its channel, its client for values, its credit and its open queries.
type transport struct {
	channel *channel.Channel // nil while this node still waits for the Welcome
	bytes   *transfer.Client
	credit  credit
	queries sentQueries

	opened  chan struct{} // closed when the link is open or was refused
	refused error         // set before opened is closed
	closed  chan struct{} // closed by the event that handles the end of an open link

	toDriver           bool // the peer is the driver's node
	replacesDriverLink bool // this node has opened the link to the driver's node after the driver link was lost
	forCalls           bool // this node opens the link for calls or queries
	bringsCalls        bool // the peer has opened the link for calls
}

// transportOf returns the transport of a link. It needs no lock, because NewLink has created it.
func transportOf(l *kernel.Link) *transport { return kernel.StateOf[transport](&l.Transport) }

// noteAccepted records why the peer has opened the link, and whether it is the driver's node.
func (tp *transport) noteAccepted(forCalls, toDriver bool) {
	tp.bringsCalls, tp.toDriver = forCalls, toDriver
}

// noteReplacement records that this node opens the link to the driver's node, in place of a lost driver link.
func (tp *transport) noteReplacement() { tp.replacesDriverLink, tp.toDriver = true, true }

// credit counts the Submit frames that were sent on a link, and those that the peer allows, as totals.
type credit struct{ sentBytes, sentCount, mayBytes, mayCount uint64 }

// NewLink returns a link that is not open yet.
func NewLink(node id.Node, j *kernel.Job) *kernel.Link {
	l := &kernel.Link{Node: node, Job: j}
	tp := transportOf(l)
	tp.opened, tp.closed = make(chan struct{}), make(chan struct{})
	return l
}

// newDialedLink returns a link that this node is about to open.
func newDialedLink(node id.Node, address string, j *kernel.Job) *kernel.Link {
	l, linkID := NewLink(node, j), make([]byte, linkIDSize)
	_, _ = rand.Read(linkID) // Read never returns an error.
	l.Identify(address, linkID)
	return l
}

// useChannel gives a link its channel.
func useChannel(l *kernel.Link, ch *channel.Channel) {
	transportOf(l).channel = ch
	l.LearnEpoch(ch.PeerEpoch())
}

// acceptHello prepares a link that the peer opens.
func acceptHello(l *kernel.Link, h *mobulav1.Hello) {
	l.Identify(h.GetAddress(), h.GetLinkId())
	transportOf(l).noteAccepted(h.GetForCalls(), driverNodeOf(h).Node == l.Node)
	RaiseCredit(l, kernel.CreditWindow, kernel.CreditCount)
}

// BulkClientOf returns the client that reads values from the peer of a link that has been open.
func BulkClientOf(l *kernel.Link) *transfer.Client { return transportOf(l).bytes }

// Opened returns a channel that is closed when a link is open or was refused.
func Opened(l *kernel.Link) <-chan struct{} { return transportOf(l).opened }

// WasOpened reports whether a link has had a channel. Otherwise it only stands for a peer.
func WasOpened(l *kernel.Link) bool { return transportOf(l).channel != nil }

// RaiseCredit applies credit from the peer of a link. Credit is a total, so it never decreases.
func RaiseCredit(l *kernel.Link, size, count uint64) {
	c := &transportOf(l).credit
	c.mayBytes, c.mayCount = max(c.mayBytes, size), max(c.mayCount, count)
}

// MaySubmit reports whether a link has credit for one more task, and has not lost its connection.
func MaySubmit(l *kernel.Link) bool {
	tp := transportOf(l)
	return tp.credit.sentCount < tp.credit.mayCount && tp.credit.sentBytes+wire.MaxPayload <= tp.credit.mayBytes &&
		(tp.channel == nil || !tp.channel.ConnectionLost())
}

// SpendCredit counts a Submit frame that is sent on a link.
func SpendCredit(l *kernel.Link, size int) {
	c := &transportOf(l).credit
	c.sentBytes, c.sentCount = c.sentBytes+uint64(size), c.sentCount+1
}
