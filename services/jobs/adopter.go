package jobs

import (
	"cmp"
	"context"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/services/jobs/submission"
)

// silenceMax is how long an owner may miss its heartbeats before it loses the submissions that run on other nodes.
const silenceMax = 8 * time.Second

// adopter takes over the submissions of owners that are dead, silent or draining. It belongs to one goroutine.
//
// A takeover is safe at any time, even if the old owner still runs. The record ignores the old owner's events from then
// on, and an owner starts only the supervisor that the record names.
type adopter struct {
	service *service
	heard   map[submission.Owner]time.Time // the last heartbeat of each owner of interest, or when it was first missed
}

// adoptAll considers the unfinished records, the oldest first.
func (a *adopter) adoptAll(ctx context.Context, unfinished []submission.Stored) error {
	s := a.service
	others := slices.DeleteFunc(slices.Clone(unfinished), func(r submission.Stored) bool {
		return s.runOf(r.Record) != nil
	})
	if len(others) == 0 {
		a.heard = nil
		return nil
	}
	nodes, err := listNodes(ctx, s.host.Control)
	if self := nodes[s.self.Node]; err != nil || ownerOf(self.GetRef()) != s.self ||
		self.GetStatus() != mobulav1.NodeStatus_NODE_STATUS_ALIVE {
		return err
	}
	a.readHeartbeats(ctx, others)
	for _, stored := range others {
		failed, err := s.failIfLost(ctx, stored, nodes)
		if err != nil {
			return err
		}
		if failed || !a.needsOwner(ctx, stored.Record, nodes) {
			continue
		}
		if won, err := a.adopt(ctx, stored.Record); !won {
			return err // If another node is ahead, it takes the others too, and so keeps their order.
		}
	}
	return nil
}

// readHeartbeats updates heard. A new leader reports nothing about a node that it has never heard.
func (a *adopter) readHeartbeats(ctx context.Context, records []submission.Stored) {
	now, before := time.Now(), a.heard
	a.heard = make(map[submission.Owner]time.Time)
	loads, err := a.service.host.Control.GetLoads(ctx, new(mobulav1.GetLoadsRequest))
	if err != nil {
		before = nil // No owner is known to be silent.
	}
	for _, r := range records {
		a.heard[r.Owner] = cmp.Or(before[r.Owner], now)
	}
	for _, load := range loads.GetLoads() {
		a.heard[ownerOf(load.GetRef())] = time.Now().Add(-time.Duration(load.GetAgeNs()))
	}
}

func (a *adopter) needsOwner(ctx context.Context, r submission.Record, nodes map[string]*mobulav1.NodeRecord) bool {
	switch s := a.service; {
	case !r.Movable():
		return false
	case r.Owner == s.self || s.isLost(r.Owner, nodes):
		// In the first case, the answer to this node's own takeover was lost.
		return true
	case r.Supervisor == nil:
		return nodes[r.Owner.Node].GetStatus() == mobulav1.NodeStatus_NODE_STATUS_DRAINING &&
			s.storedPackages.hasAll(ctx, r)
	default:
		return r.Supervisor.Host != r.Owner && time.Since(a.heard[r.Owner]) > silenceMax
	}
}

// adopt makes this node the owner of a submission, unless its term has changed. The submission may exceed
// unfinishedMax.
func (a *adopter) adopt(ctx context.Context, old submission.Record) (won bool, err error) {
	s := a.service
	arrival := s.arrivals.Add(1)
	record, err := s.store.update(ctx, old,
		old.InTerm(submission.TakenOver{Owner: s.self, Arrival: arrival, Placed: old.Supervisor != nil}))
	if err != nil || record.Owner != s.self || record.Arrival != arrival {
		return false, err
	}
	s.log.Info("took over a submission", "submission", record.ID(), "from", old.Owner.Node)
	r := newRun(s, record)
	if record.StopRequested {
		r.requestStop()
	}
	s.mu.Lock()
	s.runs[record.UID] = r
	s.mu.Unlock()
	s.start(r, arrival)
	return true, nil
}
