package forward

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
)

// restartTimeout is how long calls wait for another node to restart an actor that is recorded as lost.
const restartTimeout = 20 * time.Second

// actorSearch is the search for one actor on behalf of one job.
type actorSearch struct {
	*kernel.Shared
	peers   *peers.Links
	locator *ActorLocator

	job   *kernel.Job
	actor id.Actor

	pause     *backoff.Backoff
	rounds    int
	began     time.Time            // when the search has begun, or has last reported the actor as unreachable
	deadSince time.Time            // when the record was first seen dead or missing
	stopped   *mobulav1.ErrorValue // how the actor has stopped on a node that could not tell whether that is final
}

// clue is one answer during a round of a search: from a node, or else from the control plane.
type clue struct {
	link     *kernel.Link // nil for this node and for the control plane
	location *mobulav1.ActorLocation
	death    *mobulav1.ErrorValue
	err      error

	fromRecord bool
	record     *mobulav1.ActorRecord
}

// searchRound is the state of one round of a search.
type searchRound struct {
	clues   chan clue
	asked   map[id.Node]bool
	open    int  // the questions without an answer
	pending bool // a node will know more soon
	err     error
	record  *clue // nil until the control plane has answered
}

func (al *ActorLocator) newSearch(j *kernel.Job, aid id.Actor) *actorSearch {
	return &actorSearch{
		Shared: al.Shared, peers: al.peers, locator: al,
		job: j, actor: aid, pause: backoff.New(execution.NameRetry, 2*execution.LookupPause), began: time.Now(),
	}
}

// next runs the next round.
func (s *actorSearch) next() located {
	if s.rounds > 0 && !s.pause.Wait(s.Ctx) {
		return located{}
	}
	ctx, cancel := context.WithTimeout(s.Ctx, min(roundTimeout<<min(s.rounds, 8), roundTimeoutMax))
	defer cancel()
	s.rounds++
	r := &searchRound{clues: make(chan clue), asked: map[id.Node]bool{s.ID: true}}
	var c clue
	s.Loop.Locked(func() { c.location, c.death = s.locator.answer(s.actor) })
	delay, reading := time.NewTimer(recordDelay), false
	defer delay.Stop()
	for {
		if found, ok := s.follow(ctx, r, c); ok {
			return found
		}
		if r.open == 0 && reading {
			return s.conclude(r)
		}
		if r.open == 0 {
			delay.Reset(0)
		}
		for received := false; !received; {
			select {
			case c = <-r.clues:
				r.open--
				received = true
			case <-delay.C:
				reading = true
				aid := s.actor
				s.start(ctx, r, func() clue { return s.readRecord(ctx, aid) })
			case <-ctx.Done():
				r.err = cmp.Or(r.err, errors.New("a node or the control plane does not answer"))
				return s.conclude(r)
			}
		}
	}
}

// start asks one question of a round in the background.
func (s *actorSearch) start(ctx context.Context, r *searchRound, ask func() clue) {
	r.open++
	s.Loop.Locked(func() {
		s.Loop.GoBackground(func() {
			select {
			case r.clues <- ask():
			case <-ctx.Done():
			}
		})
	})
}

