// Package members tracks the heartbeats of a cluster's nodes, and marks a node dead when its heartbeats stop. The
// content of heartbeats is kept only in the memory of the control plane's leader. Only deaths are written to the log.
package members

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/controlplane/placement"
	"github.com/mobula-dev/mobula/controlplane/shardcore"
	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/accelerator"
	"github.com/mobula-dev/mobula/internal/deaths"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/topic"
)

const (
	// checksPerLease is how often the members are checked within one lease.
	checksPerLease = 10
	// deathTimeout limits one attempt to record deaths.
	deathTimeout = 5 * time.Second
)

// Members holds the state of the live nodes. Its methods may be called from any goroutine.
type Members struct {
	shard shardcore.Local
	lease time.Duration
	log   *slog.Logger
	stop  context.CancelFunc
	done  sync.WaitGroup
	// clientID and sequence identify the commands that the watch goroutine writes.
	clientID [16]byte
	sequence uint64

	mu      sync.Mutex // guards everything below
	members map[id.Node]*member
	cluster *placement.Cluster
	leading time.Time // when this server began to lead; zero while it does not lead
	term    uint64    // the term in which it leads; another server may have led between two checks
	checked time.Time

	synced    uint64                    // the revision up to which syncNodes has read
	deaths    map[id.Node]deaths.Digest // of the records that have a dead epoch
	allDeaths deaths.Digest

	settlement settlement
	silence    silence
}

// member is one epoch of a live node.
type member struct {
	record        *mobulav1.NodeRecord
	timeout       time.Duration // how long it may send no heartbeat
	seen          time.Time     // when its record was first seen; zero if a heartbeat came first
	lastHeartbeat time.Time     // zero before the first heartbeat
	free          []*mobulav1.Quantity
	queued        uint32
	handled       deaths.Digest // the deaths after which it has renewed its holds
}

// Open starts watching the nodes of a shard. A node that sends no heartbeat for the lease in its record is marked dead.
// The given lease applies to the nodes whose records have none. If it is 0, no node is marked dead, which suits a
// standalone node.
func Open(s shardcore.Local, lease time.Duration, log *slog.Logger) *Members {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	ctx, cancel := context.WithCancel(context.Background())
	m := &Members{
		shard: s, lease: lease, log: log, stop: cancel, members: make(map[id.Node]*member), cluster: placement.New(),
		deaths: make(map[id.Node]deaths.Digest),
	}
	_, _ = rand.Read(m.clientID[:]) // never fails: crypto/rand ends the process instead
	if lease > 0 {
		m.done.Go(func() { m.watch(ctx) })
	}
	return m
}

// Close stops watching the nodes.
func (m *Members) Close() {
	m.stop()
	m.done.Wait()
}

// Heartbeat handles a node's heartbeat.
func (m *Members) Heartbeat(_ context.Context, r *mobulav1.BeatRequest) (*mobulav1.BeatResponse, error) {
	who, err := id.FromBytes[id.Node](r.GetRef().GetNodeId())
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "node: %v", err)
	}
	if len(r.GetFree()) > state.MaxLabels {
		return nil, status.Errorf(codes.InvalidArgument, "%d resources, the limit is %d",
			len(r.GetFree()), state.MaxLabels)
	}
	if slices.ContainsFunc(r.GetFree(), func(q *mobulav1.Quantity) bool { return len(q.GetName()) > state.MaxName }) {
		return nil, status.Errorf(codes.InvalidArgument,
			"the name of a resource is longer than %d bytes", state.MaxName)
	}
	if slices.ContainsFunc(r.GetFree(), func(q *mobulav1.Quantity) bool { return len(q.GetTasks()) > usageJobsMax }) {
		return nil, status.Errorf(codes.InvalidArgument,
			"a resource lists the tasks of more than %d jobs", usageJobsMax)
	}
	if slices.ContainsFunc(r.GetFree(), func(q *mobulav1.Quantity) bool {
		return len(q.GetFractions()) > accelerator.MaxDevices
	}) {
		return nil, status.Errorf(codes.InvalidArgument, "a resource has more than %d devices", accelerator.MaxDevices)
	}
	// The record is read under mu. Otherwise the heartbeat could add a member again whose death syncNodes has just
	// read.
	m.mu.Lock()
	defer m.mu.Unlock()
	found, err := m.shard.Stale().Get(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES, Id: who[:]})
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "node: %v", err)
	}
	record := found.GetNode()
	switch epoch := r.GetRef().GetEpoch(); {
	case epoch > record.GetRef().GetEpoch():
		return nil, status.Errorf(codes.NotFound, "node %v, epoch %d, is not registered yet", who, epoch)
	case epoch < record.GetRef().GetEpoch():
		return nil, status.Errorf(codes.FailedPrecondition, "the node has restarted elsewhere, with epoch %d",
			record.GetRef().GetEpoch())
	case record.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD:
		return nil, status.Errorf(codes.FailedPrecondition, "the cluster has declared the node dead: %s",
			record.GetCause().GetMessage())
	}
	at := m.enter(who, record)
	at.lastHeartbeat, at.free, at.queued = time.Now(), r.GetFree(), r.GetQueued()
	m.cluster.Heartbeat(who, at.free, at.queued)
	at.handled = deaths.Digest(r.GetHandledDeaths())
	return &mobulav1.BeatResponse{
		LeaseNs: at.timeout.Nanoseconds(),
		Settled: r.GetAwaitsSettlement() && m.isSettled(at.handled, at.lastHeartbeat),
	}, nil
}

