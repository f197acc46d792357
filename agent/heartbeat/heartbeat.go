// Package heartbeat sends a node's heartbeats, renews its lease, and decides when the node must stop. ADR 34 has the
// protocol.
package heartbeat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/agent/failover"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/lease"
	"github.com/mobula-dev/mobula/nodemanager/cluster"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

const (
	// Interval is the time between heartbeats.
	Interval = time.Second
	// loadInterval is how often a busy node checks whether its free resources have changed.
	loadInterval = 50 * time.Millisecond
	// Timeout limits one heartbeat call.
	Timeout = 2 * time.Second
	// workersMargin is how much longer than the lease workers keep running if the node is stopped or hangs. It is
	// slightly longer than the node takes to kill them itself.
	workersMargin = lease.Margin / 4
	// leaseOfSoleServer is effectively unlimited, because no other server could reschedule the node's work. The guard's
	// clock overflows after 24 days.
	leaseOfSoleServer = 20 * 24 * time.Hour
	// outageTimeout is the default of Sender.OutageTimeout.
	outageTimeout = 5 * time.Minute // limits.md: outageTimeout
)

// load is the content of a heartbeat.
type load struct {
	free   []*mobulav1.Quantity
	queued uint32
}

func (l load) same(m load) bool {
	return l.queued == m.queued && slices.EqualFunc(l.free, m.free, func(a, b *mobulav1.Quantity) bool {
		return a.GetName() == b.GetName() && a.GetUnits() == b.GetUnits()
	})
}

// near reports whether m is still a good approximation of l. That holds if no resource and no queue has become empty or
// non-empty, and no resource has changed by more than an eighth of its total, which idle holds.
func (l load) near(m, idle load) bool {
	return (l.queued > 0) == (m.queued > 0) && len(l.free) == len(m.free) &&
		!slices.ContainsFunc(l.free, func(q *mobulav1.Quantity) bool {
			before, all := m.units(q.GetName()), idle.units(q.GetName())
			change := max(before-q.GetUnits(), q.GetUnits()-before)
			return (q.GetUnits() > 0) != (before > 0) || change > all/8
		})
}

func (l load) units(name string) int64 {
	for _, q := range l.free {
		if q.GetName() == name {
			return q.GetUnits()
		}
	}
	return 0
}

// Sender sends the heartbeats of one epoch of a node.
type Sender struct {
	// Ref identifies the epoch.
	Ref *mobulav1.NodeRef
	// Node is the node whose load is reported, and whose workers have the lease.
	Node cluster.Membership
	// Control is the node's connection to the servers.
	Control *failover.Conn
	// Lease is the lease in the node's record.
	Lease time.Duration
	// OutageTimeout is how long the node keeps its lease while it is certain that there is no leader. 0 means five
	// minutes.
	OutageTimeout time.Duration
	// Server says that the node is a server of the control plane.
	Server bool
	// Learn is called with the addresses of the servers in each answer. It must pass them to Control.
	Learn func(servers []string)
	// Replaced reports whether the head has started a new cluster.
	Replaced func() bool
	// Log is the node's logger.
	Log *slog.Logger
}

// Configure enters a lease into the configuration of a node manager that will send heartbeats. cfg.Labels must not be
// nil.
func Configure(cfg *kernel.Config, length time.Duration) {
	cfg.Labels[lease.Label], cfg.ExtraLease, cfg.HeartbeatInterval = length.String(), length-lease.Shortest, Interval
}

// Run sends heartbeats with the node's free resources until ctx is done, and then returns nil. It returns an error if
// the node must stop, because it was declared dead or its lease has expired. The lease expires before the servers
// declare the node dead and reschedule its work. After such an error, the node sends nothing more to its cluster. Once
// the control plane knows the node, Run calls heard repeatedly.
func (s *Sender) Run(ctx context.Context, heard func()) error {
	p := heartbeater{
		lease:     lease.Shortest,
		heard:     time.Now(),
		answered:  time.Now(),
		suspended: suspended(),
		behind:    true,
		bound:     !s.Server,
	}
	s.extend(&p, p.heard)
	p.now.free, p.now.queued = s.Node.Load()
	p.idle = p.now
	var why error
	for why == nil && ctx.Err() == nil {
		if p.wake(suspended()); p.due() {
			why = s.send(ctx, &p)
		}
		if why == nil && s.Node.LeaseIsOver() {
			why = errors.New("its lease expired before the answer to a heartbeat arrived")
		}
		if p.known {
			heard()
		}
		if why == nil {
			why = s.pollLoad(ctx, &p)
		}
	}
	if ctx.Err() != nil {
		return nil //nolint:nilerr // The caller has stopped the heartbeats.
	}
	s.Node.EndLease()
	return why
}

// pollLoad waits until the node's load is due to be read, and reads it. It returns an error if the node must stop.
func (s *Sender) pollLoad(ctx context.Context, p *heartbeater) error {
	paused := time.Now()
	select {
	case <-time.After(p.pause()):
	case <-s.Node.Reserved():
		p.behind = true
	case <-ctx.Done():
	}
	p.now.free, p.now.queued = s.Node.Load()
	return p.leaseExpired(paused)
}

