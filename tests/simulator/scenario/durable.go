package scenario

import "time"

// This file generates the family of seeds whose actors have the option durable.

// FirstDurableSeed is the first seed of that family. tools/make/simulator.mk repeats it.
const FirstDurableSeed = 1_000_000_000_001

// durableRestarts stands for no limit. No run has that many faults.
const durableRestarts = 1000

// IsDurableSeed reports whether a seed belongs to the family.
func IsDurableSeed(seed uint64) bool { return seed >= FirstDurableSeed && seed < FirstBroadcastSeed }

// durableProgram has one job create a durable actor, which several nodes and jobs call while faults hit it.
func (g *generator) durableProgram(s *Scenario) {
	s.CommitDelay = pick(g, 0, 10*time.Millisecond, 100*time.Millisecond)
	actor := g.newOp(Actor)
	actor.Durable, actor.Retries, actor.LargeState, actor.Isolated = true, durableRestarts, g.chance(30), g.chance(60)
	actor.On = pick(g, Anywhere, Spread, g.node(), g.node())
	if actor.Detached = g.chance(70); actor.Detached {
		actor.Name = "ledger"
	}
	ops := []Op{actor}
	if g.chance(50) { // Another node than the driver's owns the actor.
		parent, get := g.newOp(Task), g.newOp(Get)
		parent.On, parent.Body, parent.Returns, get.Target = g.node(), ops, []Var{actor.ID}, parent.ID
		ops = []Op{parent, get}
	}
	var calls []Var
	for range g.IntN(3) {
		caller := g.newOp(Task)
		caller.On, caller.Refs, caller.Body = g.node(), []Var{actor.ID}, g.durableCalls(actor.ID, &calls)
		ops = append(ops, caller)
	}
	ops = append(ops, g.durableCalls(actor.ID, &calls)...)
	s.Jobs = []Job{{Node: g.node(), Script: append(append(ops, g.newOp(Settle)), g.durableCalls(actor.ID, nil)...)}}
	if actor.Detached {
		pause, first, again := g.newOp(Sleep), g.newOp(Lookup), g.newOp(Lookup)
		pause.Duration, first.Name, again.Name = 500*time.Millisecond, actor.Name, actor.Name
		ops = append([]Op{pause, first}, g.durableCalls(first.ID, &calls)...)
		ops = append(append(ops, g.newOp(Settle), again), g.durableCalls(again.ID, nil)...)
		s.Jobs = append(s.Jobs, Job{Node: g.node(), Script: ops})
	}
	for range 1 + g.IntN(2) {
		g.aimAtCommit(pick(g, calls...))
	}
	if actor.Detached && g.chance(80) {
		g.longLife(s, actor.ID, calls)
	}
	s.Faults = g.faults(s)
	for i, f := range s.Faults {
		if f.Kind == Cut || f.Kind == CutOneWay { // Behind an endless cut, a call would use all its retries one by one.
			s.Faults[i].Duration = min(f.Duration, 3*Lease)
		}
	}
	if g.chance(30) {
		g.retriedErrors(s)
	}
}

// retriedErrors makes some calls fail with errors that are retried. Some of these calls have too few retries.
func (g *generator) retriedErrors(s *Scenario) {
	for o := range s.Ops() {
		if o.Kind == Call && !o.Exits && g.chance(15) {
			o.Failures, o.Duration = pick(g, 1, 1, 3), pick(g, 0, 10*time.Millisecond, time.Second)
		}
	}
}

// durableCalls returns a script that sends some rounds of calls, and reads their results. Unless triggers is nil, it
// gets the calls.
func (g *generator) durableCalls(actor Var, triggers *[]Var) (ops []Op) {
	for range 1 + g.IntN(3) {
		var gets []Op
		for range 1 + g.IntN(4) {
			call, get := g.newOp(Call), g.newOp(Get)
			call.Target, call.Retries, get.Target = actor, pick(g, 0, 10, 10, 10), call.ID
			if g.chance(20) {
				pause := g.newOp(Sleep)
				pause.Duration = pick(g, time.Millisecond, 50*time.Millisecond, 400*time.Millisecond)
				call.Body = []Op{pause}
			}
			if ops, gets = append(ops, call), append(gets, get); triggers != nil {
				*triggers = append(*triggers, call.ID)
			}
		}
		ops = append(ops, gets...)
	}
	return ops
}

// aimAtCommit adds a fault that hits the actor's node around the commit of a call. Sometimes that commit is delayed
// first, so that it can arrive after the actor has restarted.
func (g *generator) aimAtCommit(call Var) {
	f := Fault{
		Kind:    pick(g, KillNode, PowerOff, CrashWorker, CrashWorker, Reset, Reset, Cut, Pause, Drain, ForceDrain),
		Trigger: call, Run: 1, Node: Here, Peer: g.node(), Delay: g.delay(),
	}
	if f.Duration = g.duration(f.Kind); g.chance(30) {
		g.aimed = append(g.aimed, Fault{
			Kind: pick(g, CutServers, LoseReplies), Trigger: call, Run: 1, Node: Here, Peer: g.node(),
			Duration: pick(g, Lease/10, Lease/2),
		})
	}
	g.aimed = append(g.aimed, f)
}
