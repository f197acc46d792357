package scenario

import (
	"slices"
	"time"
)

// This file generates the family of seeds in which many nodes read the same values over slow links.

// FirstBroadcastSeed is the first seed of that family. tools/make/simulator.mk repeats it.
const FirstBroadcastSeed = 2_000_000_000_001

const (
	// BulkyBytes is the size of a bulky value. It is large enough for a chain of readers, and fits into one frame.
	BulkyBytes = 480 << 10
	// usualRate and slowRate are the rates of links, in bytes per second.
	usualRate, slowRate = 1 << 20, 300 << 10
)

// IsBroadcastSeed reports whether a seed belongs to the family.
func IsBroadcastSeed(seed uint64) bool {
	return seed >= FirstBroadcastSeed && seed < FirstSpeculationSeed
}

// broadcastProgram lets all nodes read a few bulky values at once, while faults hit the origin and the relays.
func (g *generator) broadcastProgram(s *Scenario) {
	g.nodes = 5 + g.IntN(3)
	s.Nodes, s.LinkRates = g.nodes, slices.Repeat([]int{usualRate}, g.nodes)
	if g.chance(60) {
		s.LinkRates[g.node()-1] = slowRate
	}
	driver, origin, body := pick(g, 1, g.node()), g.node(), new(script)
	var values []*variable
	for range pick(g, 1, 1, 1, 2, 3) {
		o := g.newOp(pick(g, Task, Task, Task, Put))
		if o.Stored, o.Bulky = true, true; o.Kind == Task {
			o.On, o.Retries = origin, pick(g, 0, 3, 3, 3)
		}
		values = append(values, body.add(o))
	}
	g.pause(body, 200*time.Millisecond)
	var readers []*variable
	for _, i := range g.Perm(g.nodes) {
		reader := g.newOp(Task)
		reader.On, reader.Retries, reader.Args = Node(i+1), 3, ids(values)
		if g.chance(15) { // The reader gets the refs from another borrower.
			parent, get := g.newOp(Task), g.newOp(Get)
			parent.On, parent.Retries, parent.Refs, get.Target = g.node(), 3, ids(values), reader.ID
			parent.Body = []Op{reader, get}
			reader = parent
		}
		if readers = append(readers, body.add(reader)); g.chance(15) {
			g.pause(body, 100*time.Millisecond)
		}
	}
	trigger := g.pause(body, 10*time.Millisecond)
	for range pick(g, 0, 1, 1, 1, 2) {
		f := Fault{
			Kind:    pick(g, KillNode, KillNode, PowerOff, PowerOff, Pause, Cut, Reset, Drain),
			Trigger: trigger, Run: 1, Node: pick(g, origin, g.otherNode(driver)), Peer: g.node(),
			Delay: time.Duration(g.IntN(600)) * time.Millisecond,
		}
		f.Duration = g.duration(f.Kind)
		s.Faults = append(s.Faults, f)
	}
	for _, reader := range readers {
		g.apply(body, Get, reader)
	}
	body.ops = append(body.ops, g.newOp(Settle))
	for _, v := range values {
		g.apply(body, Get, v)
	}
	s.Jobs = []Job{{Node: driver, Script: body.ops}}
}
