package ownertransfer

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/tests/framework/long"
)

// This is a model checker for transfers that overlap. The new owner borrows the results of tasks from two nodes, and
// loses both. The checker runs the real Object and Transfer through every layout of the objects and every order of the
// events. The model stands in for the node manager, and calls the package as recovery.OwnerTransfers does. The
// invariants are:
//
//   - An object does not fail while an unfinished transfer can still replay it.
//   - A task is resubmitted at most once, and only if each of its arguments is available or may still become so.
//   - An object that awaits an owner belongs to an unfinished transfer, so no reader waits forever.

const owners = 2

// layout describes one borrowed object.
type layout struct {
	Owner    int
	Recorded [owners]bool // which nodes have written a record of it
	Needs    []int        // the earlier objects that are its arguments
}

// step is an event of the model.
type step struct {
	kind   stepKind
	node   int
	object int
}

type stepKind uint8

const (
	loseNode stepKind = iota
	finishTransfer
	findCopy
)

func (s step) String() string {
	return [...]string{
		loseNode:       fmt.Sprintf("node %d is lost", s.node),
		finishTransfer: fmt.Sprintf("the records of node %d are replayed", s.node),
		findCopy:       fmt.Sprintf("node %d reports a copy of object %d", s.node, s.object),
	}[s.kind]
}

// flaw is a rule that the model breaks on purpose, to show that the checker detects it.
type flaw uint8

const (
	sound            flaw = iota
	ignoresOthers         // a replay does not wait for an argument that another transfer may recover
	firstEndFails         // the first transfer that ends fails an object, although another one has it too
	forgetsToEnd          // a transfer does not send TransferEnded
	waitsForAnything      // a replay accepts an argument that nobody will produce
	flaws
)

type borrowed struct {
	Object
	layout
	source        int // the node from which it is borrowed now
	owned, failed bool
}

// model is the new owner.
type model struct {
	flaw      flaw
	objects   []borrowed
	lost      [owners]bool
	finished  [owners]bool
	wanted    [owners][]int
	replaying int // the node whose records are being replayed
	violation string
}

func objectID(i int) id.Object { return id.Task{byte(i + 1)}.Object(0) }

func (m *model) violates(format string, args ...any) {
	if m.violation == "" {
		m.violation = fmt.Sprintf(format, args...)
	}
}

// active reports whether the transfer from a node is unfinished and includes an object.
func (m *model) active(node, object int) bool {
	return !m.finished[node] && slices.Contains(m.wanted[node], object)
}

func (m *model) available(object int) bool {
	o := &m.objects[object]
	return o.owned || !o.failed && !o.AwaitsOwner()
}

// recoverable reports whether an unfinished transfer has the record of an object, and all its arguments are available
// or recoverable.
func (m *model) recoverable(object int) bool {
	o := &m.objects[object]
	recorded := m.active(0, object) && o.Recorded[0] || m.active(1, object) && o.Recorded[1]
	return recorded && !o.failed &&
		!slices.ContainsFunc(o.Needs, func(need int) bool { return !m.available(need) && !m.recoverable(need) })
}

func (m *model) Has(oid id.Object) bool { return m.available(int(oid[0] - 1)) }

func (m *model) InOtherTransfer(oid id.Object) bool {
	object := int(oid[0] - 1)
	return m.flaw == waitsForAnything ||
		m.flaw != ignoresOthers && m.objects[object].AwaitsOwner() && m.active(1-m.replaying, object)
}

func (m *model) PutValue(id.Object, []byte) bool { return false }

func (m *model) RestartActor(id.Actor, uint32, *mobulav1.Template, []byte) bool { return false }

func (m *model) ResubmitTask(tid id.Task, _ *mobulav1.Template, _ []byte) bool {
	object := int(tid[0] - 1)
	o := &m.objects[object]
	if o.failed {
		return false
	}
	if o.owned {
		m.violates("object %d is replayed twice", object)
	}
	for _, need := range o.Needs {
		if !m.available(need) && !m.active(1-m.replaying, need) {
			m.violates("object %d is replayed, and nobody will produce its argument %d", object, need)
		}
	}
	o.owned = true
	return true
}

func (m *model) records(node int) Loaded {
	template := TemplateID(id.Job{}, "function")
	encoded, err := (&mobulav1.Template{Kind: mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION}).MarshalVT()
	if err != nil {
		panic(err)
	}
	records := Loaded{template: {Template: encoded}}
	for i, o := range m.objects {
		if o.Recorded[node] {
			r := &mobulav1.Will{Submit: []byte("spec"), Needs: slices.Clone(template[:])}
			for _, need := range o.Needs {
				oid := objectID(need)
				r.Needs = append(r.Needs, oid[:]...)
			}
			records[objectID(i)] = r
		}
	}
	return records
}

