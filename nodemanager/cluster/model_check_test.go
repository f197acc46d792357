package cluster_test

import (
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/long"
)

// act is something that can happen to a model.
type act struct {
	kind     actKind
	node     uint8
	task     uint8
	to       uint8 // a node
	object   uint8
	refs     objects
	args     objects
	together uint8 // frames that one read brings
}

type actKind uint8

const (
	actPut actKind = iota + 1
	actSubmit
	actGet
	actHold
	actRelease
	actFinish
	actForgo
	actCut
	// The following events happen without any client's action.
	actSend
	actReceive
)

func (a act) String() string {
	with := ""
	if a.args != 0 {
		with += fmt.Sprintf(", with the argument%v", a.args)
	}
	if a.refs != 0 {
		with += fmt.Sprintf(", with refs to%v inside", a.refs)
	}
	switch a.kind {
	case actPut:
		return fmt.Sprintf("the client of node %d puts object %d%s", a.node, a.object, with)
	case actSubmit:
		return fmt.Sprintf("the client of node %d submits task %d, which makes object %d at node %d%s", a.node, a.task,
			a.object, a.to, with)
	case actGet:
		return fmt.Sprintf("the client of node %d gets object %d", a.node, a.object)
	case actHold:
		return fmt.Sprintf("the client of node %d holds object %d", a.node, a.object)
	case actRelease:
		return fmt.Sprintf("the client of node %d releases object %d", a.node, a.object)
	case actFinish:
		return fmt.Sprintf("task %d ends at node %d%s", a.task, a.node, with)
	case actForgo:
		return fmt.Sprintf("node %d gives task %d up", a.node, a.task)
	case actCut:
		return fmt.Sprintf("the link between nodes 0 and %d breaks", a.node)
	case actSend:
		return fmt.Sprintf("node %d forwards task %d", a.node, a.task)
	case actReceive:
		return fmt.Sprintf("node %d reads from node %d", a.to, a.node)
	default:
		return "something unknown"
	}
}

// bounds limits the size of the model.
type bounds struct{ nodes, objects, tasks, cuts, holds uint8 }

// usable returns what the client of a node may use: what it holds, what its tasks were given, and what is inside.
func (m *model) usable(node uint8) objects {
	var s objects
	for o := range m.made {
		if m.objects[node][o].client > 0 {
			s |= 1 << o
		}
	}
	for i := range m.tasks {
		if k := &m.tasks[i]; k.at == node && m.runs(k) {
			s |= k.args | k.inside
		}
	}
	for {
		all := s
		for o := range s.each {
			all |= m.objects[node][o].refs
		}
		if all == s {
			return s
		}
		s = all
	}
}

// runs reports whether a task has begun where it was sent.
func (m *model) runs(k *modelTask) bool { return k.there && m.ready(k.at, k) }

func (m *model) ready(node uint8, k *modelTask) bool {
	for o := range k.args.each {
		if !m.objects[node][o].known {
			return false
		}
	}
	return true
}

// acts returns everything that can happen next.
func (m *model) acts(b bounds) []act {
	var next []act
	yield := func(a act) { next = append(next, a) }
	m.moves(b, yield)
	for node := range b.nodes {
		m.choices(b, node, yield)
	}
	for i := range m.given {
		switch k := &m.tasks[i]; {
		case m.runs(k):
			yield(act{kind: actFinish, task: i, node: k.at})
			for o := range m.usable(k.at).each {
				if !m.inside(o).has(k.result) { // Reference cycles are freed only when their job ends.
					yield(act{kind: actFinish, task: i, node: k.at, refs: 1 << o})
				}
			}
			fallthrough
		case k.phase == forwarded:
			if k.phase == forwarded {
				yield(act{kind: actForgo, task: i, node: k.from})
			}
		}
	}
	for node := uint8(1); node < b.nodes && m.cuts < b.cuts; node++ {
		yield(act{kind: actCut, node: node})
	}
	return next
}

// moves yields what happens by itself.
func (m *model) moves(b bounds, yield func(act)) {
	for i := range m.given {
		if k := &m.tasks[i]; k.phase == queued && m.ready(k.from, k) {
			yield(act{kind: actSend, task: i, node: k.from})
		}
	}
	for node := uint8(1); node < b.nodes; node++ {
		for together := uint8(1); together <= min(2, m.wire(0, node).n); together++ {
			yield(act{kind: actReceive, to: node, together: together})
		}
		for together := uint8(1); together <= min(2, m.wire(node, 0).n); together++ {
			yield(act{kind: actReceive, node: node, together: together})
		}
	}
}

