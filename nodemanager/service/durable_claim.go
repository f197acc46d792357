package service

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

// ownerlessActor is the decoded spec of a durable actor (a mobulav1.DetachedActor).
type ownerlessActor struct {
	hello      mobulav1.Hello
	template   mobulav1.Template
	submit     []byte
	puts       []*mobulav1.Put
	borrowed   []id.Object
	code       *mobulav1.StoredCode // nil unless the code is stored in parts
	incomplete bool                 // the spec has only the code, because the constructor has not returned
	executable *os.File             // nil unless the job is a Go program
	lost       id.Node              // the node with which the actor has died
}

// environment returns the texts of the actor's runtime environments.
func (o *ownerlessActor) environment() string { return environmentOf(&o.hello, &o.template) }

// group returns the id of the actor's placement group, or nil.
func (o *ownerlessActor) group() []byte {
	return o.template.GetOptions().GetSchedulingStrategy().GetPlacementGroup().GetPlacementGroupId()
}

// decodeOwnerless decodes the spec of a durable actor.
func decodeOwnerless(encoded []byte) (*ownerlessActor, error) {
	o := new(ownerlessActor)
	if err := o.decode(encoded); err != nil {
		return nil, err
	}
	return o, nil
}

func (o *ownerlessActor) decode(encoded []byte) error {
	m := new(mobulav1.DetachedActor)
	err := m.UnmarshalVT(encoded)
	if m.GetVersion() > durableVersion {
		return fmt.Errorf("its spec has format %d, and this node reads formats up to %d", m.GetVersion(), durableVersion)
	}
	o.code, o.incomplete = m.GetCode(), m.GetCode() != nil && len(m.GetTemplate()) == 0
	if len(o.code.GetAliases())%(2*id.TaskSize) != 0 {
		return errors.New("the aliases of its code are malformed")
	}
	err = errors.Join(err, o.hello.UnmarshalVT(m.GetHello()), o.template.UnmarshalVT(m.GetTemplate()))
	for _, put := range m.GetPuts() {
		p := new(mobulav1.Put)
		err = errors.Join(err, p.UnmarshalVT(put))
		_, malformed := id.ObjectFromBytes(p.GetObjectId())
		o.puts, err = append(o.puts, p), errors.Join(err, malformed)
	}
	borrowed, malformed := id.Objects(m.GetBorrowed())
	if err := errors.Join(err, malformed); err != nil {
		return err
	}
	o.submit, o.borrowed = m.GetSubmit(), slices.Collect(borrowed)
	return nil
}

// separate removes the handles of actors from the puts, and the remaining puts from the borrowed objects.
func (o *ownerlessActor) separate(handles map[id.Object]*mobulav1.ActorRecord) {
	o.puts = slices.DeleteFunc(o.puts, func(p *mobulav1.Put) bool { return handles[id.Object(p.GetObjectId())] != nil })
	for _, p := range o.puts {
		o.borrowed = slices.DeleteFunc(o.borrowed, func(oid id.Object) bool { return oid == id.Object(p.GetObjectId()) })
	}
}

// spareRestarts adds to the spec how many of the actor's restarts do not count against its limit.
func (o *ownerlessActor) spareRestarts(count uint32) {
	o.submit = appendToSpec(o.submit, &mobulav1.Submit{Spared: count})
}

// claimAllOwnerless claims the durable actors that have lost their node. It tries again until the control plane
// has answered. It runs without the lock.
func (da *durableActors) claimAllOwnerless() {
	da.claiming.Lock()
	defer da.claiming.Unlock()
	retry := backoff.New(recordRetry, recordRetryMax)
	for da.claimOnce(da.ctx) != nil {
		if !retry.Wait(da.ctx) {
			return
		}
	}
}

// claimOnce is one attempt of claimAllOwnerless. It returns only errors of the control plane.
func (da *durableActors) claimOnce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, transferTimeout+da.cfg.ExtraLease)
	defer cancel()
	if err := da.recorder.Flush(ctx); err != nil { // After the flush, this node is registered.
		return err
	}
	keys, failed := keysOf(ctx, da.shared, keyspace.DurableActors, true)
	for _, key := range keys {
		failed = errors.Join(failed, da.claimIfOwnerless(ctx, key))
	}
	return failed
}

