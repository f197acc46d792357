package service

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/ownertransfer"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
)

const (
	// lookupDialTimeout is how long a lookup waits for a link before it reads the actor's record again.
	lookupDialTimeout = 5 * time.Second
	// lookupPause is the longest time between two attempts of a lookup.
	lookupPause = 100 * time.Millisecond
)

// actorResolver looks up actors by name. The control plane maps the name to an actor, and the handle comes from this
// node or from a peer.
//
// Invariant: a session that receives an actor also receives one hold on its handle, unless the session has ended in the
// meantime.
//
// It has no state. Its methods run without the lock and may block, except findHolder, isOpen, onHandleReceived and
// onFoundAt.
type actorResolver struct {
	*shared
	loop         *eventLoop
	recorder     *recorder.Recorder
	objects      *objectTable
	actors       *actorTable
	peers        *peerLinks
	remote       *remoteObjects
	remoteActors *remoteActors
}

// lookupTimeout is how long a lookup waits for an actor that cannot be reached. The cluster must first declare the
// actor's node dead, possibly after an election, and another node must take the actor over.
func lookupTimeout(sh *shared) time.Duration {
	const queries = 3 // limits.md: lookupQueries
	return queries * sh.limits.answer
}

// find looks up an actor by its name or its id, and gives the session a hold on the handle. While the actor is
// stopping, is changing its owner, or cannot be reached, find tries again for lookupTimeout. It returns only errors of
// the control plane.
func (ar *actorResolver) find(s *session, q *mobulav1.GetActor, r *mobulav1.Reply) error {
	ctx, cancel := context.WithTimeout(ar.ctx, lookupTimeout(ar.shared))
	defer cancel()
	q = &mobulav1.GetActor{
		Name: q.GetName(), Namespace: cmp.Or(q.GetNamespace(), s.job.namespace), ActorId: q.GetActorId(),
	}
	var deadSince time.Time
	for retry := backoff.New(nameRetry, lookupPause); ; {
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
		case record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD:
			// It died with its node, or in an earlier epoch of this node.
			if deadSince.IsZero() {
				deadSince = time.Now()
			}
			// No node may be able to run it.
			if !ar.mayTakeOver(aid) && (!record.GetWaiting() || time.Since(deadSince) > ar.limits.answer) {
				r.Error = deadActorError(aid, record)
				return nil
			}
		default:
			var asked bool
			if asked, err = ar.findAtOwner(ctx, s, record, q, r); asked && err == nil ||
				err != nil && ar.giveHandle(s, aid, r, true) {
				return nil // In the second case, the actor's calls wait on this node for a new owner.
			}
		}
		if !retry.Wait(ctx) {
			r.Error = unreachableActorError(q, cmp.Or(err, errors.New("it is stopping or changing its owner")))
			return nil
		}
	}
}

// readActor returns the control plane's record of the actor that a lookup names, or nil.
func (ar *actorResolver) readActor(q *mobulav1.GetActor) (aid id.Actor, record *mobulav1.ActorRecord, err error) {
	ctx, cancel := context.WithTimeout(backoff.UntilDeadline(ar.ctx), ar.limits.answer)
	defer cancel()
	// After that, new actors have their names, and dead actors have freed theirs.
	if err := ar.recorder.Flush(ctx); err != nil {
		return aid, nil, err
	}
	key := &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_NAMES, Namespace: q.GetNamespace(), Name: q.GetName()}
	if len(q.GetActorId()) > 0 {
		key = &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_ACTORS, Id: q.GetActorId()}
	}
	found, err := readRecord(ctx, ar.shared, key)
	if record = cmp.Or(found.GetActor(), found.GetName().GetActor()); record == nil {
		return aid, nil, err
	}
	aid, err = id.FromBytes[id.Actor](record.GetActorId())
	return aid, record, err
}

// deadActorError returns the error of a lookup that has found a dead actor.
func deadActorError(aid id.Actor, a *mobulav1.ActorRecord) *mobulav1.ErrorValue {
	return errorreason.Actor{ID: aid, Class: a.GetClass(), Name: a.GetName()}.Identify(&mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED,
		Message: fmt.Sprintf("the actor %q in namespace %q is dead: %s", a.GetName(), a.GetNamespace(),
			a.GetCause().GetMessage()),
		Hint: "create the actor again; its name is free", Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	})
}

// unreachableActorError returns the error of a lookup that has timed out.
func unreachableActorError(q *mobulav1.GetActor, why error) *mobulav1.ErrorValue {
	return &mobulav1.ErrorValue{
		Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE,
		Message: fmt.Sprintf("the actor %q in namespace %q cannot be reached: %v", q.GetName(),
			q.GetNamespace(), why),
		Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
	}
}

// findHolder looks up an actor in the background, and then calls then under the lock. If the actor was found, it is in
// the table of actors while then runs. findHolder needs the lock.
func (ar *actorResolver) findHolder(j *job, q *mobulav1.GetActor, then func()) {
	s := ar.loop.internalSession(j)
	ar.loop.goBackground(func() {
		r := new(mobulav1.Reply)
		_ = ar.find(s, q, r) // Without a holder, the caller claims the name again.
		ar.loop.locked(func() {
			if aid, err := id.FromBytes[id.Actor](r.GetActor().GetActorId()); err == nil {
				if handle := ar.dir.Lookup(aid.Object(0)); handle != nil && ar.actors.get(aid) == nil {
					ar.remoteActors.add(aid, handle, r.GetActor().GetClass())
				}
				if a := ar.actors.get(aid); a != nil && a.lacksClass() {
					a.learnClass(r.GetActor().GetClass())
				}
			}
			then()
			ar.dir.SessionGone(s.id)
		})
	})
}

