package cluster_test

import (
	"fmt"
	"math/bits"
	"strings"
)

// This is a model of reference counting between nodes (docs/internals/protocol/nodes.md). It covers the decisions of
// objects.Table, remoteobjects.Table and forward.Spillback, but not bytes, credit or scheduling. This file has the
// rules. model_check_test.go lists the possible events and the invariants, and explores all states.
// model_replay_test.go replays the same events on real nodes.
//
// Node 0 is the driver's node and has a link to every other node. On each node, one client represents all processes. It
// may use the objects that it holds, the arguments of the node's tasks, and the refs inside their values. A model is
// one state of the whole system. It has no pointers, so the checker can copy it to try an event, and can compare two
// states with ==.
//
// A node works in turns, as the real node does under its lock. In a turn it handles the frames of one read, or one
// request of its client. It then releases the remote objects that are no longer needed. The methods find, hold,
// release, requestFromOwner and adopt of turn model objects.Table.Find, and the methods hold, Release, RequestFromOwner
// and AdoptResult of remoteobjects.Table.

const (
	modelNodes   = 3
	modelObjects = 3
	modelTasks   = 2
	modelWire    = 4 // the maximum of frames in flight in one direction; states with more are not explored
)

// objects is a set of objects, nodes one of nodes.
type (
	objects uint8
	nodes   uint8
)

func (s objects) has(o uint8) bool { return s>>o&1 != 0 }

func (s nodes) has(n uint8) bool { return s>>n&1 != 0 }

// each yields the members.
func (s objects) each(yield func(uint8) bool) {
	for ; s != 0; s &= s - 1 {
		if !yield(uint8(bits.TrailingZeros8(uint8(s)))) {
			return
		}
	}
}

// modelObject is what a node knows of an object.
type modelObject struct {
	live     bool
	borrowed bool // another node produces the object
	known    bool // it has its outcome
	lost     bool // which is an error
	sought   bool // the object was requested from its owner, or the owner sends it without a request
	waits    bool // the client has asked for it
	refs     objects
	client   uint8 // holds of the node's client
	peers    [modelNodes]uint8
	lender   uint8 // one more than the node at which there is a separate lasting hold, or 0
	runsFor  uint8 // one more than the node that has forwarded the object's task to this node, or 0
	root     uint8 // the node at which the holds end, if the object is borrowed or has a lender
	asked    nodes // that will be told the outcome, this one for its client

	// These fields describe the object's owner. They outlive the object until all frames of the same read are handled.
	tracked bool
	held    bool
	lasting bool
	owner   uint8
}

// phase is how far a task is, for the node that submitted it.
type phase uint8

const (
	unused    phase = iota
	queued          // it waits for its arguments, or for room
	forwarded       // another node runs the task
	abandoned       // the owner no longer wants the outcome, but another node may still run the task
	over
)

// modelTask is a task that another node runs.
type modelTask struct {
	phase    phase
	there    bool // the node that runs it has it
	from, at uint8
	result   uint8
	args     objects
	inside   objects // refs in its arguments
}

// frame is a message between nodes.
type frame struct {
	kind  frameKindOf
	id    uint8 // of an object or a task
	refs  objects
	roots [modelObjects]uint8 // for each object that the frame names, the node at which its holds end
}

type frameKindOf uint8

const (
	submitFrame frameKindOf = iota + 1
	outcomeFrame
	valueFrame
	errorFrame
	holdFrame
	releaseFrame
	getFrame
	lenderLetter // only a letter: it becomes a releaseFrame for a lender
)

func (s objects) String() string {
	var b strings.Builder
	for o := range s.each {
		fmt.Fprintf(&b, " %d", o)
	}
	return b.String()
}

// wireOf is one direction of a link.
type wireOf struct {
	frames [modelWire]frame
	n      uint8
}

// model is a state of all nodes and links.
type model struct {
	objects [modelNodes][modelObjects]modelObject
	tasks   [modelTasks]modelTask
	wires   [2][modelNodes]wireOf // from node 0 to each, and back
	made    uint8                 // objects
	given   uint8                 // tasks
	cuts    uint8
}

// wire returns the direction of a link from a node to another one.
func (m *model) wire(from, to uint8) *wireOf {
	if from == 0 {
		return &m.wires[0][to]
	}
	return &m.wires[1][from]
}

