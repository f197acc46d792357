// Package members watches the nodes of a cluster: they beat, and one that has stopped is marked dead. What beats say lives in the memory of the
// control plane's leader and is never written down; only a death is.
package members

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/mobula-dev/mobula/controlplane/placement"
	"github.com/mobula-dev/mobula/controlplane/shard"
	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

const (
	// looks is how often within a lease the members are looked at.
	looks = 10
	// deathTimeout bounds one try of recording deaths.
	deathTimeout = 5 * time.Second
)

// Members is what is known of the nodes that live. Its methods may be called from any goroutine.
type Members struct {
	shard *shard.Shard
	lease time.Duration
	log   *slog.Logger
	stop  context.CancelFunc
	done  sync.WaitGroup
	// clientID and sequence number what the judging goroutine writes.
	clientID [16]byte
	sequence uint64

	mu      sync.Mutex // guards everything below
	members map[id.Node]*member
	cluster *placement.Cluster
	leading time.Time // since when this server may judge; zero while it does not lead
	term    uint64    // in which it leads: another may have led between two looks
	looked  time.Time
}

// member is one life of a node that has not ended.
type member struct {
	record *mobulav1.NodeRecord
	seen   time.Time // when it was found in the records; zero if it has beaten before
	heard  time.Time // the last beat; zero before the first
	free   []*mobulav1.Quantity
	queued uint32
}

// Open watches the nodes of a shard. One that does not beat for a lease is marked dead; 0 is never, for a node that is alone.
func Open(s *shard.Shard, lease time.Duration, log *slog.Logger) *Members {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	ctx, cancel := context.WithCancel(context.Background())
	m := &Members{shard: s, lease: lease, log: log, stop: cancel, members: make(map[id.Node]*member), cluster: placement.New()}
	_, _ = rand.Read(m.clientID[:]) // never fails: crypto/rand ends the process instead
	if lease > 0 {
		m.done.Go(func() { m.watch(ctx) })
	}
	return m
}

// Close ends the watch.
func (m *Members) Close() {
	m.stop()
	m.done.Wait()
}

// Beat takes the beat of a node.
func (m *Members) Beat(_ context.Context, r *mobulav1.BeatRequest) (*mobulav1.BeatResponse, error) {
	who, err := id.FromBytes[id.Node](r.GetRef().GetNodeId())
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "node: %v", err)
	}
	if len(r.GetFree()) > state.MaxLabels {
		return nil, status.Errorf(codes.InvalidArgument, "%d resources, the most is %d", len(r.GetFree()), state.MaxLabels)
	}
	if slices.ContainsFunc(r.GetFree(), func(q *mobulav1.Quantity) bool { return len(q.GetName()) > state.MaxName }) {
		return nil, status.Errorf(codes.InvalidArgument, "the name of a resource is longer than %d bytes", state.MaxName)
	}
	found, err := m.shard.Stale().Get(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES, Id: who[:]})
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "node: %v", err)
	}
	record := found.GetNode()
	switch epoch := r.GetRef().GetEpoch(); {
	case epoch > record.GetRef().GetEpoch():
		return nil, status.Errorf(codes.NotFound, "node %v, epoch %d, is not registered yet", who, epoch)
	case epoch < record.GetRef().GetEpoch():
		return nil, status.Errorf(codes.FailedPrecondition, "the node has started again elsewhere, with epoch %d", record.GetRef().GetEpoch())
	case record.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DEAD:
		return nil, status.Errorf(codes.FailedPrecondition, "the cluster has given the node up: %s", record.GetCause().GetMessage())
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	at := m.enter(who, record)
	at.heard, at.free, at.queued = time.Now(), r.GetFree(), r.GetQueued()
	m.cluster.Beat(who, at.free, at.queued)
	return &mobulav1.BeatResponse{LeaseNs: m.lease.Nanoseconds()}, nil
}