// isOpen reports whether a session can be given holds. The creator of an internal session drops its holds.
func (ar *actorResolver) isOpen(s *session) bool { return s.conn == nil || ar.loop.session(s.id) == s }

// mayTakeOver reports whether an actor awaits a new owner, or has become this node's own in the meantime.
func (ar *actorResolver) mayTakeOver(aid id.Actor) (may bool) {
	ar.loop.locked(func() {
		a, handle := ar.actors.get(aid), ar.dir.Lookup(aid.Object(0))
		may = handle != nil && ownerLost(handle) || a != nil && !a.Remote() && !a.ending()
	})
	return may
}

// giveHandle gives a session a hold on an actor that was found by its name, and reports whether the lookup is answered.
// It is not answered if the actor has stopped in the meantime, because another actor may have the name by now. For a
// remote actor only the owner knows that, so such a handle is given only if allowRemote is set.
func (ar *actorResolver) giveHandle(s *session, aid id.Actor, r *mobulav1.Reply, allowRemote bool) (answered bool) {
	ar.loop.locked(func() {
		a := ar.actors.get(aid)
		switch {
		case !ar.isOpen(s): // The session has ended, and its holds have already been dropped.
		case a == nil || a.ending():
			return
		case a.Remote() && (!allowRemote || a.found() == nil):
			return
		default:
			ar.dir.Hold(a.handle, s.id)
			markShared(a.job, s.job, []*ownership.Object{a.handle})
			r.Actor = a.found()
		}
		answered = true
	})
	return answered
}

// findAtOwner asks an actor's owner for the handle, because a route through the owner survives the loss of the node
// that runs the actor. If the owner does not answer, it asks the node that runs the actor. asked is false if there was
// no peer to ask, for example because this node is the owner.
func (ar *actorResolver) findAtOwner(
	ctx context.Context, s *session, a *mobulav1.ActorRecord, q *mobulav1.GetActor, r *mobulav1.Reply,
) (asked bool, err error) {
	for _, ref := range []*mobulav1.NodeRef{a.GetHome(), a.GetNode()} {
		node, malformed := id.FromBytes[id.Node](ref.GetNodeId())
		if malformed != nil || node == ar.id && ref.GetEpoch() != ar.cfg.Epoch {
			continue
		}
		if node == ar.id || ar.cfg.Network == nil || asked && string(node[:]) == string(a.GetHome().GetNodeId()) {
			break
		}
		failed := ar.peering.askForActor(ar, ctx, s, node, q, r)
		if failed == nil {
			return true, nil
		}
		asked, err = true, errors.Join(err, failed)
	}
	return asked, err
}

// askNodeForActor asks a peer for the handle of a named actor.
func (ar *actorResolver) askNodeForActor(
	ctx context.Context, s *session, node id.Node, q *mobulav1.GetActor, r *mobulav1.Reply,
) error {
	opening, cancel := context.WithTimeout(ctx, lookupDialTimeout)
	defer cancel()
	l, err := ar.peers.linkForCalls(opening, s.job, node, nil)
	if err != nil {
		return err
	}
	found, err := ar.peers.ask(ctx, l, &mobulav1.Query{Kind: &mobulav1.Query_GetActor{GetActor: q}})
	if err != nil {
		return err
	}
	ar.loop.locked(func() {
		if l.session == nil { // The handle's hold was lost with the link.
			err = fmt.Errorf("%s was lost", l.name())
			return
		}
		ar.onHandleReceived(s, l, q, found, r)
	})
	return err
}

// onHandleReceived gives a session the handle that a peer has returned for its lookup.
func (ar *actorResolver) onHandleReceived(s *session, l *link, q *mobulav1.GetActor, found, r *mobulav1.Reply) {
	r.Error, r.Actor = found.GetError(), found.GetActor()
	aid, err := id.FromBytes[id.Actor](found.GetActor().GetActorId())
	if err != nil {
		return
	}
	handle := aid.Object(0)
	o := ar.objects.find(l.session, handle, false)
	if o != nil {
		ar.onFoundAt(l, o, q, found.GetActor())
	}
	if o != nil && ar.isOpen(s) {
		ar.dir.Hold(o, s.id)
		markShared(jobOf(o), s.job, []*ownership.Object{o})
	}
	ar.remote.dropTemporaryHolds()
	// The reply came with a hold.
	ar.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_RELEASE, &mobulav1.Release{ObjectIds: handle[:]})
}

// onFoundAt records that a peer has returned a handle for a name. If the handle has no link, it is held at that peer
// from now on.
func (ar *actorResolver) onFoundAt(l *link, o *ownership.Object, name *mobulav1.GetActor, found *mobulav1.ActorFound) {
	b, ok := o.Producer.(*borrowedObject)
	if !ok {
		return
	}
	options := found.GetTemplate().GetOptions()
	if b.found = found; options.GetLifetime() == mobulav1.Lifetime_LIFETIME_DETACHED {
		b.name = name
	}
	if ar.remote.get(o.ID) != nil {
		return
	}
	action := b.upstreamFound(l.ref())
	ar.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_HOLD, &mobulav1.Hold{ObjectIds: o.ID[:]})
	ar.remote.trackLent(l, o, true)
	ar.remote.requestFromOwner(o)
	if action == ownertransfer.KillActor {
		ar.remoteActors.killAt(l, o.ID.Task())
	}
}

// found returns the answer to a lookup of the actor. It returns nil for a remote actor that nobody on this node has
// looked up.
func (a *actor) found() *mobulav1.ActorFound {
	if b, ok := a.handle.Producer.(*borrowedObject); ok {
		return b.found
	}
	return &mobulav1.ActorFound{ActorId: a.id[:], Class: a.tmpl.frame.GetClass(), Template: a.tmpl.frame}
}