// choices yields what the client of a node can do.
func (m *model) choices(b bounds, node uint8, yield func(act)) {
	usable := m.usable(node)
	for o := range usable.each {
		x := &m.objects[node][o]
		if !x.known && !x.waits {
			yield(act{kind: actGet, node: node, object: o})
		}
		if x.client < b.holds {
			yield(act{kind: actHold, node: node, object: o})
		}
		if x.client > 0 {
			yield(act{kind: actRelease, node: node, object: o})
		}
	}
	if m.made == b.objects || node > 0 && !m.busy(node) {
		return
	}
	yield(act{kind: actPut, node: node, object: m.made})
	for o := range usable.each {
		yield(act{kind: actPut, node: node, object: m.made, refs: 1 << o})
	}
	if m.given == b.tasks {
		return
	}
	for to := range b.nodes {
		if to == node || to > 0 && node > 0 {
			continue
		}
		a := act{kind: actSubmit, node: node, to: to, object: m.made, task: m.given}
		yield(a)
		for o := range usable.each {
			a.args, a.refs = 1<<o, 0
			yield(a)
			a.args, a.refs = 0, 1<<o
			yield(a)
		}
	}
}

// inside returns an object and all that can be reached through its value.
func (m *model) inside(o uint8) objects {
	s := objects(1) << o
	for {
		all := s
		for node := range m.objects {
			for i := range s.each {
				all |= m.objects[node][i].refs
			}
		}
		if all == s {
			return s
		}
		s = all
	}
}

// busy reports whether a node runs anything: else it has no client.
func (m *model) busy(node uint8) bool {
	return slices.ContainsFunc(m.tasks[:], func(k modelTask) bool { return k.at == node && m.runs(&k) })
}

// do applies an event. It returns the invariant that the event breaks, if any, and whether the frames fit on the wires.
func (m *model) do(a act, f flaw) (wrong string, room bool) {
	t := &turn{model: m, flaw: f, node: a.node}
	switch a.kind {
	case actPut:
		m.made++
		*t.at(a.object) = modelObject{live: true, known: true, refs: a.refs, client: 1}
	case actSubmit:
		m.made++
		m.given++
		*t.at(a.object) = modelObject{live: true, client: 1}
		m.tasks[a.task] = modelTask{
			phase: queued, from: a.node, at: a.to, result: a.object, args: a.args, inside: a.refs,
		}
		for o := range a.args.each {
			t.requestFromOwner(o)
		}
	case actGet:
		x := t.at(a.object)
		x.waits, x.asked = true, x.asked|1<<a.node
		t.requestFromOwner(a.object)
	case actHold:
		t.at(a.object).client++
	case actRelease:
		t.at(a.object).client--
	case actFinish:
		t.finish(a.task, a.refs)
	case actForgo:
		m.tasks[a.task].phase = abandoned
		t.resolve(m.tasks[a.task].result, 0, true)
	case actCut:
		m.cut(t, a.node)
	case actSend:
		t.submit(a.task)
	case actReceive:
		t.node = a.to
		w := m.wire(a.node, a.to)
		for range a.together {
			f := w.frames[0]
			copy(w.frames[:], w.frames[1:])
			w.n--
			w.frames[w.n] = frame{}
			t.receive(a.node, f)
		}
	}
	t.end()
	for i := range m.tasks {
		if k := &m.tasks[i]; k.phase == over && !k.there {
			*k = modelTask{phase: over} // what it was makes no difference any more
		}
	}
	return t.wrong, !t.full
}

// cut breaks a link. The frames in flight are lost, and the node without the driver drops all its state of the job.
func (m *model) cut(t *turn, node uint8) {
	m.cuts++
	*m.wire(0, node), *m.wire(node, 0) = wireOf{}, wireOf{}
	m.objects[node] = [modelObjects]modelObject{}
	t.node = 0
	t.lose(node)
}

// wrong returns the invariant that a state breaks.
func (m *model) wrong(b bounds) string {
	for node := range b.nodes {
		for o := range m.usable(node).each {
			if !m.reaches(node, o) {
				return fmt.Sprintf("the client of node %d may use object %d, which nobody has any more", node, o)
			}
		}
	}
	quiet := true
	m.moves(b, func(act) { quiet = false })
	if !quiet {
		return ""
	}
	return m.wrongWhenQuiet(b)
}

// reaches reports whether a node has the outcome of an object, or will be told.
func (m *model) reaches(node, o uint8) bool {
	x := &m.objects[node][o]
	switch {
	case !x.live:
		return false
	case x.known || !x.borrowed:
		return true
	case !x.tracked:
		return false
	}
	w := m.wire(x.owner, node)
	for _, f := range w.frames[:w.n] {
		if f.id == o && (f.kind == valueFrame || f.kind == errorFrame) {
			return true
		}
	}
	return m.reaches(x.owner, o)
}