// enter adds or updates a member from its record. The caller holds mu.
func (m *Members) enter(who id.Node, record *mobulav1.NodeRecord) *member {
	at := m.members[who]
	if at != nil && at.record == record {
		return at
	}
	if at == nil || at.record.GetRef().GetEpoch() != record.GetRef().GetEpoch() {
		at = &member{}
		m.members[who] = at
	}
	at.record, at.timeout = record, m.timeoutOf(record)
	m.cluster.Drop(who)
	if record.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_ALIVE { // A draining node accepts no new work.
		labels := make(map[string]string, len(record.GetLabels()))
		for _, l := range record.GetLabels() {
			labels[l.GetName()] = l.GetValue()
		}
		m.cluster.Put(who, record.GetResources(), labels)
		m.cluster.Heartbeat(who, at.free, at.queued)
	}
	return at
}

// Loads returns the load that each node reported in its last heartbeat.
func (m *Members) Loads() *mobulav1.GetLoadsResponse {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := &mobulav1.GetLoadsResponse{}
	for _, at := range m.members {
		if !at.lastHeartbeat.IsZero() {
			r.Loads = append(r.Loads, &mobulav1.NodeLoad{
				Ref: at.record.GetRef(), Free: at.free, Queued: at.queued, AgeNs: int64(time.Since(at.lastHeartbeat)),
			})
		}
	}
	return r
}

// watch checks the members periodically until ctx is done.
func (m *Members) watch(ctx context.Context) {
	tick := time.NewTicker(m.lease / checksPerLease)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if lost := m.check(time.Now()); len(lost) > 0 {
			m.markDead(ctx, lost)
		}
	}
}

// check updates the members and returns those that have sent no heartbeat for a lease. A server that has just become
// the leader, or that was paused, first waits a whole lease, because the nodes could not reach it.
func (m *Members) check(now time.Time) (lost []*mobulav1.MarkNodeDead) {
	group := m.shard.Status()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.syncNodes()
	if !group.Leader {
		m.leading = time.Time{}
		return nil
	}
	if m.leading.IsZero() || group.Term != m.term || now.Sub(m.checked) > m.lease/2 {
		m.leading, m.term = now, group.Term
	}
	m.checked = now
	for _, at := range m.members {
		// It has registered, and its first heartbeat may be on its way.
		if at.lastHeartbeat.IsZero() && at.seen.IsZero() {
			at.seen = now
		}
		since := latest(at.lastHeartbeat, at.seen, m.leading)
		if silent := now.Sub(since); silent > at.timeout {
			lost = append(lost, &mobulav1.MarkNodeDead{Ref: at.record.GetRef(), Cause: &mobulav1.Cause{
				Kind:    mobulav1.CauseKind_CAUSE_KIND_CRASHED,
				Message: fmt.Sprintf("it sent no heartbeat for %v", silent.Round(100*time.Millisecond)),
				Node:    at.record.GetRef(),
			}})
		}
	}
	slices.SortFunc(lost, func(a, b *mobulav1.MarkNodeDead) int {
		return bytes.Compare(a.GetRef().GetNodeId(), b.GetRef().GetNodeId())
	})
	return lost
}

// syncNodes adds the nodes that have registered but sent no heartbeat yet, and forgets the dead ones. It reads only the
// changes since its last call, if the shard still has them. The caller holds mu.
func (m *Members) syncNodes() {
	all := []topic.Topic{topic.AllNodes}
	events, through, err := m.shard.ChangesOf(all, m.synced, math.MaxUint64, math.MaxInt)
	view := m.shard.Stale()
	if err != nil {
		clear(m.deaths)
		m.allDeaths, m.synced = 0, view.Revision()
		for who := range m.members {
			m.syncNode(view, who)
		}
		for r := range view.RecordsOf(all) {
			m.syncNode(view, id.Node(r.GetNode().GetRef().GetNodeId()))
		}
		return
	}
	m.synced = through
	for _, e := range events {
		m.syncNode(view, id.Node(e.GetKey().GetId()))
	}
}

// syncNode makes a member agree with its record. The caller holds mu.
func (m *Members) syncNode(view *state.View, who id.Node) {
	found, _ := view.Get(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES, Id: who[:]}) // The key is valid.
	record := found.GetNode()
	digest := deaths.Of(record)
	m.allDeaths ^= m.deaths[who] ^ digest
	if m.deaths[who] = digest; digest == 0 {
		delete(m.deaths, who)
	}
	if record != nil && record.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_DEAD {
		m.enter(who, record)
	} else if m.members[who] != nil {
		delete(m.members, who)
		m.cluster.Drop(who)
	}
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// markDead records the deaths of nodes. If that fails, the next check finds them again.
func (m *Members) markDead(ctx context.Context, lost []*mobulav1.MarkNodeDead) {
	ctx, cancel := context.WithTimeout(ctx, deathTimeout)
	defer cancel()
	b := &mobulav1.Batch{ClientId: m.clientID[:], Acked: m.sequence}
	for _, dead := range lost[:min(len(lost), state.MaxBatch)] {
		m.sequence++
		b.Commands = append(b.Commands,
			&mobulav1.Command{Sequence: m.sequence, Kind: &mobulav1.Command_MarkNodeDead{MarkNodeDead: dead}})
		m.log.Warn("a node is lost", "node", id.Node(dead.GetRef().GetNodeId()), "epoch", dead.GetRef().GetEpoch(),
			"cause", dead.GetCause().GetMessage())
	}
	if _, err := m.shard.Apply(ctx, b); err != nil {
		m.log.Warn("the loss of nodes could not be recorded; trying again", "error", err)
	}
}