// flaw is a rule that the model's nodes break on purpose, to show that the checker detects it.
type flaw uint8

const (
	sound            flaw = iota
	holdsNothing          // a node does not hold a ref that it sees for the first time
	releasesEarly         // a node releases a result before it holds the refs inside
	lendsNothing          // the owner releases a task's arguments as soon as they are sent
	forgetsAbandoned      // the owner does not release the result of an abandoned task
	dropsAbandoned        // the owner releases the arguments of an abandoned task at once
	neverReleases         // a node drops an object without sending a Release
	waitsForOther         // a waiter is forgotten when the task that produces its object arrives
	// These take three objects to show.
	keepsLent     // an argument goes back to its owner without its value
	confusesFreed // an object that arrives again while it is being freed is confused with the freed one
	holdsTwice    // a node takes another hold each time that it sees a ref
	flaws
)

// turn is one node's work on the frames of one read, or on one request of its client.
type turn struct {
	*model
	flaw  flaw
	node  uint8
	later []letter
	roots [modelObjects]uint8 // of the frame that is being handled
	full  bool                // a frame had no room
	wrong string              // the first thing that must not happen
}

// letter is a message that is sent at the end of a turn. It has the outcome of a task or of an object, or reports that
// an object was freed.
type letter struct {
	frame
	to uint8
}

func (t *turn) violates(format string, args ...any) {
	if t.wrong == "" {
		t.wrong = fmt.Sprintf(format, args...)
	}
}

func (t *turn) at(o uint8) *modelObject { return &t.objects[t.node][o] }

func (t *turn) send(to uint8, f frame) {
	w := t.wire(t.node, to)
	if w.n == modelWire {
		t.full = true
		return
	}
	named := f.refs
	if f.kind == submitFrame {
		named = t.tasks[f.id].args | t.tasks[f.id].inside
	}
	for o := range named.each {
		f.roots[o] = t.rootOf(o)
	}
	w.frames[w.n] = f
	w.n++
}

// rootOf models remoteobjects.Table.OwnerElsewhere.
func (t *turn) rootOf(o uint8) uint8 {
	if x := t.at(o); x.lender > 0 || x.borrowed && x.tracked {
		return x.root
	}
	return t.node
}

// needed reports whether anything at the node holds an object.
func (t *turn) needed(o uint8) bool {
	x := t.at(o)
	if x.client > 0 || x.peers != [modelNodes]uint8{} || !x.known && !x.borrowed {
		return true
	}
	for i := range t.objects[t.node] {
		if c := &t.objects[t.node][i]; c.live && c.refs.has(o) {
			return true
		}
	}
	for i := range t.tasks {
		k := &t.tasks[i]
		if !(k.args | k.inside).has(o) {
			continue
		}
		if k.there && k.at == t.node || k.from == t.node && t.lends(k.phase) {
			return true
		}
	}
	return false
}

// lends reports whether the node that submitted a task keeps its arguments.
func (t *turn) lends(p phase) bool {
	switch p {
	case queued:
		return true
	case forwarded:
		return t.flaw != lendsNothing
	case abandoned:
		return t.flaw != dropsAbandoned
	case unused, over:
	}
	return false
}

// drop frees what nothing holds any more.
func (t *turn) drop() {
	for again := true; again; {
		again = false
		for i := range t.made {
			x := t.at(i)
			lender := x.lender
			switch {
			case !x.live:
				continue
			case !t.needed(i):
				*x = modelObject{tracked: x.tracked, held: x.held, lasting: x.lasting, owner: x.owner}
				t.later = append(t.later, letter{kind: releaseFrame, id: i})
				again = true
			case lender > 0 && t.onlyOwnerHolds(i):
				x.lender = 0
			}
			if x.lender != lender {
				t.later = append(t.later, letter{frame{kind: lenderLetter, id: i}, lender - 1})
			}
		}
	}
}

// onlyOwnerHolds models remoteobjects.Lenders.OnReleased.
func (t *turn) onlyOwnerHolds(o uint8) bool {
	x := t.at(o)
	if x.runsFor == 0 {
		return false
	}
	holds := x.peers[x.runsFor-1]
	x.peers[x.runsFor-1] = 0
	defer func() { x.peers[x.runsFor-1] = holds }()
	return !t.needed(o)
}

