package service

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

const (
	// cyclesMethod is the method of the StateCall between the cycleFinders of two nodes. Its request is a cycleRequest
	// and its response an ownership.Round, both as JSON. A change of their meaning needs a new name, which older nodes
	// refuse.
	cyclesMethod = "ActorCycles1"
	// cyclesInterval is the time between two looks for candidates.
	cyclesInterval = 5 * time.Second
	// cyclesPause is the time between two rounds. As within a node, it lets a background thread show that it works.
	cyclesPause = (reclaimSearches - 1) * reclaimInterval
)

// cycleRequest asks for the summaries of a node and of the nodes whose driver links lead to it, unless a field is set.
type cycleRequest struct {
	// Search asks the driver's node for a search.
	Search bool `json:"search,omitempty"`
	// Stop has the actors that those nodes must stop.
	Stop ownership.Round `json:"stop,omitempty"`
}

// jobCycles is the state of a job's search for cycles.
type jobCycles struct {
	wanted bool // a peer has asked for a search
	busy   bool // this node searches, or asks for a search
}

// cycleFinder stops actors that hold only each other through several nodes (ADR 39). A node with candidates asks the
// driver's node for a search. That node collects two rounds of summaries along the driver links, and
// ownership.Unreachable decides.
//
// Invariant: if any node of the job gives no summary in either round, no actor is stopped.
//
// watchJobs, searchJob, answerPeer, spread and askPeer run without the lock.
type cycleFinder struct {
	*shared
	loop           *eventLoop
	jobs           *jobTable
	queries        *queryServer
	actors         *actorTable
	peers          *peerLinks
	remote         *remoteObjects
	lenders        *lenderTable
	ownerTransfers *ownerTransfers

	serve func(s *session, q *mobulav1.Query, r *mobulav1.Reply) // nil until FindActorCycles is called
}

// FindActorCycles makes a node take part in the search for cycles of actors across nodes, until the node closes. It is
// not a method, so that a program without a cluster does not link the search.
func FindActorCycles(m Membership) { m.cycles.enable() }

func (cf *cycleFinder) enable() {
	cf.loop.locked(func() {
		cf.serve = func(s *session, q *mobulav1.Query, r *mobulav1.Reply) {
			cf.queries.answerLater(s, q, r, func(ctx context.Context) (err error) {
				r.State, err = cf.answerPeer(ctx, s.link, q.GetState().GetRequest())
				return err
			})
		}
		cf.loop.goBackground(cf.watchJobs)
	})
}

// onQuery reports whether a query belongs to the search. If so, it answers the query later.
func (cf *cycleFinder) onQuery(s *session, q *mobulav1.Query, r *mobulav1.Reply) bool {
	if cf.serve == nil || s.link == nil || q.GetState().GetMethod() != cyclesMethod {
		return false
	}
	cf.serve(s, q, r)
	return true
}

