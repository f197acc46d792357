package execution

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// LookupPause is the longest time between two attempts of a lookup.
const LookupPause = 100 * time.Millisecond

// ActorResolver looks up actors by name. The control plane maps the name to an actor, and the handle comes from this
// node or from a peer.
//
// Invariant: a session that receives an actor also receives one hold on its handle, unless the session has ended in the
// meantime.
//
// It has no state. Its methods run without the lock and may block, except findHolder and IsOpen.
type ActorResolver struct {
	*kernel.Shared
	recorder *recorder.Recorder
	objects  *objects.Table
	actors   *ActorTable
}

// LookupTimeout is how long a lookup waits for an actor that cannot be reached. The cluster must first declare the
// actor's node dead, possibly after an election, and another node must take the actor over.
func LookupTimeout(sh *kernel.Shared) time.Duration {
	const queries = 3 // limits.md: lookupQueries
	return queries * sh.Limits.Answer
}

// find looks up an actor by its name or its id, and gives the session a hold on the handle. While the actor is
// stopping, is changing its owner, or cannot be reached, find tries again for LookupTimeout. It returns only errors of
// the control plane.
func (ar *ActorResolver) find(s *kernel.Session, q *mobulav1.GetActor, r *mobulav1.Reply) error {
	ctx, cancel := context.WithTimeout(ar.Ctx, LookupTimeout(ar.Shared))
	defer cancel()
	q = &mobulav1.GetActor{
		Name: q.GetName(), Namespace: cmp.Or(q.GetNamespace(), s.Job.Namespace), ActorId: q.GetActorId(),
	}
	var deadSince time.Time
	for retry := backoff.New(NameRetry, LookupPause); ; {
		aid, record, err := ar.readActor(q)
		switch {
		case err != nil:
			return err
		case record == nil:
			r.Error = &mobulav1.ErrorValue{
				Kind:    mobulav1.ErrorKind_ERROR_KIND_NOT_FOUND,
				Message: fmt.Sprintf("no actor has the name %q in namespace %q", q.GetName(), q.GetNamespace()),
			}
			return nil
		case ar.giveHandle(s, aid, r, false):
			return nil
		case errorreason.WillRestart(record):
			ar.Cluster.Actors.PrepareCalls(s.Job, aid) // The search asks a node to restart this actor first.
			if err = errorreason.WaitsForNode(record); record.GetOfferedTo() != nil || deadSince.IsZero() {
				deadSince = time.Now()
			} else if time.Since(deadSince) > ar.Limits.Answer {
				cancel() // All nodes have declined it.
			}
		case record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD:
			// It died with its node, or in an earlier epoch of this node.
			if deadSince.IsZero() {
				deadSince = time.Now()
			}
			// No node may be able to run it.
			if !ar.mayTakeOver(aid) && (!record.GetWaiting() || time.Since(deadSince) > ar.Limits.Answer) {
				r.Error = errorreason.DeadInLookup(aid, record)
				return nil
			}
		default:
			var asked bool
			if asked, err = ar.Cluster.Actors.FindAtOwner(ctx, s, record, q, r); asked && err == nil ||
				err != nil && ar.giveHandle(s, aid, r, true) {
				return nil // In the second case, the actor's calls wait on this node for a new owner.
			}
		}
		if !retry.Wait(ctx) {
			r.Error = errorreason.UnreachedInLookup(q, cmp.Or(err, errors.New("it is stopping or changing its owner")))
			if record.GetWaiting() && record.GetOfferedTo() == nil {
				r.Error.Hint = errorreason.WaitingHint
			}
			return nil
		}
	}
}

