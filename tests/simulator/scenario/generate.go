package scenario

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// depthMax limits how deeply tasks and calls nest.
const depthMax = 3

// Generate returns the scenario of a seed.
func Generate(seed uint64) *Scenario {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0))} //nolint:gosec // The seed must decide.
	g.nodes = 3 + g.IntN(3)
	s := &Scenario{Seed: seed, Nodes: g.nodes}
	if IsDurableSeed(seed) {
		g.durableProgram(s)
		return s
	}
	if IsBroadcastSeed(seed) {
		g.broadcastProgram(s)
		return s
	}
	if IsSpeculationSeed(seed) && seed%3 != 0 {
		g.speculationProgram(s)
		return s
	}
	for _, c := range choices { // Each seed leaves some kinds out, so that the others meet more often.
		if c.always || g.chance(60) {
			g.choices = append(g.choices, slices.Repeat([]choice{c}, c.weight)...)
		}
	}
	g.shares, g.hard, g.checkpoints = g.chance(35), g.chance(20), g.chance(25)
	if g.long = g.shares && g.chance(12); g.long {
		s.JobBytes = longJobBytes
	}
	g.stores = !g.shares && g.chance(20)
	s.CommitDelay = pick(g, 0, 0, 10*time.Millisecond, 100*time.Millisecond)
	for i := range pick(g, 1, 1, 2, 2, 3) {
		s.Jobs = append(s.Jobs, g.job(i))
	}
	if s.Faults = g.faults(s); IsSpeculationSeed(seed) {
		g.allowExtraAttempts(s)
	}
	return s
}

type generator struct {
	*rand.Rand
	nodes   int
	choices []choice
	last    Var
	budget  int         // how many more operations the job may get
	named   []*variable // the actors that have a name
	aimed   []Fault     // the faults that the program has chosen

	// These say what the program has in addition to its choices.
	shares, stores, long, hard, checkpoints bool
}

// variable is what the generator knows about a variable.
type variable struct {
	id   Var
	op   Op          // the operation that has created the thing, without its body
	held []*variable // the variables inside a value, or in the state of an actor
	// prompt says that a value does not wait for any call. Only such a value is an argument of a call, because later
	// calls wait behind it.
	prompt bool
}

func (v *variable) isValue() bool  { return v.op.Kind != Actor && v.op.Kind != Group && v.op.Items == 0 }
func (v *variable) isStream() bool { return v.op.Items > 0 }
func (v *variable) isActor() bool  { return v.op.Kind == Actor }
func (v *variable) isGroup() bool  { return v.op.Kind == Group }
func (v *variable) travels() bool  { return !v.isStream() }

// script is a script that is being generated.
type script struct {
	ops     []Op
	vars    []*variable
	depth   int
	mayWait bool
	waits   bool
	passOn  *variable // travels in the next submission
	actor   *variable // the actor that runs the script, or nil
}

func (s *script) bind(vars ...*variable) {
	for _, v := range vars {
		if !slices.Contains(s.vars, v) {
			s.vars = append(s.vars, v)
		}
	}
}

// choice is one way to extend a script. add does nothing if the script lacks what it needs.
type choice struct {
	add    func(*generator, *script)
	weight int
	always bool
}

var choices = []choice{
	{(*generator).task, 6, true}, {(*generator).actor, 4, true}, {(*generator).call, 8, true},
	{(*generator).get, 3, true},
	{(*generator).put, 3, false}, {(*generator).group, 1, false}, {(*generator).lookup, 3, false},
	{(*generator).drop, 2, false}, {(*generator).stop, 1, false}, {(*generator).sleep, 2, false},
	{(*generator).endlessTask, 1, false}, {(*generator).burst, 1, false}, {(*generator).crowd, 1, false},
	{(*generator).failingTask, 1, false},
}

func (g *generator) chance(percent int) bool { return g.IntN(100) < percent }

func pick[T any](g *generator, from ...T) T { return from[g.IntN(len(from))] }

func (g *generator) node() Node { return Node(1 + g.IntN(g.nodes)) }

