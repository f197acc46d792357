package cluster

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/cluster/peers"
	"github.com/mobula-dev/mobula/nodemanager/cluster/recovery"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/execution"
	"github.com/mobula-dev/mobula/nodemanager/kernel"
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
	cyclesPause = (execution.ReclaimSearches - 1) * execution.ReclaimInterval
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
	*kernel.Shared
	jobs           *kernel.JobTable
	queries        *kernel.QueryServer
	actors         *execution.ActorTable
	peers          *peers.Links
	remote         *remoteobjects.Table
	lenders        *remoteobjects.Lenders
	ownerTransfers *recovery.OwnerTransfers

	serve func(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) // nil until FindActorCycles is called
}

func (cf *cycleFinder) enable() {
	cf.Loop.Locked(func() {
		cf.serve = func(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) {
			cf.queries.AnswerLater(s, q, r, func(ctx context.Context) (err error) {
				r.State, err = cf.answerPeer(ctx, s.Link, q.GetState().GetRequest())
				return err
			})
		}
		cf.Loop.GoBackground(cf.watchJobs)
	})
}

// onQuery reports whether a query belongs to the search. If so, it answers the query later.
func (cf *cycleFinder) onQuery(s *kernel.Session, q *mobulav1.Query, r *mobulav1.Reply) bool {
	if cf.serve == nil || s.Link == nil || q.GetState().GetMethod() != cyclesMethod {
		return false
	}
	cf.serve(s, q, r)
	return true
}

