package simulator

import (
	"cmp"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// This file has the operations of a script that create, find or stop something.

func (s *script) put(op *scenario.Op) {
	p := s.process
	x := s.history.addWork(s.run, op, p.newID())
	oid, value := x.id.Object(0), s.pack(x, 0, op.Refs, op.Stored)
	p.send(mobulav1.FrameKind_FRAME_KIND_PUT, &mobulav1.Put{ObjectId: oid[:], Value: value})
	if p.adopt(oid); op.Checkpoint {
		s.saveCheckpoint(x)
	}
	s.assign(s.vars, op.ID, &ref{work: x, held: true})
}

func (s *script) submit(op *scenario.Op, actor *ref) {
	p := s.process
	x := s.history.addWork(s.run, op, p.newID())
	if group := s.lookUp(op.Group); group != nil {
		x.group = group.work
	}
	m := &mobulav1.Submit{TaskId: x.id[:], Template: p.template(s.templateOf(x)), Args: s.pack(x, 0, op.Refs, false)}
	if s.attempt != nil {
		m.Parent = s.attempt.GetHandle()
	}
	if op.Kind == scenario.Call {
		x.actor = cmp.Or(actor.work.replaces, actor.work)
		x.job, x.pickled, m.ActorId = x.actor.job, actor.pickled, actor.work.id[:]
		x.handle, x.unresolved = actor.work, actor.work.op.GetIfExists && actor.held &&
			(p.objects[actor.object()].expected ||
				actor.work.parent.process != p && x.at < actor.work.at+commitTime) // Only its creator sees the answer.
	}
	for _, name := range op.Args {
		if arg := s.lookUp(name); arg != nil {
			oid := arg.object()
			m.RefArgs, x.args = append(m.RefArgs, &mobulav1.RefArg{Position: uint32(len(x.args)), ObjectId: oid[:]}),
				append(x.args, arg.work)
		}
	}
	p.submit(m)
	x.sequence = len(p.submitted)
	if s.assign(s.vars, op.ID, &ref{work: x, held: true}); op.Replace {
		s.awaitReplacement(x)
	}
}

func (s *script) templateOf(x *work) *mobulav1.Template {
	op, retries := x.op, new(int32(x.op.Retries))
	o := &mobulav1.Options{Streaming: op.Items > 0}
	m := &mobulav1.Template{Language: mobulav1.Language_LANGUAGE_GO, Fingerprint: 1, NumReturns: 1, Options: o}
	if op.Backpressure {
		o.GeneratorBackpressure = 1
	}
	if op.Kind == scenario.Call {
		m.Kind, m.Name, m.Class, o.MaxTaskRetries = mobulav1.TemplateKind_TEMPLATE_KIND_METHOD,
			actorMethod, actorClass, retries
		if op.Failures > 0 {
			o.RetryExceptions, o.RetryDelayNs = true, new(int64(op.Duration))
		}
		return m
	}
	if o.NumCpus, o.SchedulingStrategy = new(int64(0)), s.strategyOf(x); x.group != nil {
		o.Resources = map[string]int64{slots: resource.Unit}
	} else if op.CPU {
		o.NumCpus = new(int64(resource.Unit))
	}
	if op.Isolated {
		o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS
	}
	if op.Kind == scenario.Task {
		m.Kind, m.Name, o.MaxRetries = mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION, taskFunction, retries
		if op.Speculative > 0 {
			o.SpeculativeAttempts = new(int32(op.Speculative))
		}
		return m
	}
	m.Kind, m.Name, m.Class = mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR, actorClass, actorClass
	o.MaxRestarts, o.Name, o.GetIfExists, o.Replace = retries, op.Name, op.GetIfExists, op.Replace
	setEnvironment(m, op.Environment)
	if op.Detached {
		o.Lifetime = mobulav1.Lifetime_LIFETIME_DETACHED
	}
	if o.Durable = op.Durable; op.Durable {
		o.MaxRestarts = new(int32(-1))
	}
	if op.Concurrent {
		o.MaxConcurrency = concurrency
	}
	return m
}

func (s *script) strategyOf(x *work) *mobulav1.SchedulingStrategy {
	switch {
	case x.group != nil:
		group := &mobulav1.SchedulingStrategy_PlacementGroup{
			PlacementGroupId: x.group.id[:], BundleIndex: int32(int(x.op.ID)%(x.group.op.Bundles+1) - 1),
		}
		return &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_PlacementGroup_{PlacementGroup: group}}
	case x.op.On == scenario.Anywhere:
		return nil
	case x.op.On == scenario.Spread:
		return &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_Spread{Spread: true}}
	default:
		node := nodeID(x.op.On)
		affinity := &mobulav1.SchedulingStrategy_NodeAffinity{NodeId: node[:], Soft: !x.op.Hard}
		return &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_NodeAffinity_{NodeAffinity: affinity}}
	}
}