// follow handles a clue. It returns true if the round is over.
func (s *actorSearch) follow(ctx context.Context, r *searchRound, c clue) (located, bool) {
	switch {
	case c.err != nil:
		r.err = c.err
		return located{}, false
	case c.fromRecord:
		r.record = &c
		if c.record.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
			s.askNode(ctx, r, c.record.GetNode().GetNodeId(), nil)
			s.askNode(ctx, r, c.record.GetHome().GetNodeId(), nil)
		} else if c.record.GetCause().GetKind() != mobulav1.CauseKind_CAUSE_KIND_NODE_LOST {
			return located{death: s.recordedDeath(c.record)}, true
		} else if offered := c.record.GetOfferedTo(); offered != nil {
			s.askNode(ctx, r, offered.GetNodeId(), nil) // That node then restarts this actor first.
		} else if errorreason.WillRestart(c.record) {
			s.Loop.Locked(func() { s.locator.tryAgain(s.actor) })
		}
		return located{}, false
	}
	// The id was an alias.
	if aid, err := id.FromBytes[id.Actor](c.location.GetActorId()); err == nil && aid != s.actor {
		s.actor, r.pending = aid, true
	}
	switch c.location.GetState() {
	case mobulav1.ActorLocation_STATE_RUNNING, mobulav1.ActorLocation_STATE_STARTING:
		found := located{actor: s.actor, location: c.location, link: c.link, here: c.link == nil}
		s.Loop.Locked(func() {
			if c.link != nil && c.link.Session != nil {
				s.locator.remember(found)
			}
		})
		return found, true
	case mobulav1.ActorLocation_STATE_DEAD:
		return located{death: c.death}, true
	case mobulav1.ActorLocation_STATE_STOPPED:
		s.stopped = c.death
	case mobulav1.ActorLocation_STATE_PENDING:
		r.pending = true
	case mobulav1.ActorLocation_STATE_UNSPECIFIED:
	}
	for _, next := range c.location.GetNext() {
		s.askNode(ctx, r, next.GetNodeId(), &next.Address)
	}
	return located{}, false
}

// askNode asks a node, unless the round has asked it. Without an address, it reads the node's record first.
func (s *actorSearch) askNode(ctx context.Context, r *searchRound, nodeID []byte, address *string) {
	node, err := id.FromBytes[id.Node](nodeID)
	if err != nil || r.asked[node] {
		return
	}
	r.asked[node] = true
	aid := s.actor
	s.start(ctx, r, func() clue {
		l, err := s.peers.LinkForCalls(ctx, s.job, node, address)
		var reply *mobulav1.Reply
		if err == nil {
			reply, err = s.peers.Ask(ctx, l, &mobulav1.Query{Kind: &mobulav1.Query_LocateActor{LocateActor: aid[:]}})
		}
		if err != nil {
			return clue{err: fmt.Errorf("node %v does not answer: %w", node, err)}
		}
		return clue{link: l, location: reply.GetLocation(), death: reply.GetError()}
	})
}

// readRecord reads the record of an actor.
func (s *actorSearch) readRecord(ctx context.Context, aid id.Actor) clue {
	record, err := kernel.ReadActor(ctx, s.Shared, aid)
	return clue{fromRecord: true, record: record, err: err}
}

// conclude judges a round in which no node has taken the calls. A record that is dead because a node was lost is not
// final at once: another node may take the actor over.
func (s *actorSearch) conclude(r *searchRound) located {
	overdue := time.Since(s.began) > execution.LookupTimeout(s.Shared)
	gone := r.record != nil &&
		(r.record.record == nil || r.record.record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD)
	if !gone {
		s.deadSince = time.Time{}
	} else if s.deadSince.IsZero() {
		s.deadSince = time.Now()
	}
	switch settled := !r.pending && r.err == nil; {
	case !gone:
	case r.record.record == nil:
		if settled && time.Since(s.deadSince) >= recordGrace {
			return located{death: cmp.Or(s.stopped, execution.UnknownActor(s.actor))}
		}
	case errorreason.WillRestart(r.record.record):
		if overdue {
			s.began = time.Now()
			return located{unreachable: errorreason.WaitsForNode(r.record.record)}
		}
	case r.record.record.GetMaxRestarts() == 0, settled && !r.record.record.GetWaiting(),
		time.Since(s.deadSince) > restartTimeout+s.Config.ExtraLease && !r.pending:
		return located{death: s.recordedDeath(r.record.record)}
	}
	if !overdue {
		return located{}
	}
	s.began = time.Now()
	return located{unreachable: cmp.Or(r.err, errors.New("no node has it, although it is not known to be dead"))}
}

// recordedDeath returns the death of an actor whose record is dead. The error from the actor's own node says more, if
// there is one.
func (s *actorSearch) recordedDeath(record *mobulav1.ActorRecord) *mobulav1.ErrorValue {
	who := errorreason.Actor{ID: s.actor, Class: record.GetClass(), Name: record.GetName()}
	return cmp.Or(s.stopped, who.Recorded(record))
}