// wrongWhenQuiet looks for leaked objects, and for waiters whose outcome never arrives.
func (m *model) wrongWhenQuiet(b bounds) string {
	var reached [modelNodes]objects
	for node := range b.nodes {
		for o := range m.made {
			if x := &m.objects[node][o]; x.client > 0 {
				reached[node] |= 1 << o
			}
		}
	}
	for i := range m.given {
		k := &m.tasks[i]
		if k.there {
			reached[k.at] |= k.args | k.inside | 1<<k.result
		}
		if k.phase == queued || k.phase == forwarded || k.phase == abandoned {
			reached[k.from] |= k.args | k.inside
		}
		if k.phase == queued || k.phase == forwarded {
			reached[k.from] |= 1 << k.result
		}
	}
	for changed := true; changed; {
		before := reached
		for node := range b.nodes {
			for o := range reached[node].each {
				x := &m.objects[node][o]
				reached[node] |= x.refs
				if x.held {
					reached[x.owner] |= 1 << o
				}
				if x.lender > 0 {
					reached[x.lender-1] |= 1 << o
				}
			}
		}
		changed = before != reached
	}
	for node := range b.nodes {
		for o := range m.made {
			x := &m.objects[node][o]
			if x.live && !reached[node].has(o) {
				return fmt.Sprintf("node %d keeps object %d, which nobody can use", node, o)
			}
			if x.waits && (x.known || !m.comes(node, o)) {
				return fmt.Sprintf("the client of node %d waits for object %d, which does not come", node, o)
			}
		}
	}
	for i := range m.given {
		for o := range m.tasks[i].args.each {
			if k := &m.tasks[i]; k.there && !m.comes(k.at, o) {
				return fmt.Sprintf("task %d waits at node %d for object %d, which does not come", i, k.at, o)
			}
		}
	}
	return ""
}

// comes reports whether a node will have the outcome of an object, when nothing is on its way.
func (m *model) comes(node, o uint8) bool {
	x := &m.objects[node][o]
	if x.known {
		return true
	}
	if x.borrowed {
		return x.tracked && m.objects[x.owner][o].asked.has(node) && m.comes(x.owner, o)
	}
	return slices.ContainsFunc(m.tasks[:], func(k modelTask) bool {
		return k.result == o &&
			(k.there && k.at == node || k.from == node && (k.phase == queued || k.phase == forwarded))
	})
}

// explore visits all states within the bounds, breadth first. It returns the number of states, and the shortest path to
// a broken invariant if there is one.
func explore(b bounds, f flaw) (states int, story []string) {
	type way struct {
		from int32 // the way to the state before
		last act
	}
	ways := []way{{from: -1}}
	level, seed, seen := []model{{}}, maphash.MakeSeed(), make(map[uint64]struct{})
	for len(level) > 0 {
		first := len(ways) - len(level) // the way to the first state of the level
		var next []model
		for i, before := range level {
			for _, a := range before.acts(b) {
				m := before
				wrong, room := m.do(a, f)
				if !room {
					continue
				}
				if wrong == "" {
					hash := maphash.Comparable(seed, m)
					if _, ok := seen[hash]; ok {
						continue
					}
					seen[hash] = struct{}{}
					wrong = m.wrong(b)
				}
				ways, next = append(ways, way{int32(first + i), a}), append(next, m)
				if wrong == "" {
					continue
				}
				story = []string{wrong}
				for w := ways[len(ways)-1]; w.from >= 0; w = ways[w.from] {
					story = append(story, w.last.String())
				}
				slices.Reverse(story)
				return len(ways), story
			}
		}
		level = next
	}
	return len(ways), nil
}

func TestNodesHoldWhatIsUsed(t *testing.T) {
	t.Parallel()
	all := []bounds{{nodes: 2, objects: 2, tasks: 2, cuts: 1, holds: 1}}
	if long.Enabled() {
		all = []bounds{{nodes: 3, objects: 2, tasks: 2, cuts: 1, holds: 1}, {nodes: 2, objects: 3, tasks: 2, holds: 1}}
	}
	for _, b := range all {
		n, story := explore(b, sound)
		t.Logf("%+v: %d states", b, n)
		if story != nil {
			t.Errorf("the shortest way to what must not happen:\n  %s", strings.Join(story, "\n  "))
		}
	}
}

func TestTheCheckerFindsFlaws(t *testing.T) {
	t.Parallel()
	for f := sound + 1; f < flaws; f++ {
		b := bounds{nodes: 2, objects: 2, tasks: 2, holds: 1}
		if f >= keepsLent {
			if b.objects++; !long.Enabled() {
				break
			}
		}
		_, story := explore(b, f)
		if story == nil {
			t.Errorf("flaw %d is not found", f)
		}
		t.Logf("flaw %d:\n  %s", f, strings.Join(story, "\n  "))
	}
}