// pause waits, and reports whether the node is still open.
func (cf *cycleFinder) pause(d time.Duration) bool {
	select {
	case <-cf.Ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}

func (cf *cycleFinder) watchJobs() {
	for cf.pause(cyclesInterval) {
		cf.Loop.Locked(func() {
			actors := make(map[*kernel.Job][]*kernel.Actor)
			for _, a := range cf.liveActors() {
				actors[a.Job] = append(actors[a.Job], a)
			}
			for j := range cf.jobs.Values() {
				if cyclesOf(j).busy || len(j.Links) == 0 {
					continue
				}
				if cyclesOf(j).wanted ||
					len(actors[j]) > 0 &&
						ownership.HasCandidates(cf.Dir, cf.viewOf(j, actors[j]), execution.ReclaimHoldsMax) {
					toDriver := j.DriverLink
					*cyclesOf(j) = jobCycles{busy: cf.Loop.GoBackground(func() { cf.searchJob(j, toDriver) })}
				}
			}
		})
	}
}

// searchJob searches once, or asks for a search if the driver is on another node. After a failure, the candidates cause
// another search.
func (cf *cycleFinder) searchJob(j *kernel.Job, toDriver *kernel.Link) {
	defer cf.Loop.Locked(func() { cyclesOf(j).busy = false })
	if toDriver != nil {
		_, _ = cf.askPeer(cf.Ctx, toDriver, cycleRequest{Search: true}) // The next search repeats it.
		return
	}
	first, err := cf.spread(cf.Ctx, j, cycleRequest{})
	if !cf.pause(cyclesPause) || err != nil || len(ownership.Unreachable(first, first)) == 0 {
		return
	}
	second, err := cf.spread(cf.Ctx, j, cycleRequest{})
	if found := ownership.Unreachable(first, second); err == nil && len(found) > 0 {
		_, _ = cf.spread(cf.Ctx, j, cycleRequest{Stop: found}) // The next search repeats it.
	}
}

// answerPeer handles an encoded request. A node gets each round over all of its links, and takes part only over its
// driver link.
func (cf *cycleFinder) answerPeer(ctx context.Context, l *kernel.Link, encoded []byte) ([]byte, error) {
	var request cycleRequest
	if err := json.Unmarshal(encoded, &request); err != nil {
		return nil, err
	}
	cf.Loop.Lock()
	j, fromDriver := l.Job, l == l.Job.DriverLink
	cyclesOf(j).wanted = cyclesOf(j).wanted || request.Search
	cf.Loop.Unlock()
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
func (cf *cycleFinder) spread(ctx context.Context, j *kernel.Job, request cycleRequest) (ownership.Round, error) {
	var own ownership.Summary
	var links []*kernel.Link
	ok := false
	cf.Loop.Locked(func() {
		if own, ok = cf.summarize(j); ok && request.Stop != nil {
			cf.stopActors(ownership.Confirmed(request.Stop, own))
			own.Suspects = nil
		}
		links = slices.DeleteFunc(slices.Clone(j.Links), func(l *kernel.Link) bool {
			return l == j.DriverLink || l.Session == nil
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

func (cf *cycleFinder) askPeer(
	ctx context.Context,
	l *kernel.Link,
	request cycleRequest,
) (round ownership.Round, err error) {
	ctx, cancel := context.WithTimeout(ctx, kernel.QueryTimeout)
	defer cancel()
	call := &mobulav1.StateCall{Method: cyclesMethod}
	if call.Request, err = json.Marshal(request); err != nil {
		return nil, err
	}
	reply, err := cf.peers.Ask(ctx, l, &mobulav1.Query{Kind: &mobulav1.Query_State{State: call}})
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
func (cf *cycleFinder) summarize(j *kernel.Job) (summary ownership.Summary, ok bool) {
	if j.Ended() || cf.ownerTransfers.UnderWay() {
		return summary, false
	}
	view := cf.viewOf(j, cf.liveActors())
	for _, l := range view.Links {
		summary.Links ^= l
	}
	summary.Node = cf.ID.String()
	summary.Suspects, ok = ownership.Suspects(cf.Dir, view, execution.ReclaimHoldsMax)
	return summary, ok
}

// liveActors returns the actors that this node owns or runs.
func (cf *cycleFinder) liveActors() (live []*kernel.Actor) {
	for aid, a := range cf.actors.All() {
		if aid == a.ID && !a.Remote() && a.State() != lifecycle.Dead && a.Handle.Live() {
			live = append(live, a)
		}
	}
	return live
}

func (cf *cycleFinder) viewOf(j *kernel.Job, actors []*kernel.Actor) *ownership.View {
	view := &ownership.View{
		Work:     make(map[ownership.Session]uint64),
		Links:    make(map[ownership.Session]ownership.Link),
		Upstream: cf.heldAt,
	}
	for _, l := range j.Links {
		if l.Session != nil && len(l.ID) == peers.LinkIDSize {
			view.Peers, view.Links[l.Session.ID] = append(view.Peers, l.Session.ID),
				ownership.Link(binary.BigEndian.Uint64(l.ID))
		}
	}
	for _, a := range actors {
		d := ownership.Actor{Handle: a.Handle, Needed: true}
		if a.Job == j && a.State() == lifecycle.Alive {
			d = execution.DescribeRecord(a)
			if w := a.OwnWorker(); w != nil {
				d.Session, d.Needed = w.Session.ID, d.Needed || w.Tasks()+len(w.Abandoned) > 0
				view.Work[d.Session] = w.Session.Flow.ReceivedCount
			}
		}
		view.Actors = append(view.Actors, d)
	}
	return view
}

// heldAt returns the session of the link over which this node holds an object. It returns 0 if the object cannot lead
// to an actor.
func (cf *cycleFinder) heldAt(o *ownership.Object) ownership.Session {
	if v := o.Value(); v != nil && len(v.Refs) == 0 && !kernel.MayBeHandle(o) {
		return 0
	}
	if x := cf.remote.Get(o.ID); x != nil && x.Object == o && x.Held && x.Link.Session != nil {
		return x.Link.Session.ID
	}
	if l := cf.lenders.LinkOf(o); l != nil && l.Session != nil && kernel.IsBorrowed(o) {
		return l.Session.ID
	}
	return 0
}

func (cf *cycleFinder) stopActors(sessions []ownership.Session) {
	for _, a := range cf.liveActors() {
		if w := a.OwnWorker(); w != nil && slices.Contains(sessions, w.Session.ID) {
			execution.StopUnreachable(cf.jobs, cf.actors, a)
		}
	}
}

func cyclesOf(j *kernel.Job) *jobCycles { return kernel.StateOf[jobCycles](&j.Cycles) }
