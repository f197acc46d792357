package service

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/life"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// A detached actor with a name and restarts outlives the node of its maker. That one records how it is made, as a key of the control plane. When the actor is
// buried with a node, all others that could run it ask for it, and the first makes it again in a job of its own. Callers find it there (refind.go).

const (
	// lastingNamespace has those keys, by the ids of the actors.
	lastingNamespace = "mobula.dev/detached"
	// lastingMax is the longest value of a key.
	lastingMax = 1 << 20
)

// lasting reports whether an actor is to outlive nodes.
func (n *Node) lasting(a *actor) bool {
	return n.cfg.Network != nil && a.detached() && a.name != "" && a.Movable() && a.tmpl.options.GetSchedulingStrategy().GetPlacementGroup() == nil
}

// recordLasting records how an actor is made whose constructor has returned.
func (n *Node) recordLasting(a *actor) {
	if !n.lasting(a) || a.creation.errand() || a.recorded || a.spec == nil {
		return
	}
	a.recorded = true
	j, hello := a.job, n.introduce(a.job)
	m := &mobulav1.DetachedActor{Template: mustEncode(a.tmpl.frame), Submit: a.spec}
	whole := true
	for _, o := range append(slices.Clone(a.specRefs), a.tmpl.code) {
		if whole = whole && (o == nil || n.plain(o)); whole && o != nil {
			m.Puts = append(m.Puts, mustEncode(&mobulav1.Put{ObjectId: o.ID[:], Value: o.Value().Encoded}))
		}
	}
	record := func() {
		switch m.Hello = mustEncode(hello); {
		case !whole || m.SizeVT() > lastingMax:
			n.log.Info("a detached actor cannot be made again without this node: its arguments or its code are large, or have refs", "actor", a.String())
		case a.State() != life.Dead && a.saved == nil:
			n.record(&mobulav1.Command{Kind: &mobulav1.Command_PutKey{PutKey: &mobulav1.PutKey{Namespace: lastingNamespace, Key: a.id.String(), Value: mustEncode(m)}}}, nil)
		}
	}
	if !hello.GetSendsExecutable() {
		record()
		return
	}
	n.gather(j) // which gives the program to the other nodes
	n.aside(func() {
		hello.ExecutableHash = j.digest()
		n.locked(record)
	})
}

// plain reports whether all of an object is in its encoded value.
func (n *Node) plain(o *ownership.Object) bool {
	v := o.Value()
	return v != nil && !v.Stored && len(v.Refs) == 0 && n.actors[o.ID.Task()] == nil
}

// fenceLasting ends an actor that has come to life after the control plane had buried it with its owner: another node may have made it again.
func (n *Node) fenceLasting(a *actor, r *mobulav1.CommandResult) {
	code, l := r.GetCode(), a.creation.from.link
	if l != nil && l.session == nil && a.State() != life.Dead && (code == mobulav1.ResultCode_RESULT_CODE_ENDED || code == mobulav1.ResultCode_RESULT_CODE_STALE) {
		a.mourned = true
		n.endActor(a, &mobulav1.ErrorValue{
			Message: fmt.Sprintf("actor %s was given up with the node that had it made", a), Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		}, true)
	}
}

// eraseLasting sees to it that no other node makes an actor again.
func (n *Node) eraseLasting(aid id.Actor) {
	n.record(&mobulav1.Command{Kind: &mobulav1.Command_DeleteKey{DeleteKey: &mobulav1.DeleteKey{Namespace: lastingNamespace, Key: aid.String()}}}, nil)
}

// adoptOrphans looks for the detached actors that were buried with a node, until the control plane has answered.
func (n *Node) adoptOrphans() {
	for pause := recordRetry; ; pause = min(2*pause, recordRetryMax) {
		ctx, cancel := context.WithTimeout(n.ctx, successionMax)
		var failed error
		err := n.records(ctx, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_KEYS, Namespace: lastingNamespace}, nil, func(records []*mobulav1.Record) {
			for _, r := range records {
				failed = errors.Join(failed, n.adoptOrphan(ctx, r.GetKey()))
			}
		})
		cancel()
		if err == nil && failed == nil {
			return
		}
		select {
		case <-time.After(pause):
		case <-n.ctx.Done():
			return
		}
	}
}

// adoptOrphan asks for an actor if it is buried and this node can run it. An error is the control plane's.
func (n *Node) adoptOrphan(ctx context.Context, key *mobulav1.KeyRecord) error {
	aid, _ := id.Parse[id.Actor](key.GetKey()) // no actor has the zero id
	resp, err := n.recorder.client.GetRecords(ctx, &mobulav1.GetRecordsRequest{Keys: []*mobulav1.RecordKey{{Table: mobulav1.Table_TABLE_ACTORS, Id: aid[:]}}})
	if err != nil {
		return err
	}
	record := resp.GetRecords()[0].GetActor()
	switch {
	case record == nil:
		n.locked(func() { n.eraseLasting(aid) })
	case record.GetStatus() == mobulav1.ActorStatus_ACTOR_STATUS_DEAD:
		if o, why := n.openOrphan(key.GetValue()); why != nil {
			n.log.Warn("a detached actor was lost with its node, and cannot be made again here", "name", record.GetName(), "reason", why)
		} else {
			n.locked(func() { n.claimOrphan(o, record) })
		}
	}
	return nil
}