// one returns a variable that passes a test, or nil. It prefers the latest variables.
func (g *generator) one(vars []*variable, test func(*variable) bool) *variable {
	var found []*variable
	for _, v := range vars {
		if test(v) {
			found = append(found, v)
		}
	}
	if len(found) == 0 {
		return nil
	}
	return found[max(g.IntN(len(found)), g.IntN(len(found)))]
}

// some returns up to n different variables that pass a test.
func (g *generator) some(vars []*variable, n int, test func(*variable) bool) (found []*variable) {
	for range n {
		if v := g.one(vars, test); v != nil && !slices.Contains(found, v) {
			found = append(found, v)
		}
	}
	return found
}

func ids(vars []*variable) (list []Var) {
	for _, v := range vars {
		list = append(list, v.id)
	}
	return list
}

func (g *generator) newOp(kind Kind) Op {
	g.last++
	g.budget--
	return Op{ID: g.last, Kind: kind}
}

// apply appends an operation on a variable.
func (g *generator) apply(s *script, kind Kind, v *variable) *Op {
	o := g.newOp(kind)
	o.Target = v.id
	s.ops = append(s.ops, o)
	return &s.ops[len(s.ops)-1]
}

func (g *generator) job(index int) Job {
	j := Job{Node: pick(g, 1, g.node()), Follows: index > 0 && g.chance(35)}
	s := &script{mayWait: true}
	if g.budget = 8 + g.IntN(24); index > 0 {
		g.budget /= 2
		g.sleep(s)
		g.lookup(s)
	}
	aims := (g.shares || g.stores) && index == 0
	if aims {
		g.pattern(s, j.Node)
		g.budget = pick(g, 0, 0, 6)
	}
	g.extend(s, g.budget)
	if aims || g.chance(65) { // Otherwise the driver exits while its work may still run.
		s.ops = append(s.ops, g.newOp(Settle))
		g.useEverything(s)
	} else if g.chance(60) {
		g.sleep(s)
	}
	j.Script = s.ops
	return j
}

// pattern adds a program at which faults are aimed.
func (g *generator) pattern(s *script, driver Node) {
	switch {
	case g.stores:
		g.store(s, driver)
		return
	case g.long && g.chance(60):
		g.hoard(s, driver)
	case g.long:
		g.churn(s)
	}
	g.share(s, driver)
}

func (g *generator) extend(s *script, steps int) {
	for ; steps > 0 && g.budget > 0; steps-- {
		pick(g, g.choices...).add(g, s)
	}
}

// useEverything reads each value of a driver, and calls each of its actors, which return what they have kept.
func (g *generator) useEverything(s *script) {
	g.budget = 0
	for i := 0; i < len(s.vars); i++ { //nolint:intrange // The list grows.
		switch v := s.vars[i]; {
		case v.isActor():
			o := g.apply(s, Call, v)
			kept := slices.DeleteFunc(slices.Clone(v.held), func(held *variable) bool {
				return slices.Contains(s.vars, held)
			})
			o.Returns = ids(kept)
			s.bind(&variable{id: o.ID, op: *o, held: kept})
		case v.isGroup():
			g.apply(s, pick(g, Describe, List), v)
		default:
			g.read(s, v)
		}
	}
}

func (g *generator) put(s *script) {
	o := g.newOp(Put)
	inside := g.some(s.vars, pick(g, 0, 0, 1), (*variable).travels)
	o.Stored, o.Refs = g.chance(50), ids(inside)
	s.ops = append(s.ops, o)
	s.bind(&variable{id: o.ID, op: o, held: inside, prompt: true})
}

// place chooses where and how a task or an actor runs.
func (g *generator) place(s *script, o *Op) {
	o.On, o.Isolated = pick(g, g.node(), g.node(), g.node(), g.node(), Anywhere, Spread), g.chance(60)
	if o.Hard = g.hard && o.On > Anywhere && g.chance(50); !o.Hard && g.chance(3) {
		o.On = Node(g.nodes + 1) // That node may join later.
	}
	if group := g.one(s.vars, (*variable).isGroup); group != nil && g.chance(60) {
		o.Group = group.id
	}
}

func (g *generator) task(s *script) {
	o := g.newOp(Task)
	g.place(s, &o)
	o.Retries, o.CPU = pick(g, 0, 1, 3, 3), g.chance(50)
	g.submit(s, &o, &script{mayWait: true})
}

