package cluster

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/deaths"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// Membership is the part of a node that its heartbeats and its lease concern. Its methods may be called from any
// goroutine, without the lock.
type Membership struct{ c *Components }

// Load returns what a heartbeat reports: the node's free resources, and how many tasks wait for resources or for a
// worker.
func (m Membership) Load() (free []*mobulav1.Quantity, queued uint32) {
	m.c.Loop.Lock()
	defer m.c.Loop.Unlock()
	return m.c.Kernel.Status.Load()
}

// Deaths returns what a heartbeat reports about deaths: after which of them the node has renewed its holds, and whether
// it wants to know if all other nodes have done so too.
func (m Membership) Deaths() (handled deaths.Digest, awaitsSettlement bool) {
	m.c.Loop.Locked(func() { handled, awaitsSettlement = m.c.Peers.Settler.Report() })
	return handled, awaitsSettlement
}

// DeathsSettled reports that all live nodes have handled some deaths.
func (m Membership) DeathsSettled(settled deaths.Digest) {
	m.c.Loop.Locked(func() { m.c.Peers.Settler.OnSettled(settled) })
}

// NoteOutage reports that the servers have no leader, so that they cannot declare a death now.
func (m Membership) NoteOutage() { m.c.Loop.Locked(m.c.Recovery.Renewer.OnOutage) }

// Reserved signals that the next heartbeat should be sent at once. That is so after the node has registered, while
// deaths are being settled, and after a placement group has reserved or released resources here. The control plane sets
// capacity aside for a group until it gets the node's next heartbeat.
func (m Membership) Reserved() <-chan struct{} { return m.c.Kernel.Status.HeartbeatSignal() }

// RenewLease grants or renews the lease of the node and its workers, unless it is over. When it expires after d, the
// workers are killed even if this process is paused, and the node sends nothing more to the control plane or to its
// peers. The caller must then close the node.
func (m Membership) RenewLease(d time.Duration) {
	until, renewWorkers := m.c.Clock()+int64(d), m.c.Workers.Table.Lease(d)
	if m.c.Lease.Renew(until) {
		renewWorkers()
	}
}

// EndLease makes the node's lease expire now. The caller must then close the node, which stops its workers.
func (m Membership) EndLease() { m.c.Lease.End() }

// LeaseIsOver reports whether the node's lease has expired.
func (m Membership) LeaseIsOver() bool { return kernel.LeaseIsOver(m.c.Shared) }

// SetExitNotice arranges for a token to be sent to some servers if this process dies, once all its workers are gone.
func (m Membership) SetExitNotice(token string, servers []string) {
	m.c.Workers.Table.SetExitNotice(token, servers)
}

// Draining reports whether the node is being drained.
func (m Membership) Draining() bool {
	m.c.Loop.Lock()
	defer m.c.Loop.Unlock()
	return !m.c.Kernel.Jobs.AcceptsJobs()
}
