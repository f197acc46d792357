package service

import (
	"errors"
	"sync/atomic"

	"github.com/mobula-dev/mobula/nodemanager/recorder"
)

var errLeaseOver = errors.New("the node's lease has expired")

// nodeLease says whether the node may still act for its cluster. Once the lease is over, other nodes may have taken
// over the node's work, and all that it sees is misleading: its workers were killed and its links look broken. So the
// node then sends no command and no frame to a peer, starts no work, and only waits to be closed. ADR 47 has the
// design.
//
// Invariant: a lease that was seen to be over is never renewed.
//
// The times are on the node's clock. The methods need no lock, because a node that has been paused must find out on any
// goroutine.
type nodeLease struct {
	until atomic.Int64 // 0 if the node has no lease, as outside a cluster; leaseOver once it is over
}

const leaseOver = -1

// isOverAt reports whether the lease is over.
func (l *nodeLease) isOverAt(now int64) bool {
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

// renew sets the time at which the lease expires, and reports whether that was still possible.
func (l *nodeLease) renew(until int64) bool {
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

// end makes the lease expire now.
func (l *nodeLease) end() { l.until.Store(leaseOver) }

// leaseIsOver reports whether the node's lease is over now.
func leaseIsOver(sh *shared) bool { return sh.lease.isOverAt(sh.clock()) }

// senderOf describes the node to its recorder.
func senderOf(sh *shared) recorder.Sender {
	return recorder.Sender{Ref: sh.nodeRef(), LeaseIsOver: func() bool { return leaseIsOver(sh) }}
}