// endlessTask adds a task that only a cancellation or the end of its job stops. The cancellation may come from another
// node.
func (g *generator) endlessTask(s *script) {
	o, sleep := g.newOp(Task), g.newOp(Sleep)
	sleep.Duration = Forever
	o.On, o.Isolated, o.Retries, o.Body = g.node(), true, 1, []Op{sleep}
	if s.ops = append(s.ops, o); g.chance(50) {
		return
	}
	if g.chance(70) {
		g.sleep(s)
	}
	cancel := g.newOp(Cancel)
	if cancel.Target, cancel.Force = o.ID, g.chance(50); g.chance(70) {
		s.ops = append(s.ops, cancel)
		return
	}
	other := g.newOp(Task)
	other.On, other.Refs, other.Body = g.node(), []Var{o.ID}, []Op{cancel}
	s.ops = append(s.ops, other)
}

// failingTask adds a task whose error may have a stored part, and drops that error.
func (g *generator) failingTask(s *script) {
	o := g.newOp(Task)
	g.place(s, &o)
	if o.Raises, o.Retries = true, pick(g, 0, 3); g.chance(70) {
		part := g.newOp(Put)
		part.Stored, o.Returns = true, []Var{part.ID}
		o.Body = []Op{part}
	}
	v := s.add(o)
	if s.mayWait && g.chance(70) {
		g.read(s, v)
	}
	g.release(s, v)
}

func (g *generator) actor(s *script) {
	o := g.newOp(Actor)
	g.place(s, &o)
	o.Retries, o.Concurrent, o.Detached = pick(g, 0, 1, 5, 5), g.chance(40), g.chance(30)
	if o.Detached || g.chance(30) {
		o.Name, o.GetIfExists = fmt.Sprint("name", int(o.ID)), g.chance(25)
	}
	if other := g.one(g.named, func(v *variable) bool { return v.op.GetIfExists }); other != nil && g.chance(40) {
		o.Name, o.GetIfExists, o.Concurrent, o.Detached = other.op.Name, true, other.op.Concurrent, other.op.Detached
	}
	v := &variable{id: o.ID, op: o}
	body := &script{actor: v}
	g.fill(s, &o, body)
	s.ops = append(s.ops, o)
	if s.bind(v); o.Name != "" {
		g.named = append(g.named, v)
	}
}

// use makes a script call, read or pass on what it has been given.
func (g *generator) use(s *script, v *variable) {
	switch {
	case g.budget <= 0 || g.chance(25):
	case g.chance(45):
		if s.passOn = v; g.IntN(3) < 2 {
			g.task(s)
		} else {
			g.call(s)
		}
	case v.isActor():
		g.callActor(s, v)
	case v.isGroup():
		g.apply(s, pick(g, Describe, List), v)
	case v.isValue() && s.mayWait:
		if g.chance(50) {
			g.sleep(s)
		}
		g.read(s, v)
	}
}

func (g *generator) call(s *script) {
	if actor := g.one(s.vars, (*variable).isActor); actor != nil {
		g.callActor(s, actor)
	}
}

func (g *generator) callActor(s *script, actor *variable) {
	retries := pick(g, 0, 0, 1, 1, 3)
	for range pick(g, 1, 1, 1, 3) {
		o := g.newOp(Call)
		o.Target, o.Retries = actor.id, retries
		g.submit(s, &o, &script{actor: actor, mayWait: actor.op.Concurrent, vars: slices.Clone(actor.held)})
	}
}

// submit completes a task or a call, and appends it.
func (g *generator) submit(s *script, o *Op, body *script) {
	prompt := g.fill(s, o, body)
	v := &variable{id: o.ID, prompt: prompt && o.Kind == Task && !body.waits}
	if o.Stored = g.chance(30); g.chance(15) {
		o.Items, o.Backpressure = 1+g.IntN(4), body.mayWait && g.chance(40)
		o.Duration = pick(g, 0, 5*time.Millisecond, 200*time.Millisecond)
	} else {
		v.held = g.some(body.vars, pick(g, 0, 1, 1, 2), (*variable).travels)
		o.Returns = ids(v.held)
	}
	v.op = *o
	s.ops = append(s.ops, *o)
	if s.bind(v); s.mayWait && (g.chance(35) || len(v.held) > 0 && g.chance(75)) {
		g.read(s, v)
	}
}