// extend renews the leases of the node and of its workers, counting from the given time.
func (s *Sender) extend(p *heartbeater, from time.Time) {
	p.heard = from
	length := leaseOfSoleServer
	if p.bound {
		length = p.lease + workersMargin
	}
	s.Node.RenewLease(length - time.Since(from))
}

// leaseExpired returns an error if a whole lease has passed since a time that should be at most one heartbeat and one
// pause ago. The process was then paused: it sent no heartbeats, and its workers have been killed.
func (p *heartbeater) leaseExpired(since time.Time) error {
	if d := time.Since(since); d >= p.lease && p.bound {
		return fmt.Errorf("its process was paused for %v (by SIGSTOP, a paused container or a debugger), "+
			"and other nodes have taken over its work", d.Round(100*time.Millisecond))
	}
	return nil
}

// heartbeater holds the state of a node's heartbeats.
type heartbeater struct {
	lease               time.Duration // what the servers have granted, which is at most the lease in the node's record
	idle, now, reported load
	heard               time.Time // when the current lease started
	answered            time.Time // when the last acknowledged heartbeat was sent
	// The lease applies; false for a sole server, and for a server that the others do not know yet.
	bound     bool
	known     bool          // the control plane knows the node
	behind    bool          // the last heartbeat failed, or the next one is due at once
	suspended time.Duration // total time that the machine was suspended since boot
}

// wake records how long the machine has been suspended. Monotonic clocks stop during a suspend, so the node has noticed
// nothing, but a server on another machine may have declared it dead. The node gets one margin to find out.
func (p *heartbeater) wake(suspended time.Duration) {
	if slept := suspended - p.suspended; slept > 0 && time.Since(p.heard)+slept >= p.lease {
		p.behind = true
		p.heard = earlier(p.heard, time.Now().Add(lease.Margin-p.lease))
	}
	p.suspended = suspended
}

// due reports whether a heartbeat should be sent now.
func (p *heartbeater) due() bool {
	return p.behind || !p.now.near(p.reported, p.idle) || time.Since(p.heard) >= Interval
}

// pause returns how long to wait before reading the load again. A busy node may free resources at any time.
func (p *heartbeater) pause() time.Duration {
	if p.behind || !p.now.same(p.idle) {
		return loadInterval
	}
	return Interval
}

// send sends one heartbeat. It returns an error if the node must stop.
func (s *Sender) send(ctx context.Context, p *heartbeater) error {
	sent := time.Now()
	if !p.bound {
		p.heard = sent
	}
	ctx, cancel := context.WithDeadline(ctx, earlier(sent.Add(Timeout), p.heard.Add(p.lease)))
	defer cancel()
	handled, awaitsSettlement := s.Node.Deaths()
	answer, err := mobulav1.NewControlPlaneServiceClient(s.Control).Beat(ctx, &mobulav1.BeatRequest{
		Ref:              s.Ref,
		Free:             p.now.free,
		Queued:           p.now.queued,
		HandledDeaths:    uint64(handled),
		AwaitsSettlement: awaitsSettlement,
	})
	p.behind = err != nil
	switch result := status.Convert(err); result.Code() {
	case codes.OK:
		p.reported, p.known, p.lease = p.now, true, grantedLease(s.Lease, time.Duration(answer.GetLeaseNs()))
		s.Learn(answer.GetServers())
		if answer.GetSettled() {
			s.Node.DeathsSettled(handled)
		}
	case codes.NotFound: // At first, the node's registration may still be in progress.
		if p.known {
			return errors.New("the cluster no longer knows this node")
		}
	case codes.FailedPrecondition:
		return errors.New(result.Message())
	default:
		return cmp.Or(p.leaseExpired(sent), s.unanswered(p, result))
	}
	p.bound = !s.Server || len(s.Control.Voters()) > 1
	p.answered = sent
	s.extend(p, sent)
	return nil
}

// unanswered handles a failed heartbeat, and returns an error if the node must stop. While it is certain that there is
// no leader, nobody can declare the node dead, so the node keeps its lease and its work.
func (s *Sender) unanswered(p *heartbeater, failure *status.Status) error {
	if s.Replaced() && len(s.Control.Voters()) < 2 {
		return fmt.Errorf("the head at %s has started a new cluster", s.Control.Address())
	}
	outage := s.Control.Outage()
	if outage.Certain.After(p.heard) && time.Since(p.heard) < p.lease &&
		time.Since(p.answered) < cmp.Or(s.OutageTimeout, outageTimeout) {
		s.extend(p, outage.Certain)
		s.Node.NoteOutage()
	}
	if !p.bound || time.Since(p.heard) < p.lease {
		return nil
	}
	who := "the control plane"
	if len(s.Control.Voters()) < 2 {
		who = "the head at " + s.Control.Address()
	}
	why := fmt.Sprintf("%s has not answered for %v", who, time.Since(p.answered).Round(100*time.Millisecond))
	if failure.Code() != codes.DeadlineExceeded {
		cause, _, _ := strings.Cut(failure.Message(), ". ") // The later sentences say what still works.
		why += ": " + cause
	}
	return errors.New(why)
}

// grantedLease returns how much of its own lease a node may use if the servers promise to wait for the given time.
func grantedLease(own, promised time.Duration) time.Duration {
	return min(own, max(promised-lease.Margin, lease.Shortest))
}

func earlier(a, b time.Time) time.Time {
	if a.Before(b) {
		return a
	}
	return b
}
