package scenario

import (
	"slices"
	"time"
)

// This file adds to a durable seed what happens to a detached actor in a long life: new releases, environments that
// cannot be built, reboots, the removal of its placement group, and its deletion.

// hinderedRetries limits the retries of calls in a seed whose actor may be unable to restart. Each retry then takes
// about half a minute.
const hinderedRetries = 2

// longLife adds some of these events to a scenario whose first job creates the actor with an id. calls are the calls
// that are made before the faults stop.
func (g *generator) longLife(s *Scenario, id Var, calls []Var) {
	var actor *Op
	for o := range s.Ops() {
		if o.ID == id {
			actor = o
		}
	}
	if g.chance(35) {
		actor.Environment = pick(g, BuiltEnvironment, BuiltEnvironment, PlainEnvironment)
		g.breakEnvironments(pick(g, calls...))
	}
	if g.chance(25) {
		actor.On, actor.Hard = g.node(), true
	}
	if actor.Hard || g.chance(20) {
		g.aimAtHost(pick(g, calls...), pick(g, Reboot, Reboot, KillNode, PowerOff), g.delay())
	}
	first := *actor
	if !actor.Hard && g.chance(20) {
		first.Group = g.removedGroup(s, actor)
	}
	for range pick(g, 0, 0, 1, 1, 2) {
		s.Jobs = append(s.Jobs, g.newRelease(&first))
	}
	if g.chance(25) {
		s.Jobs = append(s.Jobs, g.deletion(first.Name))
	}
	mayBeHindered := false
	for o := range s.Ops() {
		mayBeHindered = mayBeHindered || o.Environment != "" || o.Hard || o.Group != 0
	}
	for o := range s.Ops() {
		if o.Kind == Call && mayBeHindered {
			o.Retries = min(o.Retries, hinderedRetries)
		}
	}
}

// aimAtHost adds a fault that hits the node on which an operation runs.
func (g *generator) aimAtHost(trigger Var, kind FaultKind, delay time.Duration) {
	g.aimed = append(g.aimed, Fault{
		Kind: kind, Trigger: trigger, Run: 1, Node: Here, Peer: g.node(), Delay: delay, Duration: g.duration(kind),
	})
}

// breakEnvironments makes some or all nodes unable to provide environments, and makes the actor restart meanwhile.
func (g *generator) breakEnvironments(call Var) {
	nodes := []Node{Everywhere}
	if g.chance(40) {
		nodes = []Node{Here, g.node(), g.node()}[g.IntN(2):]
	}
	for _, n := range nodes {
		g.aimed = append(g.aimed, Fault{
			Kind: BreakEnvironment, Trigger: call, Run: 1, Node: n, Peer: g.node(),
			Duration: g.duration(BreakEnvironment),
		})
	}
	g.aimAtHost(call, pick(g, KillNode, KillNode, PowerOff, Reboot, Drain, CrashWorker), g.delay())
}

// removedGroup puts an actor into a placement group, which the first job creates at its start and mostly removes before
// the faults stop. It returns the group. The pointer to the actor is no longer valid afterwards.
func (g *generator) removedGroup(s *Scenario, actor *Op) Var {
	group, script := g.newOp(Group), s.Jobs[0].Script
	group.Bundles, group.Detached, actor.Group = 1+g.IntN(2), true, group.ID
	if script[0].Kind == Task {
		script[0].Refs = []Var{group.ID}
	}
	if g.chance(85) {
		remove, settle := g.newOp(Remove), slices.IndexFunc(script, func(o Op) bool { return o.Kind == Settle })
		remove.Target = group.ID
		script = slices.Insert(script, 1+max(g.IntN(settle), g.IntN(settle)), g.moment(), remove)
	}
	s.Jobs[0].Script = slices.Insert(script, 0, group)
	return group.ID
}

// moment returns a sleep that ends during the calls of the first two jobs, or after them.
func (g *generator) moment() Op {
	o := g.newOp(Sleep)
	o.Duration = time.Duration(1+g.IntN(pick(g, 300, 800, 1900))) * time.Millisecond
	return o
}

// visit returns the start of a script that finds an actor by its name at some moment, and the handle.
func (g *generator) visit(name string) (ops []Op, handle Var) {
	for range pick(g, 1, 1, 1, 4, 8) {
		ops = append(ops, g.moment())
	}
	lookup := g.newOp(Lookup)
	lookup.Name = name
	return append(ops, lookup), lookup.ID
}

// newRelease returns a job that replaces the code of an actor, and then calls it. Faults may hit the request, or the
// new constructor.
func (g *generator) newRelease(actor *Op) Job {
	ops, handle := g.visit(actor.Name)
	next := g.newOp(Actor)
	next.Target, next.Replace, next.Raises = handle, true, g.chance(35)
	next.Name, next.Detached, next.Durable, next.Retries = actor.Name, true, true, durableRestarts
	next.LargeState, next.Isolated, next.On = actor.LargeState, g.chance(60), pick(g, Anywhere, Spread, g.node())
	if actor.Environment != "" && g.chance(70) {
		next.Environment = actor.Environment
	}
	if g.chance(30) {
		pause := g.newOp(Sleep)
		pause.Duration = pick(g, 50*time.Millisecond, 400*time.Millisecond)
		next.Body = []Op{pause}
	}
	if g.chance(40) {
		g.aimAtHost(pick(g, handle, next.ID), pick(g, KillNode, PowerOff, Reboot, CrashWorker, Reset, Drain), g.delay())
	}
	ops = append(append(ops, next), g.durableCalls(pick(g, handle, next.ID), nil)...)
	if g.chance(50) {
		ops = append(append(ops, g.newOp(Settle)), g.durableCalls(handle, nil)...)
	}
	return Job{Node: g.node(), Script: ops}
}

// deletion returns a job that kills an actor or makes it exit, and then calls it. A kill may allow a restart.
func (g *generator) deletion(name string) Job {
	ops, handle := g.visit(name)
	if g.chance(60) {
		kill := g.newOp(Kill)
		kill.Target, kill.Force = handle, g.chance(60)
		ops = append(ops, kill)
	} else {
		exit, get := g.newOp(Call), g.newOp(Get)
		exit.Target, exit.Exits, exit.Retries, get.Target = handle, true, pick(g, 0, 10), exit.ID
		ops = append(ops, exit, get)
	}
	return Job{Node: g.node(), Script: append(ops, g.durableCalls(handle, nil)...)}
}