// claimIfOwnerless claims an actor if it is dead and this node can run it. It returns only errors of the control plane.
func (da *durableActors) claimIfOwnerless(ctx context.Context, key *mobulav1.KeyRecord) error {
	aid, _ := id.Parse[id.Actor](key.GetKey()) // A malformed key gives the zero id, which no actor has.
	found, err := readRecord(ctx, da.shared, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_ACTORS, Id: aid[:]})
	record := found.GetActor()
	if err != nil || record != nil && record.GetStatus() != mobulav1.ActorStatus_ACTOR_STATUS_DEAD {
		return err
	}
	o, why := decodeOwnerless(key.GetValue())
	if why == nil && o.incomplete {
		da.loop.locked(func() { da.deleteSpec(aid, key.GetVersion()) }) // The owner may be completing the spec.
		return nil
	}
	groupRemoved := false
	if why == nil {
		if groupRemoved, err = da.groups.isGone(ctx, o.group()); err != nil {
			return err
		}
	}
	if record == nil || groupRemoved {
		da.loop.locked(func() { da.forget(aid) })
		return nil
	}
	if why == nil {
		err = da.separateHandles(ctx, o)
	}
	if why == nil && err == nil {
		err = da.code.check(ctx, o.code)
	}
	if why == nil && err == nil {
		err = da.files.provide(ctx, o)
	}
	if errors.Is(err, errLacksFile) {
		why, err = err, nil
	}
	switch {
	case err != nil:
	case why != nil:
		da.log.Warn("a detached actor was lost with its node, and this node cannot restart it", "name", record.GetName(), "reason", why)
	default:
		da.loop.locked(func() { da.claim(o, record) })
	}
	return err
}

// separateHandles decides for each object that is listed both as a put and as borrowed which of the two it is.
func (da *durableActors) separateHandles(ctx context.Context, o *ownerlessActor) error {
	handles, err := actorRecords(ctx, da.shared, o.borrowed)
	if err != nil {
		return err
	}
	o.separate(handles)
	return nil
}

// claim asks the control plane for an actor, and restarts the actor if the claim is granted.
func (da *durableActors) claim(o *ownerlessActor, record *mobulav1.ActorRecord) {
	j, err := da.jobs.createRemote(&o.hello, o.executable)
	if err != nil || da.loop.closing() {
		_ = o.executable.Close() // The file is read-only, and may be nil.
		return
	}
	j.chooseID()
	aid := id.Actor(record.GetActorId())
	copy(o.lost[:], record.GetNode().GetNodeId())
	c := &mobulav1.InheritActor{ActorId: aid[:], From: o.lost[:], Node: da.nodeRef(), JobId: j.id[:], SpareShutdown: true}
	da.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_InheritActor{InheritActor: c}}, func(r *mobulav1.CommandResult, _ *mobulav1.ErrorValue) {
		switch code := r.GetCode(); {
		case da.loop.closing():
		case code == mobulav1.ResultCode_RESULT_CODE_OK:
			o.spareRestarts(max(r.GetSpared(), record.GetSpared()))
			da.restartOwnerless(o, j, aid, r.GetIncarnation(), &mobulav1.ErrorValue{
				Kind: mobulav1.ErrorKind_ERROR_KIND_NODE_LOST, Message: record.GetCause().GetMessage(), Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
			})
			return
		case len(r.GetActorId()) > 0: // The reason is the actor itself, so every node would be refused.
			da.forget(aid)
		}
		_ = o.executable.Close() // The file is read-only, and may be nil.
	})
}

// restartOwnerless starts a job without a driver and restarts the actor in it. The job lasts as long as the actor.
func (da *durableActors) restartOwnerless(o *ownerlessActor, j *job, aid id.Actor, incarnation uint32, cause *mobulav1.ErrorValue) {
	da.jobs.add(j)
	da.jobs.recordStart(j, &o.hello)
	restoreCode := func(s *session) {
		if o.code != nil {
			oid := da.code.restore(s, o.code)
			o.template.Definition = oid[:]
		}
	}
	if !da.ownerTransfers.restartDurable(j, o, aid, incarnation, cause, restoreCode) {
		da.forget(aid)
	} else if a := da.actors.get(aid); a != nil {
		a.spec.code = o.code
	}
	da.jobs.driverGone(j, nil)
}