// end sends the turn's messages in the order in which they arose.
func (t *turn) end() {
	t.drop()
	for len(t.later) > 0 {
		l := t.later[0]
		t.later = t.later[1:]
		switch {
		case l.kind == lenderLetter:
			t.send(l.to, frame{kind: releaseFrame, id: l.id})
		case l.kind != releaseFrame:
			t.send(l.to, l.frame)
		case !t.at(l.id).live || t.flaw == confusesFreed: // else it has come again
			t.release(l.id)
		}
		if l.kind == outcomeFrame && l.refs == 0 {
			t.at(t.tasks[l.id].result).peers[l.to]-- // the other node has all of it
			t.drop()
		}
	}
}

// hold models remoteobjects.Table.hold.
func (t *turn) hold(o uint8) {
	if x := t.at(o); !x.held && t.flaw != holdsNothing {
		x.held = true
		t.send(x.owner, frame{kind: holdFrame, id: o})
	}
}

// release models remoteobjects.Table.Release.
func (t *turn) release(o uint8) {
	x := t.at(o)
	if x.held && t.flaw != neverReleases {
		t.send(x.owner, frame{kind: releaseFrame, id: o})
	}
	x.tracked, x.held, x.lasting, x.owner = false, false, false, 0
}

// find is what a node does with a ref that another one sends.
func (t *turn) find(from, o uint8, lent bool) {
	x := t.at(o)
	if x.live {
		if t.flaw == holdsTwice && x.tracked {
			t.send(x.owner, frame{kind: holdFrame, id: o})
		}
		if !lent {
			t.holdIfKept(from, o)
		}
		return
	}
	if t.flaw == confusesFreed {
		x.held = false
	}
	if !x.held {
		x.owner = from
	}
	if x.root = t.roots[o]; x.root == t.node { // This node has freed the object, and the peer has a copy.
		x.root = from
	}
	x.live, x.borrowed, x.tracked, x.sought, x.lasting = true, true, true, lent, !lent
	if !lent {
		t.hold(o)
	}
}

// holdIfKept models remoteobjects.Table.holdIfKept.
func (t *turn) holdIfKept(from, o uint8) {
	x := t.at(o)
	others := x.peers
	if x.runsFor > 0 {
		others[x.runsFor-1] = 0
	}
	switch {
	case x.lasting, x.lender > 0, x.borrowed && !x.tracked, t.roots[o] == t.node:
	case x.borrowed && x.owner == from:
		t.hold(o)
		x.lasting = true
	case x.borrowed, x.runsFor > 0 && others == [modelNodes]uint8{}:
		x.lender, x.root = from+1, t.roots[o]
		t.send(from, frame{kind: holdFrame, id: o})
	}
}

// requestFromOwner asks the owner of an object for its outcome.
func (t *turn) requestFromOwner(o uint8) {
	if x := t.at(o); x.borrowed && !x.known && !x.sought {
		x.sought = true
		if !x.tracked {
			t.violates("node %d does not know who has object %d", t.node, o)
			return
		}
		t.send(x.owner, frame{kind: getFrame, id: o})
	}
}

// news is the outcome of an object.
func (t *turn) news(o uint8) frame {
	if x := t.at(o); !x.lost {
		return frame{kind: valueFrame, id: o, refs: x.refs}
	}
	return frame{kind: errorFrame, id: o}
}

// resolve gives an object its outcome, and tells those who have asked.
func (t *turn) resolve(o uint8, refs objects, lost bool) {
	x := t.at(o)
	x.known, x.lost, x.refs = true, lost, refs
	for n := range uint8(modelNodes) {
		switch {
		case !x.asked.has(n):
		case n == t.node:
			x.waits = false
		default:
			t.later = append(t.later, letter{t.news(o), n})
		}
	}
	x.asked = 0
}

// receive handles one frame.
func (t *turn) receive(from uint8, f frame) {
	t.roots = f.roots
	switch f.kind {
	case submitFrame:
		t.begin(&t.tasks[f.id])
	case outcomeFrame:
		t.outcome(&t.tasks[f.id], f)
	default:
		t.hear(from, f, t.at(f.id))
	}
	t.drop() // also what came and nobody here needs
}