// enter makes sure that a node is known as its record says. It needs mu.
func (m *Members) enter(who id.Node, record *mobulav1.NodeRecord) *member {
	at := m.members[who]
	if at != nil && at.record == record {
		return at
	}
	if at == nil || at.record.GetRef().GetEpoch() != record.GetRef().GetEpoch() {
		at = &member{}
		m.members[who] = at
	}
	at.record = record
	m.cluster.Drop(who)
	if record.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_ALIVE { // one that is drained takes no more
		labels := make(map[string]string, len(record.GetLabels()))
		for _, l := range record.GetLabels() {
			labels[l.GetName()] = l.GetValue()
		}
		m.cluster.Put(who, record.GetResources(), labels)
		m.cluster.Beat(who, at.free, at.queued)
	}
	return at
}

// Loads tells what the nodes have said with their last beats.
func (m *Members) Loads() *mobulav1.GetLoadsResponse {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := &mobulav1.GetLoadsResponse{}
	for _, at := range m.members {
		if !at.heard.IsZero() {
			r.Loads = append(r.Loads, &mobulav1.NodeLoad{Ref: at.record.GetRef(), Free: at.free, Queued: at.queued, AgeNs: int64(time.Since(at.heard))})
		}
	}
	return r
}

// watch looks at the members until the context ends.
func (m *Members) watch(ctx context.Context) {
	tick := time.NewTicker(m.lease / looks)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if lost := m.look(time.Now()); len(lost) > 0 {
			m.bury(ctx, lost)
		}
	}
}

// look brings the members up to date and returns those that have been silent for a lease. A server that has begun to lead, or that was stopped
// itself, waits a whole lease: the nodes had nobody to beat to.
func (m *Members) look(now time.Time) (lost []*mobulav1.MarkNodeDead) {
	group := m.shard.Status()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.meet()
	if !group.Leader {
		m.leading = time.Time{}
		return nil
	}
	if m.leading.IsZero() || group.Term != m.term || now.Sub(m.looked) > m.lease/2 {
		m.leading, m.term = now, group.Term
	}
	m.looked = now
	for _, at := range m.members {
		if at.heard.IsZero() && at.seen.IsZero() { // it has registered, and may be about to beat
			at.seen = now
		}
		since := latest(at.heard, at.seen, m.leading)
		if silent := now.Sub(since); silent > m.lease {
			lost = append(lost, &mobulav1.MarkNodeDead{Ref: at.record.GetRef(), Cause: &mobulav1.Cause{
				Kind: mobulav1.CauseKind_CAUSE_KIND_CRASHED, Message: fmt.Sprintf("nothing was heard of it for %v", silent.Round(100*time.Millisecond)), Node: at.record.GetRef(),
			}})
		}
	}
	slices.SortFunc(lost, func(a, b *mobulav1.MarkNodeDead) int {
		return bytes.Compare(a.GetRef().GetNodeId(), b.GetRef().GetNodeId())
	})
	return lost
}

// meet takes note of the nodes that have registered, before they beat, and forgets those that are dead. It needs mu.
func (m *Members) meet() {
	nodes, err := m.shard.Stale().Records(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NODES})
	if err != nil {
		panic("invariant: the table of nodes has a prefix: " + err.Error())
	}
	for r := range nodes {
		record := r.GetNode()
		who := id.Node(record.GetRef().GetNodeId())
		if record.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_DEAD {
			m.enter(who, record)
		} else if m.members[who] != nil {
			delete(m.members, who)
			m.cluster.Drop(who)
		}
	}
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// bury records deaths. What fails is found again by the next look.
func (m *Members) bury(ctx context.Context, lost []*mobulav1.MarkNodeDead) {
	ctx, cancel := context.WithTimeout(ctx, deathTimeout)
	defer cancel()
	b := &mobulav1.Batch{ClientId: m.clientID[:], Acked: m.sequence}
	for _, dead := range lost[:min(len(lost), state.MaxBatch)] {
		m.sequence++
		b.Commands = append(b.Commands, &mobulav1.Command{Sequence: m.sequence, Kind: &mobulav1.Command_MarkNodeDead{MarkNodeDead: dead}})
		m.log.Warn("a node is lost", "node", id.Node(dead.GetRef().GetNodeId()), "epoch", dead.GetRef().GetEpoch(), "cause", dead.GetCause().GetMessage())
	}
	if _, err := m.shard.Apply(ctx, b); err != nil {
		m.log.Warn("the loss of nodes could not be recorded; trying again", "error", err)
	}
}
