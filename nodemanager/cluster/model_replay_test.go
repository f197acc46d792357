package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/remoteobjects"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// Two real nodes replay the events of the model and must match its state after each step. Gates between them pass
// frames only when the model's nodes read them, so frames cross in flight as they do in the model. Abandoned tasks and
// broken links are left out.

// stage is a model beside two real nodes.
type stage struct {
	t       *testing.T
	model   model
	nodes   [2]*nodetest.World
	gates   [2]*nodetest.Gate // into each node
	clients [2]*nodetest.Peer
	workers [2]*nodetest.Peer
	submit  [2]uint32 // template of each client for what runs at the other node
	objects []id.Object
	tasks   []nodetest.Call
	running map[string]*mobulav1.Execute
	story   []string
}

func openStage(t *testing.T) *stage {
	t.Helper()
	p := &stage{
		t:       t,
		gates:   [2]*nodetest.Gate{new(nodetest.Gate), new(nodetest.Gate)},
		running: make(map[string]*mobulav1.Execute),
	}
	here, there := nodetest.OpenBoth(t)
	e, ok := here.N.Config.Network.(nodetest.Port)
	if !ok {
		t.Fatalf("the network is a %T", here.N.Config.Network)
	}
	e.Gates = map[id.Node]*nodetest.Gate{here.N.ID: p.gates[0], there.N.ID: p.gates[1]}
	d := here.Driver()
	far := d.Template(nodetest.AFunction, nodetest.Only("far"))
	first := d.Submit(far)
	w := there.Worker()
	running := w.Executes(first)
	near := w.Template(nodetest.AFunction, nodetest.Only("near"))
	second := w.Submit(near)
	host := here.Worker()
	host.Done(host.Executes(second), "")
	w.Result(second, 0)
	w.Release(second.Object(0))
	w.Done(running, "")
	d.Result(first, 0)
	d.Release(first.Object(0))
	p.nodes, p.clients, p.workers, p.submit = [2]*nodetest.World{
		here,
		there,
	}, [2]*nodetest.Peer{
		d,
		w,
	}, [2]*nodetest.Peer{
		host,
		w,
	},
		[2]uint32{
			far,
			near,
		}
	p.agrees()
	for _, g := range p.gates {
		g.Let(0, false)
	}
	return p
}

// ids are the real ids of objects.
func (p *stage) ids(s objects) (ids []id.Object) {
	for o := range s.each {
		ids = append(ids, p.objects[o])
	}
	return ids
}

// act applies an event of the model to the real nodes.
func (p *stage) act(a act) {
	c := p.clients[a.node]
	switch a.kind {
	case actPut:
		p.objects = append(p.objects, c.Put(nodetest.Value("", p.ids(a.refs)...)))
	case actSubmit:
		s := c.Submit(p.submit[a.node], nodetest.Refs(p.ids(a.args)...), nodetest.Inside(p.ids(a.refs)...))
		p.tasks, p.objects = append(p.tasks, s), append(p.objects, s.Object(0))
	case actGet:
		c.Get(p.objects[a.object])
	case actHold:
		c.Hold(p.objects[a.object])
	case actRelease:
		c.Release(p.objects[a.object])
	case actFinish:
		w := p.workers[a.node]
		w.Send(&mobulav1.Done{
			Handle: p.execute(w, p.tasks[a.task]).
				GetHandle(),
			RunNs:   1,
			Results: [][]byte{nodetest.Value("", p.ids(a.refs)...)},
		})
	case actReceive:
		p.gates[a.to].Let(int(a.together), false)
	case actSend, actForgo, actCut:
		p.t.Fatalf("left out: %v", a)
	}
}

// execute finds the call of a task among what a worker was sent.
func (p *stage) execute(w *nodetest.Peer, c nodetest.Call) *mobulav1.Execute {
	for p.running[string(c.TaskId)] == nil {
		kind, payload, err := w.Next()
		if err != nil {
			p.t.Fatalf("%v, after\n  %s", err, strings.Join(p.story, "\n  "))
		}
		if kind == mobulav1.FrameKind_FRAME_KIND_EXECUTE {
			e := new(mobulav1.Execute)
			if err := e.UnmarshalVT(payload); err != nil {
				p.t.Fatal(err)
			}
			p.running[string(e.GetTaskId())] = e
		}
	}
	return p.running[string(c.TaskId)]
}

