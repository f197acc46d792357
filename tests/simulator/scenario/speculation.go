package scenario

import (
	"slices"
	"time"
)

// This file generates the family of seeds whose tasks may have extra attempts.

// FirstSpeculationSeed is the first seed of that family. tools/make/simulator.mk repeats it.
const FirstSpeculationSeed = 3_000_000_000_001

// IsSpeculationSeed reports whether a seed belongs to the family.
func IsSpeculationSeed(seed uint64) bool { return seed >= FirstSpeculationSeed }

// speculationProgram runs rounds of equal tasks that leave some CPUs idle, while a node is slow or faults hit the
// nodes. Readers on all nodes get the refs before the tasks have finished, so they are where the losing attempts are.
func (g *generator) speculationProgram(s *Scenario) {
	if g.chance(60) { // At a half or a third of the speed, an attempt wins or loses by a small margin.
		s.SlowNode, s.Slowdown = g.node(), pick(g, 2, 3, 10, 10)
	}
	kind := Op{
		Kind: Task, CPU: true, Isolated: g.chance(60), On: pick(g, Anywhere, Anywhere, Spread),
		Retries: pick(g, 1, 3, 3), Speculative: pick(g, 1, 2, 3),
	}
	driver, body, usual := pick(g, 1, g.node()), new(script), pick(g, 100*time.Millisecond, 400*time.Millisecond)
	var values []*variable
	for range pick(g, 1, 2, 3) {
		values = append(values, g.round(body, kind, usual)...)
	}
	for range pick(g, 0, 1, 1, 1, 2, 3) {
		f := Fault{
			Kind: pick(g, PowerOff, PowerOff, PowerOff, Pause, Pause, Cut, Cut, CutOneWay, KillNode, Reset, Drain,
				CrashWorker),
			Trigger: pick(g, values...).id, Run: pick(g, 1, 1, 2), Node: Here, Peer: pick(g, driver, driver, g.node()),
			Delay: time.Duration(g.Int64N(int64(usual * 5 / 4))),
		}
		f.Duration = g.duration(f.Kind)
		s.Faults = append(s.Faults, f)
	}
	if g.chance(25) { // The owner of the tasks is not the driver's node, and may fail too.
		parent := g.newOp(Task)
		parent.On, parent.Retries, parent.Body, parent.Returns = g.node(), 3, body.ops, ids(values)
		body = new(script)
		g.apply(body, Get, body.add(parent))
	}
	body.ops = append(body.ops, g.newOp(Settle))
	for _, v := range values {
		g.apply(body, Get, v)
	}
	s.Jobs = []Job{{Node: driver, Script: body.ops}}
}

// round adds tasks of one kind and their readers to a script, and waits for all of them.
func (g *generator) round(s *script, kind Op, usual time.Duration) (values []*variable) {
	for range 2*g.nodes - 1 - g.IntN(3) {
		values = append(values, s.add(g.speculativeTask(kind, usual)))
	}
	waited := slices.Clone(values)
	for _, i := range g.Perm(g.nodes)[:g.IntN(g.nodes+1)] {
		reader, body := g.newOp(Task), new(script)
		reader.On, reader.Retries, reader.Refs = Node(i+1), 3, ids(values)
		if g.chance(30) {
			reader.Refs, reader.Args = nil, ids(values[:1+g.IntN(len(values))])
		}
		for _, j := range g.Perm(len(reader.Refs)) {
			g.apply(body, Get, values[j])
		}
		reader.Body = body.ops
		if waited = append(waited, s.add(reader)); g.chance(30) {
			g.pause(s, usual)
		}
	}
	if g.chance(15) {
		g.pause(s, pick(g, usual*3/2, 2100*time.Millisecond))
		// Force would also kill the parent in a shared process, whose retry would do the same.
		g.apply(s, Cancel, pick(g, values...)).Force = kind.Isolated && g.chance(30)
	}
	for _, v := range waited {
		g.apply(s, Get, v)
	}
	return values
}

// speculativeTask returns a task that runs for about the usual time. Its result may be large, have a ref or be an
// error.
func (g *generator) speculativeTask(kind Op, usual time.Duration) Op {
	o, sleep := kind, g.newOp(Sleep)
	o.ID, o.Stored, o.Raises = g.newOp(Task).ID, g.chance(35), g.chance(8)
	sleep.Duration = usual + time.Duration(g.Int64N(int64(usual/20)))
	if g.chance(5) { // It is slow on every node.
		sleep.Duration *= 3
	}
	o.Body = []Op{sleep}
	if g.chance(20) {
		inner := g.newOp(Put)
		inner.Stored = o.Raises || g.chance(50)
		o.Body, o.Returns = append(o.Body, inner), []Var{inner.ID}
	} else if g.chance(10) {
		child, get := g.newOp(Task), g.newOp(Get)
		child.On, child.Retries, get.Target = g.node(), 3, child.ID
		o.Body = []Op{child, sleep, get}
	}
	return o
}

// allowExtraAttempts gives the option to most repeatable tasks of an ordinary program, and frees them from their nodes.
// Three quick tasks of each kind come first, so that every task which sleeps for long enough counts as slow.
func (g *generator) allowExtraAttempts(s *Scenario) {
	if s.JobBytes != 0 { // The program aims at its budgets, which extra attempts would change.
		return
	}
	s.SlowNode, s.Slowdown = g.node(), 2
	kind := Op{Kind: Task, On: Spread, Retries: 3, Speculative: 2, Isolated: true}
	for o := range s.Ops() {
		if o.Kind == Task && o.Retries > 0 && o.Items == 0 && o.Group == 0 && !o.Hard && g.chance(80) {
			o.On, o.Retries, o.Speculative, o.Isolated, o.CPU = kind.On, kind.Retries, kind.Speculative, true, false
		}
	}
	for i := range s.Jobs {
		first := new(script)
		for range 3 {
			kind.ID = g.newOp(Task).ID
			g.apply(first, Get, first.add(kind))
		}
		s.Jobs[i].Script = append(first.ops, s.Jobs[i].Script...)
	}
}