// orphan is a mobulav1.DetachedActor that has been read.
type orphan struct {
	hello      mobulav1.Hello
	template   mobulav1.Template
	submit     []byte
	puts       []*mobulav1.Put
	executable *os.File // of a job in Go
}

// openOrphan reads how an actor is made, and says what this node lacks for that.
func (n *Node) openOrphan(encoded []byte) (*orphan, error) {
	m, o := new(mobulav1.DetachedActor), new(orphan)
	err := m.UnmarshalVT(encoded)
	err = errors.Join(err, o.hello.UnmarshalVT(m.GetHello()), o.template.UnmarshalVT(m.GetTemplate()))
	for _, put := range m.GetPuts() {
		p := new(mobulav1.Put)
		err = errors.Join(err, p.UnmarshalVT(put))
		_, malformed := id.ObjectFromBytes(p.GetObjectId())
		o.puts, err = append(o.puts, p), errors.Join(err, malformed)
	}
	if args := o.hello.GetWorkerArgs(); err == nil && len(args) > 0 {
		_, err = os.Stat(args[0])
	}
	if err != nil {
		return nil, err
	}
	if missing := n.missingSnapshots(o.hello.GetWorkerEnv()[envRuntime] + o.template.GetOptions().GetRuntimeEnv()); len(missing) > 0 {
		return nil, fmt.Errorf("this node was not sent its directories %v", missing)
	}
	if o.submit = m.GetSubmit(); o.hello.GetSendsExecutable() {
		if o.executable, err = n.programs.open(o.hello.GetExecutableHash()); o.executable == nil {
			return nil, errors.Join(err, errors.New("this node was not sent its program"))
		}
	}
	return o, nil
}

// claimOrphan makes an actor again if the control plane gives it to this node.
func (n *Node) claimOrphan(o *orphan, record *mobulav1.ActorRecord) {
	j, err := n.jobFromAfar(&o.hello, o.executable)
	if err != nil || n.closed {
		_ = o.executable.Close() // it was only read, and may be nil
		return
	}
	_, _ = rand.Read(j.id[:]) // never fails: crypto/rand ends the process instead
	aid := id.Actor(record.GetActorId())
	c := &mobulav1.InheritActor{ActorId: aid[:], From: record.GetNode().GetNodeId(), Node: n.nodeRef(), JobId: j.id[:]}
	n.record(&mobulav1.Command{Kind: &mobulav1.Command_InheritActor{InheritActor: c}}, func(r *mobulav1.CommandResult, _ *mobulav1.ErrorValue) {
		switch code := r.GetCode(); {
		case n.closed:
		case code == mobulav1.ResultCode_RESULT_CODE_OK:
			n.raiseOrphan(o, j, aid, r.GetIncarnation(), &mobulav1.ErrorValue{
				Kind: mobulav1.ErrorKind_ERROR_KIND_NODE_LOST, Message: record.GetCause().GetMessage(), Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
			})
			return
		case len(r.GetActorId()) > 0: // refused for what the actor is, and so for all nodes
			n.eraseLasting(aid)
		}
		_ = o.executable.Close() // as above
	})
}

// raiseOrphan runs a job without a driver, which makes the actor and then lingers for it.
func (n *Node) raiseOrphan(o *orphan, j *job, aid id.Actor, incarnation uint32, cause *mobulav1.ErrorValue) {
	n.enterJob(j)
	n.recordJobStart(j, &o.hello)
	x := &succession{cause: cause, self: n.standIn(j), actors: map[id.Actor]uint32{aid: incarnation}}
	for _, p := range o.puts {
		old := n.dir.Lookup(id.Object(p.GetObjectId()))
		if old != nil && old.Value() != nil && !old.Value().Failed {
			old.Crossed = true
			continue
		}
		if old != nil {
			n.dir.Supersede(old)
		}
		n.enactValue(x, id.Object(p.GetObjectId()), p.GetValue()) // without it the constructor fails, and says why
	}
	if handle := n.dir.Lookup(aid.Object(0)); handle != nil {
		handle.Crossed = true
	}
	if !n.enactTask(x, aid, &o.template, o.submit) {
		n.forgoActor(x, aid, incarnation)
		n.eraseLasting(aid)
	}
	n.dir.SessionGone(x.self.id)
	n.driverGone(j, nil)
}