// next returns the events that can happen now.
func (m *model) next() (steps []step) {
	for node := range owners {
		if m.lost[node] {
			if !m.finished[node] {
				steps = append(steps, step{kind: finishTransfer, node: node})
			}
			continue
		}
		steps = append(steps, step{kind: loseNode, node: node})
		for i := range m.objects {
			if o := &m.objects[i]; !o.owned && o.AwaitsOwner() {
				steps = append(steps, step{kind: findCopy, node: node, object: i})
			}
		}
	}
	return steps
}

func (m *model) do(s step) {
	switch s.kind {
	case loseNode:
		m.lost[s.node] = true
		for i := range m.objects {
			if o := &m.objects[i]; !o.owned && o.source == s.node {
				o.Apply(OwnerLost)
				m.wanted[s.node] = append(m.wanted[s.node], i)
			}
		}
	case findCopy:
		if o := &m.objects[s.object]; o.Apply(CopyFound) == UseCopy {
			o.source = s.node
		}
	case finishTransfer:
		m.finish(s.node)
	}
	for i := range m.objects {
		if o := &m.objects[i]; !o.owned {
			if err := o.Check(!m.lost[o.source], m.active(0, i) || m.active(1, i)); err != nil {
				m.violates("object %d: %v", i, err)
			}
		}
	}
}

func (m *model) finish(node int) {
	recoverable := make([]bool, len(m.objects))
	for i := range recoverable {
		recoverable[i] = m.recoverable(i)
	}
	var t Transfer
	m.replaying = node
	t.Begin(m.records(node))
	for _, i := range m.wanted[node] {
		t.Admit(objectID(i), &m.objects[i].Object)
	}
	for _, i := range m.wanted[node] {
		t.Replay(m, objectID(i))
	}
	for _, i := range m.wanted[node] {
		o := &m.objects[i]
		if o.owned || m.flaw == forgetsToEnd {
			continue
		}
		if o.Apply(TransferEnded) == Fail || m.flaw == firstEndFails && o.AwaitsOwner() {
			if o.failed = true; recoverable[i] {
				m.violates("object %d fails, although it can be replayed", i)
			}
		}
	}
	t.End()
	m.finished[node] = true
}

// explore tries every order of events from this state on. It returns the number of states, and the events that lead to
// a violation.
func (m *model) explore() (states int, story []string) {
	for _, s := range m.next() {
		after := *m
		after.objects = slices.Clone(m.objects)
		after.do(s)
		if after.violation != "" {
			return states, []string{s.String(), after.violation}
		}
		more, rest := after.explore()
		if states += 1 + more; rest != nil {
			return states, append([]string{s.String()}, rest...)
		}
	}
	return states, nil
}

// check explores every layout that adds count objects to the given ones.
func check(f flaw, objects []borrowed, count int) (states int, story []string) {
	if count == 0 {
		if states, story = (&model{flaw: f, objects: objects}).explore(); story != nil {
			for i, o := range slices.Backward(objects) {
				story = slices.Insert(story, 0, fmt.Sprintf("object %d is %+v", i, o.layout))
			}
		}
		return states, story
	}
	for bits := range 8 << len(objects) {
		l := layout{Owner: bits & 1, Recorded: [owners]bool{bits&2 != 0, bits&4 != 0}}
		for need := range objects {
			if bits&(8<<need) != 0 {
				l.Needs = append(l.Needs, need)
			}
		}
		more, story := check(f, append(slices.Clip(objects), borrowed{layout: l, source: l.Owner}), count-1)
		if states += more; story != nil {
			return states, story
		}
	}
	return states, nil
}

func TestOverlappingTransfersFailNoObjectTooEarly(t *testing.T) {
	t.Parallel()
	objects := long.Size(2, 3)
	states, story := check(sound, nil, objects)
	t.Logf("%d states", states)
	if story != nil {
		t.Errorf("an invariant is broken:\n  %s", strings.Join(story, "\n  "))
	}
}

func TestTheCheckerFindsFlaws(t *testing.T) {
	t.Parallel()
	for f := sound + 1; f < flaws; f++ {
		_, story := check(f, nil, 2)
		if story == nil {
			t.Errorf("flaw %d is not found", f)
		}
		t.Logf("flaw %d:\n  %s", f, strings.Join(story, "\n  "))
	}
}