// hear handles a frame about an object.
func (t *turn) hear(from uint8, f frame, x *modelObject) {
	switch f.kind {
	case valueFrame, errorFrame:
		if x.live && x.borrowed && !x.known {
			for r := range f.refs.each {
				t.find(from, r, false)
			}
			t.resolve(f.id, f.refs, f.kind == errorFrame)
		}
	case holdFrame:
		if x.live {
			x.peers[from]++
		} else {
			t.violates("node %d holds object %d at node %d, where it is gone", from, f.id, t.node)
		}
	case releaseFrame:
		if x.live && x.peers[from] > 0 {
			x.peers[from]--
		} else {
			t.violates("node %d releases object %d at node %d, where it does not hold it", from, f.id, t.node)
		}
	case getFrame:
		switch {
		case !x.live:
			t.violates("node %d asks for object %d at node %d, where it is gone", from, f.id, t.node)
		case x.known:
			t.later = append(t.later, letter{t.news(f.id), from})
		default:
			t.requestFromOwner(f.id)
			x.asked |= 1 << from
		}
	default:
		panic("a frame of no kind")
	}
}

// begin takes a task from another node.
func (t *turn) begin(k *modelTask) {
	t.adopt(k.result)
	t.at(k.result).peers[k.from]++
	t.at(k.result).runsFor = k.from + 1
	for o := range k.args.each {
		t.find(k.from, o, true)
	}
	for o := range k.inside.each {
		t.find(k.from, o, false)
	}
	k.there = true
}

// adopt registers the result of a forwarded task. A client may already wait for that object, which this node now
// produces.
func (t *turn) adopt(o uint8) {
	x := t.at(o)
	if t.flaw == waitsForOther {
		x.asked = 0
	}
	if x.live && x.lasting && x.held && x.lender == 0 {
		x.lender, x.held = x.owner+1, false
	}
	t.release(o)
	x.live, x.borrowed, x.sought = true, false, false
}

// submit sends a task to the node that runs it, with the values of its arguments.
func (t *turn) submit(number uint8) {
	k := &t.tasks[number]
	k.phase = forwarded
	t.send(k.at, frame{kind: submitFrame, id: number})
	for o := range k.args.each {
		if x := t.at(o); !x.tracked || x.owner != k.at || !x.held && t.flaw != keepsLent {
			t.send(k.at, t.news(o))
		}
	}
}

// finish ends a task at the node that runs it.
func (t *turn) finish(number uint8, refs objects) {
	k := &t.tasks[number]
	t.resolve(k.result, refs, false)
	k.there = false
	if k.phase == forwarded || k.phase == abandoned {
		t.later = append(t.later, letter{frame{kind: outcomeFrame, id: number, refs: refs}, k.from})
	}
}

// outcome receives a task's outcome from the node that ran it.
func (t *turn) outcome(k *modelTask, f frame) {
	back := frame{kind: releaseFrame, id: k.result}
	if k.phase == abandoned {
		if f.refs != 0 && t.flaw != forgetsAbandoned {
			t.send(k.at, back)
		}
		k.phase = over
		return
	}
	if f.refs != 0 && t.flaw == releasesEarly {
		t.send(k.at, back)
	}
	for r := range f.refs.each {
		t.find(k.at, r, false)
	}
	t.resolve(k.result, f.refs, false)
	if f.refs != 0 && t.flaw != releasesEarly {
		t.send(k.at, back)
	}
	k.phase = over
}

// lose deals with the end of the link to another node.
func (t *turn) lose(other uint8) {
	for i := range t.tasks {
		switch k := &t.tasks[i]; {
		case k.from == other:
			k.phase = over // it may still run here
		case k.at != other:
		case k.phase == forwarded:
			k.phase, k.there = queued, false // it runs again
		case k.phase == abandoned:
			k.phase, k.there = over, false
		}
	}
	for o := range t.made {
		x := t.at(o)
		x.peers[other], x.asked = 0, x.asked&^(1<<other)
		if x.lender == other+1 {
			x.lender = 0
		}
		if x.runsFor == other+1 {
			x.runsFor = 0
		}
		if x.tracked && x.owner == other {
			x.tracked, x.held, x.lasting = false, false, false
			if x.live && !x.known {
				t.resolve(o, 0, true)
			}
		}
	}
}