// fill chooses the arguments and the body of an operation. It reports whether all arguments are prompt.
func (g *generator) fill(s *script, o *Op, body *script) (prompt bool) {
	args := g.some(s.vars, pick(g, 0, 0, 0, 1), func(v *variable) bool {
		return v.isValue() && (v.prompt || o.Kind == Task)
	})
	refs := g.some(s.vars, pick(g, 0, 1, 1, 2), (*variable).travels)
	if s.passOn != nil && !slices.Contains(refs, s.passOn) {
		refs = append(refs, s.passOn)
	}
	o.Args, o.Refs, s.passOn = ids(args), ids(refs), nil
	body.bind(refs...)
	for _, v := range args {
		body.bind(v.held...)
	}
	if body.depth = s.depth + 1; body.depth <= depthMax {
		for _, v := range refs {
			g.use(body, v)
		}
		g.extend(body, pick(g, 0, 0, 1, 1, 2))
	}
	if g.chance(35) || o.Kind == Call && g.chance(30) {
		g.sleep(body)
	}
	if body.actor != nil {
		for _, v := range g.some(body.vars, 2, func(v *variable) bool {
			return v.travels() && !slices.Contains(body.actor.held, v)
		}) {
			g.apply(body, Keep, v)
			body.actor.held = append(body.actor.held, v)
		}
	}
	if g.checkpoints && o.Kind == Call && g.chance(50) {
		save := g.newOp(Put)
		save.Checkpoint, save.Stored = true, g.chance(50)
		body.ops = append(body.ops, save)
	}
	o.Body = body.ops
	return !slices.ContainsFunc(args, func(v *variable) bool { return !v.prompt })
}

func (g *generator) get(s *script) {
	if v := g.one(s.vars, func(v *variable) bool { return v.isValue() || v.isStream() }); v != nil && s.mayWait {
		g.read(s, v)
	}
}

func (g *generator) read(s *script, v *variable) {
	if o := g.apply(s, Get, v); v.isStream() {
		o.Items = pick(g, 0, 0, 1)
	}
	s.waits = true
	for _, inside := range slices.DeleteFunc(slices.Clone(v.held), func(held *variable) bool {
		return slices.Contains(s.vars, held)
	}) {
		s.bind(inside)
		g.use(s, inside)
	}
}

func (g *generator) group(s *script) {
	o := g.newOp(Group)
	o.Bundles, o.Packed, o.Detached = 1+g.IntN(3), g.chance(30), g.chance(25)
	s.ops = append(s.ops, o)
	s.bind(&variable{id: o.ID, op: o})
}

func (g *generator) lookup(s *script) {
	if len(g.named) == 0 {
		return
	}
	actor, o := pick(g, g.named...), g.newOp(Lookup)
	if o.Name = actor.op.Name; actor.op.Detached && g.chance(15) {
		o.Kind = Unpickle
	}
	s.ops = append(s.ops, o)
	s.bind(&variable{id: o.ID, op: actor.op, held: slices.Clone(actor.held)})
}

func (g *generator) drop(s *script) {
	if v := g.one(s.vars, func(v *variable) bool { return !v.isGroup() }); v != nil {
		g.release(s, v)
	}
}

func (g *generator) release(s *script, v *variable) {
	g.apply(s, Drop, v)
	s.vars = slices.DeleteFunc(s.vars, func(other *variable) bool { return other == v })
}

// stop kills an actor, cancels a task or removes a group.
func (g *generator) stop(s *script) {
	switch v := g.one(s.vars, func(v *variable) bool { return v.op.Kind != Put }); {
	case v == nil:
	case v.isActor():
		g.apply(s, Kill, v).Force = g.chance(50)
	case v.isGroup():
		g.apply(s, Remove, v)
	default:
		g.apply(s, Cancel, v).Force = v.op.Kind == Task && v.op.Isolated && g.chance(50)
	}
}

func (g *generator) sleep(s *script) {
	o := g.newOp(Sleep)
	o.Duration = time.Duration(pick(g, 2, 20, 200, 500, 1500)) * time.Millisecond
	s.ops = append(s.ops, o)
}