// pause waits, and reports whether the node is still open.
func (cf *cycleFinder) pause(d time.Duration) bool {
	select {
	case <-cf.ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

func (cf *cycleFinder) watchJobs() {
	for cf.pause(cyclesInterval) {
		cf.loop.locked(func() {
			actors := make(map[*job][]*actor)
			for _, a := range cf.liveActors() {
				actors[a.job] = append(actors[a.job], a)
			}
			for j := range cf.jobs.values() {
				if j.spillback.cycles.busy || len(j.links) == 0 {
					continue
				}
				if j.spillback.cycles.wanted ||
					len(actors[j]) > 0 && ownership.HasCandidates(cf.dir, cf.viewOf(j, actors[j]), reclaimHoldsMax) {
					toDriver := j.driverLink
					j.spillback.cycles = jobCycles{busy: cf.loop.goBackground(func() { cf.searchJob(j, toDriver) })}
				}
			}
		})
	}
}

// searchJob searches once, or asks for a search if the driver is on another node. After a failure, the candidates cause
// another search.
func (cf *cycleFinder) searchJob(j *job, toDriver *link) {
	defer cf.loop.locked(func() { j.spillback.cycles.busy = false })
	if toDriver != nil {
		_, _ = cf.askPeer(cf.ctx, toDriver, cycleRequest{Search: true}) // The next search repeats it.
		return
	}
	first, err := cf.spread(cf.ctx, j, cycleRequest{})
	if !cf.pause(cyclesPause) || err != nil || len(ownership.Unreachable(first, first)) == 0 {
		return
	}
	second, err := cf.spread(cf.ctx, j, cycleRequest{})
	if found := ownership.Unreachable(first, second); err == nil && len(found) > 0 {
		_, _ = cf.spread(cf.ctx, j, cycleRequest{Stop: found}) // The next search repeats it.
	}
}

// answerPeer handles an encoded request. A node gets each round over all of its links, and takes part only over its
// driver link.
func (cf *cycleFinder) answerPeer(ctx context.Context, l *link, encoded []byte) ([]byte, error) {
	var request cycleRequest
	if err := json.Unmarshal(encoded, &request); err != nil {
		return nil, err
	}
	cf.loop.lock()
	j, fromDriver := l.job, l == l.job.driverLink
	j.spillback.cycles.wanted = j.spillback.cycles.wanted || request.Search
	cf.loop.unlock()
	if request.Search || !fromDriver {
		return json.Marshal(ownership.Round{})
	}
	round, err := cf.spread(ctx, j, request)
	if err != nil {
		return nil, err
	}
	return json.Marshal(round)
}

// spread performs a request on this node, and passes it on over all links but the driver link.
func (cf *cycleFinder) spread(ctx context.Context, j *job, request cycleRequest) (ownership.Round, error) {
	var own ownership.Summary
	var links []*link
	ok := false
	cf.loop.locked(func() {
		if own, ok = cf.summarize(j); ok && request.Stop != nil {
			cf.stopActors(ownership.Confirmed(request.Stop, own))
			own.Suspects = nil
		}
		links = slices.DeleteFunc(slices.Clone(j.links), func(l *link) bool {
			return l == j.driverLink || l.session == nil
		})
	})
	if !ok {
		return nil, errors.New("the node cannot summarize its holds")
	}
	rounds, errs := make([]ownership.Round, len(links)), make([]error, len(links))
	var asking sync.WaitGroup
	for i, l := range links {
		asking.Go(func() { rounds[i], errs[i] = cf.askPeer(ctx, l, request) })
	}
	asking.Wait()
	return append(slices.Concat(rounds...), own), errors.Join(errs...)
}

func (cf *cycleFinder) askPeer(ctx context.Context, l *link, request cycleRequest) (round ownership.Round, err error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	call := &mobulav1.StateCall{Method: cyclesMethod}
	if call.Request, err = json.Marshal(request); err != nil {
		return nil, err
	}
	reply, err := cf.peers.ask(ctx, l, &mobulav1.Query{Kind: &mobulav1.Query_State{State: call}})
	if err != nil {
		return nil, err
	}
	if e := reply.GetError(); e != nil {
		return nil, errors.New(e.GetMessage())
	}
	err = json.Unmarshal(reply.GetState(), &round)
	return round, err
}

// summarize fails while some objects await an owner, because this node has no holds on them at any peer.
func (cf *cycleFinder) summarize(j *job) (summary ownership.Summary, ok bool) {
	if j.Ended() || cf.ownerTransfers.underWay() {
		return summary, false
	}
	view := cf.viewOf(j, cf.liveActors())
	for _, l := range view.Links {
		summary.Links ^= l
	}
	summary.Node = cf.id.String()
	summary.Suspects, ok = ownership.Suspects(cf.dir, view, reclaimHoldsMax)
	return summary, ok
}

// liveActors returns the actors that this node owns or runs.
func (cf *cycleFinder) liveActors() (live []*actor) {
	for aid, a := range cf.actors.all() {
		if aid == a.id && !a.Remote() && a.State() != lifecycle.Dead && a.handle.Live() {
			live = append(live, a)
		}
	}
	return live
}

func (cf *cycleFinder) viewOf(j *job, actors []*actor) *ownership.View {
	view := &ownership.View{
		Work:     make(map[ownership.Session]uint64),
		Links:    make(map[ownership.Session]ownership.Link),
		Upstream: cf.heldAt,
	}
	for _, l := range j.links {
		if l.session != nil && len(l.id) == linkIDSize {
			view.Peers, view.Links[l.session.id] = append(view.Peers, l.session.id),
				ownership.Link(binary.BigEndian.Uint64(l.id))
		}
	}
	for _, a := range actors {
		d := ownership.Actor{Handle: a.handle, Needed: true}
		if a.job == j && a.State() == lifecycle.Alive {
			d = describeRecord(a)
			if w := a.ownWorker(); w != nil {
				d.Session, d.Needed = w.session.id, d.Needed || w.Tasks()+len(w.abandoned) > 0
				view.Work[d.Session] = w.session.flow.receivedCount
			}
		}
		view.Actors = append(view.Actors, d)
	}
	return view
}

// heldAt returns the session of the link over which this node holds an object. It returns 0 if the object cannot lead
// to an actor.
func (cf *cycleFinder) heldAt(o *ownership.Object) ownership.Session {
	if v := o.Value(); v != nil && len(v.Refs) == 0 && !mayBeHandle(o) {
		return 0
	}
	if x := cf.remote.get(o.ID); x != nil && x.object == o && x.held && x.link.session != nil {
		return x.link.session.id
	}
	if l := cf.lenders.linkOf(o); l != nil && l.session != nil && isBorrowed(o) {
		return l.session.id
	}
	return 0
}

func (cf *cycleFinder) stopActors(sessions []ownership.Session) {
	for _, a := range cf.liveActors() {
		if w := a.ownWorker(); w != nil && slices.Contains(sessions, w.session.id) {
			stopUnreachable(cf.jobs, cf.actors, a)
		}
	}
}