// readActor returns the control plane's record of the actor that a lookup names, or nil.
func (ar *ActorResolver) readActor(q *mobulav1.GetActor) (aid id.Actor, record *mobulav1.ActorRecord, err error) {
	ctx, cancel := context.WithTimeout(backoff.UntilDeadline(ar.Ctx), ar.Limits.Answer)
	defer cancel()
	// After that, new actors have their names, and dead actors have freed theirs.
	if err := ar.recorder.Flush(ctx); err != nil {
		return aid, nil, err
	}
	key := &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NAMES, Namespace: q.GetNamespace(), Name: q.GetName()}
	if len(q.GetActorId()) > 0 {
		key = &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_ACTORS, Id: q.GetActorId()}
	}
	found, err := kernel.ReadRecord(ctx, ar.Shared, key)
	if record = cmp.Or(found.GetActor(), found.GetName().GetActor()); record == nil {
		return aid, nil, err
	}
	aid, err = id.FromBytes[id.Actor](record.GetActorId())
	return aid, record, err
}

// findHolder looks up an actor in the background, and then calls then under the lock. If the actor was found, it is in
// the table of actors while then runs. findHolder needs the lock.
func (ar *ActorResolver) findHolder(j *kernel.Job, q *mobulav1.GetActor, then func()) {
	s := ar.Loop.InternalSession(j)
	ar.Loop.GoBackground(func() {
		r := new(mobulav1.Reply)
		_ = ar.find(s, q, r) // Without a holder, the caller claims the name again.
		ar.Loop.Locked(func() {
			if aid, err := id.FromBytes[id.Actor](r.GetActor().GetActorId()); err == nil {
				if handle := ar.Dir.Lookup(aid.Object(0)); handle != nil && ar.actors.Get(aid) == nil {
					ar.actors.AddRemote(aid, handle, r.GetActor().GetClass())
				}
				if a := ar.actors.Get(aid); a != nil && a.LacksClass() {
					a.LearnClass(r.GetActor().GetClass())
				}
			}
			then()
			ar.Dir.SessionGone(s.ID)
		})
	})
}

// IsOpen reports whether a session can be given holds. The creator of an internal session drops its holds.
func (ar *ActorResolver) IsOpen(s *kernel.Session) bool {
	return s.Conn == nil || ar.Loop.Session(s.ID) == s
}

// mayTakeOver reports whether an actor awaits a new owner, or has become this node's own in the meantime.
func (ar *ActorResolver) mayTakeOver(aid id.Actor) (may bool) {
	ar.Loop.Locked(func() {
		a, handle := ar.actors.Get(aid), ar.Dir.Lookup(aid.Object(0))
		may = handle != nil && kernel.OwnerLost(handle) || a != nil && !a.Remote() && !isEnding(a)
	})
	return may
}

// giveHandle gives a session a hold on an actor that was found by its name, and reports whether the lookup is answered.
// It is not answered if the actor has stopped in the meantime, because another actor may have the name by now. For a
// remote actor only the owner knows that, so such a handle is given only if allowRemote is set.
func (ar *ActorResolver) giveHandle(
	s *kernel.Session, aid id.Actor, r *mobulav1.Reply, allowRemote bool,
) (answered bool) {
	ar.Loop.Locked(func() {
		a := ar.actors.Get(aid)
		switch {
		case !ar.IsOpen(s): // The session has ended, and its holds have already been dropped.
		case a == nil || isEnding(a):
			return
		case a.Remote() && (!allowRemote || lookupAnswer(a) == nil):
			return
		default:
			ar.Dir.Hold(a.Handle, s.ID)
			kernel.MarkShared(a.Job, s.Job, []*ownership.Object{a.Handle})
			r.Actor = lookupAnswer(a)
		}
		answered = true
	})
	return answered
}

// lookupAnswer returns the answer to a lookup of the actor. It returns nil for a remote actor that nobody on this node
// has looked up.
func lookupAnswer(a *kernel.Actor) *mobulav1.ActorFound {
	if b, ok := a.Handle.Producer.(kernel.Borrowed); ok {
		return b.Found()
	}
	return &mobulav1.ActorFound{ActorId: a.ID[:], Class: a.Template.Frame.GetClass(), Template: a.Template.Frame}
}
