package service

import (
	"cmp"
	"context"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
)

// replaceMethod is the method of the StateCall that asks a node to kill an orphan whose name a new actor wants. A
// client sends a GetActor, and gets an empty response. A peer sends the ids of the orphan and of the new actor's job,
// and gets one byte, which is a nameOutcome.
const replaceMethod = "ReplaceOrphan1"

// nameOutcome is a node's answer to replaceMethod.
type nameOutcome byte

const (
	holderUnknown  nameOutcome = iota // the node does not decide about the actor
	holderStays                       // the actor is no orphan, or belongs to another job
	holderReplaced                    // the actor was an orphan and is dead, and the control plane has been told
)

// nameReclaimer handles a name that is taken. If an orphan of the same job has the name, the orphan is killed, even if
// it is held.
//
// The node that has marked the orphan decides. It marks an orphan before the orphan's creator restarts, so a claim
// never comes too early.
type nameReclaimer struct {
	*shared
	loop     *eventLoop
	recorder *recorder.Recorder
	queries  *queryServer
	actors   *actorTable
	peers    *peerLinks
	orphans  *orphanage
	resolver *actorResolver
}

// findHolder implements holderFinder.
func (nr *nameReclaimer) findHolder(j *job, q *mobulav1.GetActor, then func()) {
	nr.resolver.findHolder(j, q, then)
}

// replaceOrphan implements holderFinder.
func (nr *nameReclaimer) replaceOrphan(j *job, holder id.Actor, then func(replaced bool)) {
	if outcome := nr.replaceHere(j.id, holder); outcome != holderUnknown || nr.cfg.Network == nil {
		then(outcome == holderReplaced)
		return
	}
	nr.loop.goBackground(func() {
		replaced := nr.peering.replaceOrphan(nr, j, holder)
		nr.loop.locked(func() { then(replaced) })
	})
}

// replaceHere kills an actor if this node knows that it is an orphan of a job.
func (nr *nameReclaimer) replaceHere(jid id.Job, holder id.Actor) nameOutcome {
	switch a := nr.actors.get(holder); {
	case a == nil || a.creation == nil || a.id != holder || a.ending():
		return holderUnknown
	case a.creation.isOrphan() && a.job.id == jid:
		nr.orphans.stop(a.creation, "its creator had died, and its job created another actor with its name")
		return holderReplaced
	case a.creation.forwardedHere(): // The mark may be on its way.
		return holderUnknown
	default:
		return holderStays
	}
}

// replaceElsewhere asks the actor's owner, and then the node that runs the actor. Any failure leaves the actor its
// name. The caller must not hold the lock.
func (nr *nameReclaimer) replaceElsewhere(j *job, holder id.Actor) (replaced bool) {
	ctx, cancel := context.WithTimeout(nr.ctx, summaryTimeout)
	defer cancel()
	found, _ := readRecord(ctx, nr.shared, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_ACTORS, Id: holder[:]})
	record := found.GetActor()
	if string(record.GetJobId()) != string(j.id[:]) {
		return false
	}
	for _, ref := range []*mobulav1.NodeRef{record.GetHome(), record.GetNode()} {
		node, err := id.FromBytes[id.Node](ref.GetNodeId())
		if err != nil || node == nr.id {
			continue
		}
		l, err := nr.peers.linkForCalls(ctx, j, node, nil)
		if err != nil {
			return false
		}
		answer, err := callPeer(ctx, nr.peers, l, replaceMethod, slices.Concat(holder[:], j.id[:]))
		if err != nil || len(answer) != 1 {
			return false
		}
		if outcome := nameOutcome(answer[0]); outcome != holderUnknown {
			return outcome == holderReplaced
		}
	}
	return false
}

// onQuery answers a peer's request later, once the name of a killed orphan is free.
func (nr *nameReclaimer) onQuery(s *session, q *mobulav1.Query, r *mobulav1.Reply) {
	outcome := holderUnknown
	if request := q.GetState().GetRequest(); len(request) == id.TaskSize+len(id.Job{}) {
		outcome = nr.replaceHere(id.Job(request[id.TaskSize:]), id.Actor(request[:id.TaskSize]))
	}
	nr.queries.answerLater(s, q, r, func(ctx context.Context) error {
		// The actor may also have been stopped a moment ago.
		if r.State = []byte{byte(outcome)}; outcome != holderStays {
			return nr.recorder.Flush(ctx)
		}
		return nil
	})
}

// onClientQuery handles the request of a client that is about to look a name up, and to create an actor if the name is
// free.
func (nr *nameReclaimer) onClientQuery(s *session, q *mobulav1.Query, r *mobulav1.Reply) {
	name := new(mobulav1.GetActor)
	if err := name.UnmarshalVT(q.GetState().GetRequest()); err != nil {
		r.Error = badRequest(err.Error())
		nr.queries.reply(s, r)
		return
	}
	nr.queries.answerLater(s, q, r, func(context.Context) error {
		holder, record, err := nr.resolver.readActor(&mobulav1.GetActor{
			Name: name.GetName(), Namespace: cmp.Or(name.GetNamespace(), s.job.namespace),
		})
		if err != nil || record == nil || record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
			return err
		}
		outcome := holderUnknown
		if nr.loop.locked(func() { outcome = nr.replaceHere(s.job.id, holder) }); outcome == holderUnknown &&
			nr.cfg.Network != nil {
			nr.peering.replaceOrphan(nr, s.job, holder)
		}
		return nil
	})
}
