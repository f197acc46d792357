package execution

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// adoptionsMax limits the unanswered adoptions of a session. Further ones fail. One value contains at most 40,000 refs.
const adoptionsMax = 1 << 16

// Reconnector serves a driver that has reconnected to this node. It gives the driver holds on objects of its earlier
// sessions: on the handles of detached actors, and on any object of the session that it is leaving. The driver asks for
// each object with Query.adopt, and uses the object without waiting for the reply.
//
// Invariants:
//   - Calls of an actor that is being adopted wait at a placeholder. They reach the actor in their order, after the
//     earlier session's calls.
//   - Any other frame that names the object pauses the session until the search has finished.
type Reconnector struct {
	*kernel.Shared
	actors   *ActorTable
	tasks    *TaskTable
	objects  *objects.Table
	resolver *ActorResolver
}

// reconnection is the state of a session whose driver may have earlier and later sessions.
type reconnection struct {
	adoptions map[id.Object]*adoption
	paused    <-chan struct{} // the next frame waits until it is closed; only the session's reader uses it
	move      driverMove
}

// beginReconnection creates the state of a new driver's session, if the driver reconnects.
func beginReconnection(s *kernel.Session, h *mobulav1.Hello) {
	if s.Reconnects {
		kernel.StateOf[reconnection](&s.Reconnection).move.possible = h.GetMayMove()
	}
}

// reconnectionOf returns the state of a session, or nil unless its client is a driver that reconnects. It needs no
// lock.
func reconnectionOf(s *kernel.Session) *reconnection {
	return kernel.StateIfAny[reconnection](&s.Reconnection)
}

// adoption is the search for the object that a Query.adopt has named.
type adoption struct {
	queries     []uint64        // the queries that wait for it
	searching   chan struct{}   // is closed and set to nil when frames may name the object
	holder      *kernel.Session // holds the object until the driver does
	placeholder *kernel.Actor   // is not in the table of actors
	calls       []*kernel.Task  // the calls that have waited at placeholder, in order
	cancel      context.CancelFunc
}

func (x *adoption) endSearch() {
	if x.searching != nil {
		close(x.searching)
		x.searching = nil
	}
}

// pauseFor reports whether a frame names an object that is being searched for, so that the frame must wait. A value
// that contains the id by chance is only delayed.
func (r *reconnection) pauseFor(f *kernel.Inbound) bool {
	if r == nil || len(r.adoptions) == 0 || f.Kind == mobulav1.FrameKind_FRAME_KIND_QUERY {
		return false
	}
	for oid, x := range r.adoptions {
		if prefix := oid[:id.TaskSize]; x.searching != nil &&
			bytes.Count(f.Payload, prefix) > bytes.Count(f.Submit.GetActorId(), prefix) {
			r.paused = x.searching
			return true
		}
	}
	return false
}

