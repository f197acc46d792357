package service

import (
	"context"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// findActor looks an actor up by its name and gives the session a hold on it.
func (n *Node) findActor(ctx context.Context, s *session, q *mobulav1.GetActor, r *mobulav1.Reply) error {
	namespace := q.GetNamespace()
	if namespace == "" {
		namespace = s.job.namespace
	}
	for {
		if err := n.recorded(ctx); err != nil { // an actor that was made is found, and the name of one that has ended is free
			return err
		}
		resp, err := n.recorder.client.GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{
			{Table: mobulav1.Table_TABLE_NAMES, Namespace: namespace, Name: q.GetName()},
		}})
		if err != nil {
			return err
		}
		record := resp.GetRecords()[0].GetName()
		if record == nil {
			r.Error = &mobulav1.ErrorValue{
				Kind: mobulav1.ErrorKind_ERROR_KIND_NOT_FOUND, Message: fmt.Sprintf("no actor has the name %q in namespace %q", q.GetName(), namespace),
			}
			return nil
		}
		aid, err := id.FromBytes[id.Actor](record.GetActorId())
		if err != nil {
			return err
		}
		if n.give(s, aid, r, false) {
			return nil
		}
		if answered, err := n.findNotHere(ctx, s, aid, record, r); answered {
			return err
		}
		select {
		case <-time.After(nameRetry):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// findNotHere answers for a name whose actor is none of this node's, and reports whether it has: not while this node may be taking the actor over.
func (n *Node) findNotHere(ctx context.Context, s *session, aid id.Actor, name *mobulav1.NameRecord, r *mobulav1.Reply) (answered bool, err error) {
	if actor := name.GetActor(); actor.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD { // with its node, or an earlier life of this one
		if n.inherits(aid) {
			return false, nil
		}
		r.Error = &mobulav1.ErrorValue{
			Kind:    mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED,
			Message: fmt.Sprintf("the actor %q in namespace %q is dead: %s", name.GetName(), name.GetNamespace(), actor.GetCause().GetMessage()),
			Hint:    "make it again: the name is free for a new actor", Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		}
		return true, nil
	}
	asked, err := n.findElsewhere(ctx, s, name.GetActor(), &mobulav1.GetActor{Name: name.GetName(), Namespace: name.GetNamespace()}, r)
	if err == nil || n.give(s, aid, r, true) { // its calls wait here for its heir
		return asked, nil
	}
	return !n.inherits(aid), err
}

// inherits reports whether an actor has lost its owner and may find another one, or has become this node's own meanwhile.
func (n *Node) inherits(aid id.Actor) (may bool) {
	n.locked(func() {
		a, handle := n.actors[aid], n.dir.Lookup(aid.Object(0))
		may = handle != nil && claimed(handle) || a != nil && !a.Foreign() && !a.ending()
	})
	return may
}

// give gives a session a hold on an actor that was found by its name, and reports whether there was an answer: not when the actor has
// ended meanwhile, for then another may have the name. Of an actor of another node only that one knows this, so it is given from here only with abroad.
func (n *Node) give(s *session, aid id.Actor, r *mobulav1.Reply, abroad bool) (answered bool) {
	n.locked(func() {
		a := n.actors[aid]
		switch {
		case n.sessions[s.id] != s: // it has ended meanwhile, and its holds are dropped already
		case a == nil || a.ending():
			return
		case a.Foreign() && (!abroad || a.found() == nil):
			return
		default:
			n.dir.Hold(a.handle, s.id)
			n.cross(a.job, s.job, []*ownership.Object{a.handle})
			r.Actor = a.found()
		}
		answered = true
	})
	return answered
}

// found is the answer to who looks for an actor; nil for one of another node that nobody here has looked for.
func (a *actor) found() *mobulav1.ActorFound {
	if f, ok := a.handle.Maker.(*foreign); ok {
		return f.found
	}
	return &mobulav1.ActorFound{ActorId: a.id[:], Class: a.tmpl.frame.GetClass(), Template: a.tmpl.frame}
}