func (s *script) createGroup(op *scenario.Op) {
	x := s.history.addWork(s.run, op, s.process.newID())
	m := &mobulav1.CreatePlacementGroup{
		PlacementGroupId: x.id[:],
		Detached:         op.Detached,
		Strategy:         mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_SPREAD,
		Bundles: slices.Repeat([]*mobulav1.Bundle{
			{Resources: map[string]int64{slots: slotsPerBundle * resource.Unit}},
		}, op.Bundles),
	}
	if op.Packed {
		m.Strategy = mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_PACK
	}
	if e := s.ask(op, x, &mobulav1.Query{
		Kind: &mobulav1.Query_CreatePlacementGroup{CreatePlacementGroup: m},
	}).GetError(); e != nil {
		s.history.checkError(x, s.run, e)
		return
	}
	x.created = true
	checkCreatedGroup(s.history, x)
	s.assign(s.vars, op.ID, &ref{work: x})
}

func (s *script) describeGroup(op *scenario.Op, x *work) {
	asked, m := s.history.clock.Now(), new(mobulav1.ListPlacementGroups)
	if op.Kind == scenario.Describe {
		m.PlacementGroupId = x.id[:]
	}
	before := groupRecord(s.process.world.servers.Stale(), x)
	reply := s.ask(op, x, &mobulav1.Query{Kind: &mobulav1.Query_ListPlacementGroups{ListPlacementGroups: m}})
	if s.history.continues(s.run) && !s.history.disturbed(s.process.node, asked-catchUpTime, s.history.clock.Now()) {
		checkGroupState(s.history, x, s.run, before, reply)
	}
}

func (s *script) findActor(op *scenario.Op) {
	asked := s.history.clock.Now()
	reply := s.ask(op, nil,
		&mobulav1.Query{Kind: &mobulav1.Query_GetActor{GetActor: &mobulav1.GetActor{Name: op.Name}}})
	if e := reply.GetError(); e != nil {
		s.history.checkFailedLookup(op.Name, s.run, asked, e)
		return
	}
	x := s.history.byID[id.Task(reply.GetActor().GetActorId())]
	if x.op.Name != op.Name {
		s.history.report(wrongValue, x, "%v has got %v as the actor %q", s.run, x, op.Name)
	}
	s.process.adopt(x.id.Object(0))
	s.assign(s.vars, op.ID, &ref{work: x, held: true})
}

// unpickle binds a handle that no node has seen arrive. A program can have saved it only after the actor has answered a
// call.
func (s *script) unpickle(op *scenario.Op) {
	for _, x := range s.history.named(op.Name) {
		if in := x.liveIncarnation(); in != nil && len(in.started) > 0 {
			s.vars[op.ID] = &ref{work: x, pickled: true}
		}
	}
}

// stop kills an actor, cancels a task or a call, or removes a group.
func (s *script) stop(op *scenario.Op, x *work) {
	now, oid := s.history.clock.Now(), x.id.Object(0)
	switch op.Kind {
	case scenario.Kill:
		for _, actor := range s.history.candidates(x) {
			if actor.kills++; op.Force {
				actor.stopped = now
			}
		}
		if op.Force && !x.op.GetIfExists {
			x.stoppedOn = s.process.node
		}
		s.process.send(mobulav1.FrameKind_FRAME_KIND_KILL_ACTOR,
			&mobulav1.KillActor{ActorId: x.id[:], NoRestart: op.Force, FromHandle: true})
	case scenario.Cancel:
		x.stopped, x.stoppedOn = now, s.process.node
		s.process.send(mobulav1.FrameKind_FRAME_KIND_CANCEL, &mobulav1.Cancel{ObjectId: oid[:], Force: op.Force})
	default:
		x.stopped = now
		remove := &mobulav1.Query_RemovePlacementGroup{
			RemovePlacementGroup: &mobulav1.RemovePlacementGroup{PlacementGroupId: x.id[:]},
		}
		if e := s.ask(op, x, &mobulav1.Query{Kind: remove}).GetError(); e != nil {
			s.history.event("%v cannot remove %v: %s", s.run, x, describe(e))
		}
	}
}
