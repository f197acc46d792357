package service

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// adoptionsMax limits the unanswered adoptions of a session. Further ones fail. One value contains at most 40,000 refs.
const adoptionsMax = 1 << 16

// adopter gives a driver holds on objects of its earlier sessions: on the handles of detached actors, and on any object
// of the session that it is moving away from. The driver uses an object without waiting for the reply.
//
// Invariants:
//   - Calls of an actor that is being adopted wait at a placeholder. They reach the actor in their order, after the
//     earlier session's calls.
//   - Any other frame that names the object pauses the session until the search has finished.
type adopter struct {
	*shared
	loop           *eventLoop
	actors         *actorTable
	tasks          *taskTable
	objects        *objectTable
	peers          *peerLinks
	remote         *remoteObjects
	resolver       *actorResolver
	ownerTransfers *ownerTransfers
	renewer        *holdRenewer
}

// reconnection is the state of a session whose driver may have earlier and later sessions.
type reconnection struct {
	previous  []byte // Hello.previous; nil once that job is known to have no driver
	adoptions map[id.Object]*adoption
	paused    <-chan struct{} // the next frame waits until it is closed; only the session's reader uses it
	move      driverMove
}

// adoption is the search for one object.
type adoption struct {
	queries     []uint64      // the queries that wait for it
	searching   chan struct{} // is closed and set to nil when frames may name the object
	holder      *session      // holds the object until the driver does
	placeholder *actor        // is not in the table of actors
	calls       []*task       // the calls that have waited at placeholder, in order
	cancel      context.CancelFunc
}

func (x *adoption) endSearch() {
	if x.searching != nil {
		close(x.searching)
		x.searching = nil
	}
}

// newReconnection returns the state for a driver's Hello, or nil if the driver never reconnects.
func newReconnection(h *mobulav1.Hello) *reconnection {
	if !h.GetReconnects() {
		return nil
	}
	return &reconnection{
		previous: h.GetPrevious(), adoptions: make(map[id.Object]*adoption), move: driverMove{possible: h.GetMayMove()},
	}
}

// pauseFor reports whether a frame names an object that is being searched for, so that the frame must wait. A value
// that contains the id by chance is only delayed.
func (r *reconnection) pauseFor(f *inbound) bool {
	if r == nil || len(r.adoptions) == 0 || f.kind == mobulav1.FrameKind_FRAME_KIND_QUERY {
		return false
	}
	for oid, x := range r.adoptions {
		if prefix := oid[:id.TaskSize]; x.searching != nil &&
			bytes.Count(f.payload, prefix) > bytes.Count(f.submit.GetActorId(), prefix) {
			r.paused = x.searching
			return true
		}
	}
	return false
}

// queueCall notes a call, and returns the placeholder at which it must wait. It returns nil unless the actor is being
// adopted.
func (r *reconnection) queueCall(aid id.Actor, t *task) *actor {
	if r == nil || len(r.adoptions) == 0 {
		return nil
	}
	x := r.adoptions[aid.Object(0)]
	if x == nil {
		return nil
	}
	x.calls, x.placeholder.tmpl.name = append(x.calls, t), t.tmpl.frame.GetClass()
	return x.placeholder
}

// awaitResume waits until the frame for which pauseFor has returned true may be tried again. The search has a time
// limit, and stops with the node. The caller must not hold the lock.
func (r *reconnection) awaitResume() {
	if r != nil && r.paused != nil {
		<-r.paused
		r.paused = nil
	}
}

// onAdopt starts an adoption.
func (ad *adopter) onAdopt(s *session, q *mobulav1.Query) error {
	oid, err := id.ObjectFromBytes(q.GetAdopt())
	if err != nil || s.reconnection == nil {
		return &wire.ProtocolError{Reason: "an adoption needs an object id and Hello.reconnects"}
	}
	all := s.reconnection.adoptions
	x := all[oid]
	switch {
	case len(all) >= adoptionsMax || x != nil && len(x.queries) >= adoptionsMax:
		ad.loop.send(s, mobulav1.FrameKind_FRAME_KIND_REPLY, &mobulav1.Reply{Id: q.GetId(), Error: &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_QUEUE_FULL,
			Message:   fmt.Sprintf("%d objects are being adopted", adoptionsMax),
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		}})
		return nil
	case x != nil:
		x.queries = append(x.queries, q.GetId())
		return nil
	}
	x = &adoption{
		queries:     []uint64{q.GetId()},
		searching:   make(chan struct{}),
		holder:      ad.loop.internalSession(s.job),
		placeholder: ad.newPlaceholder(s, oid),
	}
	ctx, cancel := context.WithCancel(ad.ctx)
	all[oid], x.cancel = x, cancel
	if !ad.loop.goBackground(func() { ad.run(ctx, s, oid, x) }) {
		return context.Canceled
	}
	return nil
}

// newPlaceholder returns a suspended actor. Its handle exists only for the holds of the calls.
func (ad *adopter) newPlaceholder(s *session, oid id.Object) *actor {
	return newRemoteActor(oid.Task(), s.job, newPlaceholderHandle(ad.dir, s.job, s), "")
}

// newPlaceholderHandle returns a pending object with a random id, for calls to hold instead of a handle. The caller
// must drop it.
func newPlaceholderHandle(dir *ownership.Directory, j *job, from *session) *ownership.Object {
	var unused id.Task
	_, _ = rand.Read(unused[:]) // Read never returns an error.
	p := &put{job: j, from: from}
	p.object.Producer = p
	if err := dir.Create(&p.object, unused.Object(0)); err != nil {
		panic("invariant: " + err.Error())
	}
	return &p.object
}

// run carries an adoption out. It runs without the lock.
func (ad *adopter) run(ctx context.Context, s *session, oid id.Object, x *adoption) {
	isActor, failure := ad.search(ctx, s, oid, x.holder)
	if isActor && failure == nil {
		ad.loop.locked(x.endSearch)
		ad.awaitEarlierCalls(ctx, s, oid)
	}
	ad.loop.locked(func() {
		if s.reconnection.adoptions[oid] == x {
			ad.finish(s, oid, x, failure)
		}
		ad.dir.SessionGone(x.holder.id)
	})
}

// finish passes the waiting calls on or fails them, and answers the queries.
func (ad *adopter) finish(s *session, oid id.Object, x *adoption, failure *mobulav1.ErrorValue) {
	delete(s.reconnection.adoptions, oid)
	x.cancel()
	x.endSearch()
	o := ad.objects.lookup(s, oid)
	if o == nil && failure == nil {
		failure = unknownObject(oid)
	}
	for _, query := range x.queries {
		if failure == nil {
			ad.dir.Hold(o, s.id)
		}
		ad.loop.send(s, mobulav1.FrameKind_FRAME_KIND_REPLY, &mobulav1.Reply{Id: query, Error: failure})
	}
	for _, t := range x.calls {
		switch {
		case t.Done():
		case failure != nil:
			ad.tasks.fail(t, failure)
		default:
			ad.actors.call(s, t, &mobulav1.Submit{ActorId: oid[:id.TaskSize]})
			if t.actor() != x.placeholder { // A call that was refused has dropped its hold already.
				ad.dir.Drop(x.placeholder.handle)
			}
		}
	}
	ad.dir.Drop(x.placeholder.handle)
}

// sessionGone stops the adoptions of a closed session.
func (ad *adopter) sessionGone(s *session) {
	if s.reconnection == nil {
		return
	}
	for oid, x := range s.reconnection.adoptions {
		ad.finish(s, oid, x, &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_CANCELLED, Message: "the driver has exited",
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		})
	}
}