// agrees waits until the state of the nodes matches the model.
func (p *stage) agrees() {
	p.t.Helper()
	wait.UntilMet(p.t, func() string {
		for i, w := range p.nodes {
			if want, got := p.model.seen(uint8(i)), p.seen(w); want != got {
				return fmt.Sprintf("node %d has\n%sand not\n%safter\n  %s", i, got, want, strings.Join(p.story, "\n  "))
			}
			if want, got := p.model.wire(uint8(1-i), uint8(i)).kinds(), p.gates[i].Kinds(); !slices.Equal(got, want) {
				return fmt.Sprintf("on the way to node %d are %v, and not %v, after\n  %s", i, got, want,
					strings.Join(p.story, "\n  "))
			}
		}
		return ""
	})
}

// kinds are those of the frames on the way, as the protocol has them.
func (w *wireOf) kinds() (kinds []string) {
	for _, f := range w.frames[:w.n] {
		kinds = append(kinds, [...]string{"", "Submit", "Result", "Result", "Result", "Hold", "Release", "Get"}[f.kind])
	}
	return kinds
}

const sight = "object %d: borrowed %v, known %v, held there %v, held here by the client %d times, " +
	"by the other node %d times\n"

// seen is what can be compared of a node.
func (m *model) seen(node uint8) string {
	var b strings.Builder
	for i := range m.made {
		if o := m.objects[node][i]; o.live {
			fmt.Fprintf(&b, sight, i, o.borrowed, o.known, o.held || o.lender > 0, o.client, o.peers[1-node])
		}
	}
	return b.String()
}

// seen is the same of a real node.
func (p *stage) seen(w *nodetest.World) string {
	var b strings.Builder
	w.Locked(func(n *nodetest.Node) {
		for i, oid := range p.objects {
			o := n.Dir.Lookup(oid)
			if o == nil {
				continue
			}
			_, isBorrowed := o.Producer.(*remoteobjects.Borrowed)
			held := n.Remote.Source(oid).Held || n.Lenders.LinkOf(o) != nil
			client, peer := 0, 0
			for _, s := range n.Loop.AllSessions() {
				if s.Link != nil {
					peer += o.HeldBy(s.ID)
				} else {
					client += o.HeldBy(s.ID)
				}
			}
			fmt.Fprintf(&b, sight, i, isBorrowed, o.Value() != nil, held, client, peer)
		}
	})
	return b.String()
}

// next returns the model after something has happened, and after what real nodes do at once then. It reports false for
// what is left out, and when there is no room for a frame.
func (p *stage) next(a act) (model, bool) {
	m := p.model
	if a.kind == actSend || a.kind == actForgo || a.kind == actCut {
		return m, false
	}
	_, room := m.do(a, sound)
	for i := range m.given {
		if k := &m.tasks[i]; room && k.phase == queued && m.ready(k.from, k) {
			_, room = m.do(act{kind: actSend, task: i, node: k.from}, sound)
		}
	}
	return m, room
}

func TestNodesDoWhatTheModelDoes(t *testing.T) {
	t.Parallel()
	plays := long.Size(50, 500)
	for seed := range plays {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				p := openStage(t)
				luck := rand.New(rand.NewPCG(uint64(seed), 0))
				for range 30 {
					acts := p.model.acts(bounds{nodes: 2, objects: modelObjects, tasks: modelTasks, holds: 1})
					if len(acts) == 0 {
						break
					}
					a := acts[luck.IntN(len(acts))]
					if m, ok := p.next(a); ok {
						p.model, p.story = m, append(p.story, a.String())
						p.act(a)
						p.agrees()
					}
				}
				for _, g := range p.gates {
					g.Let(0, true)
				}
			})
		})
	}
}

func TestAnArgumentThatReturnsToItsFormerOwnerIsFreed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := openStage(t)
		toFirst, toSecond := act{kind: actReceive, node: 1, together: 1}, act{kind: actReceive, to: 1, together: 1}
		for _, a := range []act{
			{kind: actPut},
			{kind: actSubmit, to: 1, object: 1, args: 1},
			{kind: actRelease},
			{kind: actRelease, object: 1},
			toSecond, toSecond,
			{kind: actHold, node: 1},
			{kind: actFinish, node: 1},
			toFirst,
			{kind: actSubmit, node: 1, task: 1, object: 2, refs: 1},
			{kind: actRelease, node: 1},
			toFirst,
			{kind: actFinish, task: 1, refs: 1},
			toSecond, toSecond,
			{kind: actRelease, node: 1, object: 2},
		} {
			m, ok := p.next(a)
			if !ok {
				t.Fatalf("this step cannot be replayed: %v", a)
			}
			p.model, p.story = m, append(p.story, a.String())
			p.act(a)
			p.agrees()
		}
		for _, g := range p.gates {
			g.Let(0, true)
		}
		wait.UntilMet(t, func() string { return p.seen(p.nodes[0]) + p.seen(p.nodes[1]) })
	})
}
