package kernel

import (
	"errors"
	"sync/atomic"

	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// ErrLeaseOver is why a node whose lease is over closes its links, and opens no new ones.
var ErrLeaseOver = errors.New("the node's lease has expired")

// Lease says whether the node may still act for its cluster. Once the lease is over, other nodes may have taken over
// the node's work, and all that it sees is misleading: its workers were killed and its links look broken. So the node
// then sends no command and no frame to a peer, starts no work, and only waits to be closed. ADR 47 has the design.
//
// Invariant: a lease that was seen to be over is never renewed.
//
// The times are on the node's clock. The methods need no lock, because a node that has been paused must find out on any
// goroutine.
type Lease struct {
	until atomic.Int64 // 0 if the node has no lease, as outside a cluster; leaseOver once it is over
}

// leaseOver is the value of Lease.until once the lease is over.
const leaseOver = -1

// IsOverAt reports whether the lease is over.
func (l *Lease) IsOverAt(now int64) bool {
	for {
		until := l.until.Load()
		if until == 0 || now < until {
			return false
		}
		if l.until.CompareAndSwap(until, leaseOver) {
			return true
		}
	}
}

// Renew sets the time at which the lease expires, and reports whether that was still possible.
func (l *Lease) Renew(until int64) bool {
	for {
		old := l.until.Load()
		if old == leaseOver {
			return false
		}
		if l.until.CompareAndSwap(old, max(until, 1)) {
			return true
		}
	}
}

// End makes the lease expire now.
func (l *Lease) End() { l.until.Store(leaseOver) }

// LeaseIsOver reports whether the node's lease is over now.
func LeaseIsOver(sh *Shared) bool { return sh.Lease.IsOverAt(sh.Clock()) }

// senderOf describes the node to its recorder.
func senderOf(sh *Shared) recorder.Sender {
	return recorder.Sender{Ref: sh.NodeRef(), LeaseIsOver: func() bool { return LeaseIsOver(sh) }}
}