// queueCall notes a call, and returns the placeholder at which it must wait. It returns nil unless the actor is being
// adopted.
func (r *reconnection) queueCall(aid id.Actor, t *kernel.Task) *kernel.Actor {
	if r == nil || len(r.adoptions) == 0 {
		return nil
	}
	x := r.adoptions[aid.Object(0)]
	if x == nil {
		return nil
	}
	x.calls, x.placeholder.Template.Name = append(x.calls, t), t.Template.Frame.GetClass()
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

// MustPause reports whether a frame names an object that is being searched for, so that the frame must wait.
func (*Reconnector) MustPause(s *kernel.Session, f *kernel.Inbound) bool {
	return s.Reconnects && reconnectionOf(s).pauseFor(f)
}

// OnAdopt handles a driver's Query.adopt. It starts the search for the object, unless one is under way.
func (rr *Reconnector) OnAdopt(s *kernel.Session, q *mobulav1.Query) error {
	oid, err := id.ObjectFromBytes(q.GetAdopt())
	if err != nil || !s.Reconnects {
		return &wire.ProtocolError{Reason: "an adoption needs an object id and Hello.reconnects"}
	}
	r := reconnectionOf(s)
	if r.adoptions == nil {
		r.adoptions = make(map[id.Object]*adoption)
	}
	all := r.adoptions
	x := all[oid]
	switch {
	case len(all) >= adoptionsMax || x != nil && len(x.queries) >= adoptionsMax:
		rr.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_REPLY, &mobulav1.Reply{Id: q.GetId(), Error: &mobulav1.ErrorValue{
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
		holder:      rr.Loop.InternalSession(s.Job),
		placeholder: rr.newPlaceholder(s, oid),
	}
	ctx, cancel := context.WithCancel(rr.Ctx)
	all[oid], x.cancel = x, cancel
	if !rr.Loop.GoBackground(func() { rr.run(ctx, s, oid, x) }) {
		return context.Canceled
	}
	return nil
}

// newPlaceholder returns a suspended actor. Its handle exists only for the holds of the calls.
func (rr *Reconnector) newPlaceholder(s *kernel.Session, oid id.Object) *kernel.Actor {
	return kernel.NewRemoteActor(oid.Task(), s.Job, NewPlaceholderHandle(rr.Dir, s.Job, s), "")
}

// NewPlaceholderHandle returns a pending object with a random id, for calls to hold instead of a handle. The caller
// must drop it.
func NewPlaceholderHandle(dir *ownership.Directory, j *kernel.Job, from *kernel.Session) *ownership.Object {
	var unused id.Task
	_, _ = rand.Read(unused[:]) // Read never returns an error.
	p := &kernel.Put{Job: j, From: from}
	p.Object.Producer = p
	if err := dir.Create(&p.Object, unused.Object(0)); err != nil {
		panic("invariant: " + err.Error())
	}
	return &p.Object
}

// run carries an adoption out. It runs without the lock.
func (rr *Reconnector) run(ctx context.Context, s *kernel.Session, oid id.Object, x *adoption) {
	isActor, failure := rr.search(ctx, s, oid, x.holder)
	if isActor && failure == nil {
		rr.Loop.Locked(x.endSearch)
		rr.Cluster.Jobs.AwaitEarlierCalls(ctx, s, oid)
	}
	rr.Loop.Locked(func() {
		if reconnectionOf(s).adoptions[oid] == x {
			rr.finish(s, oid, x, failure)
		}
		rr.Dir.SessionGone(x.holder.ID)
	})
}

// finish passes the waiting calls on or fails them, and answers the queries.
func (rr *Reconnector) finish(s *kernel.Session, oid id.Object, x *adoption, failure *mobulav1.ErrorValue) {
	delete(reconnectionOf(s).adoptions, oid)
	x.cancel()
	x.endSearch()
	o := rr.objects.Lookup(s, oid)
	if o == nil && failure == nil {
		failure = kernel.UnknownObject(oid)
	}
	for _, query := range x.queries {
		if failure == nil {
			rr.Dir.Hold(o, s.ID)
		}
		rr.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_REPLY, &mobulav1.Reply{Id: query, Error: failure})
	}
	for _, t := range x.calls {
		switch {
		case t.Done():
		case failure != nil:
			rr.tasks.Fail(t, failure)
		default:
			rr.actors.call(s, t, &mobulav1.Submit{ActorId: oid[:id.TaskSize]})
			if t.Target() != x.placeholder { // A call that was refused has dropped its hold already.
				rr.Dir.Drop(x.placeholder.Handle)
			}
		}
	}
	rr.Dir.Drop(x.placeholder.Handle)
}

// SessionGone stops the adoptions of a closed session.
func (rr *Reconnector) SessionGone(s *kernel.Session) {
	if !s.Reconnects {
		return
	}
	for oid, x := range reconnectionOf(s).adoptions {
		rr.finish(s, oid, x, &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_CANCELLED, Message: "the driver has exited",
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		})
	}
}
