package service

import (
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// Two real nodes replay the events of the model and must match its state after each step. Gates between them pass
// frames only when the model's nodes read them, so frames cross in flight as they do in the model. Abandoned tasks and
// broken links are left out.

// gate is what a node reads from another one.
type gate struct {
	net.Conn
	come sync.Cond // something below has changed

	mu      sync.Mutex // guards the fields below
	open    bool       // for everything
	waiting [][]byte   // frames
	through []byte
	err     error
}

// modelled are the frames that the model knows. Others go with those before them.
var modelled = map[mobulav1.FrameKind]string{
	mobulav1.FrameKind_FRAME_KIND_SUBMIT:  "Submit",
	mobulav1.FrameKind_FRAME_KIND_RESULT:  "Result",
	mobulav1.FrameKind_FRAME_KIND_HOLD:    "Hold",
	mobulav1.FrameKind_FRAME_KIND_RELEASE: "Release",
	mobulav1.FrameKind_FRAME_KIND_GET:     "Get",
}

func modelledKind(f []byte) string {
	return modelled[mobulav1.FrameKind(binary.LittleEndian.Uint16(f[4:]))]
}

// connect makes the gate one on a connection.
func (g *gate) connect(nc net.Conn) *gate {
	g.Conn, g.open, g.come.L = nc, true, &g.mu
	go func() {
		for {
			var header [wire.HeaderSize]byte
			_, err := io.ReadFull(nc, header[:])
			f := make([]byte, wire.HeaderSize+binary.LittleEndian.Uint32(header[:]))
			if copy(f, header[:]); err == nil {
				_, err = io.ReadFull(nc, f[wire.HeaderSize:])
			}
			g.mu.Lock()
			if g.err = err; err == nil {
				g.waiting = append(g.waiting, f)
				g.pass(0)
			}
			g.come.Broadcast()
			g.mu.Unlock()
			if err != nil {
				return
			}
		}
	}()
	return g
}

// pass lets through as many of the model's frames, and what else comes before the next.
func (g *gate) pass(frames int) {
	for len(g.waiting) > 0 {
		if !g.open && modelledKind(g.waiting[0]) != "" {
			if frames == 0 {
				return
			}
			frames--
		}
		g.through, g.waiting = append(g.through, g.waiting[0]...), g.waiting[1:]
	}
}

// Read implements net.Conn.
func (g *gate) Read(b []byte) (int, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for len(g.through) == 0 && g.err == nil {
		g.come.Wait()
	}
	if len(g.through) == 0 {
		return 0, g.err
	}
	n := copy(b, g.through)
	g.through = g.through[n:]
	return n, nil
}

// let lets some frames through, in one piece, or from now on all or none.
func (g *gate) let(frames int, open bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.open = open
	g.pass(frames)
	g.come.Broadcast()
}

// kinds are those of the frames that wait.
func (g *gate) kinds() (kinds []string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, f := range g.waiting {
		if k := modelledKind(f); k != "" {
			kinds = append(kinds, k)
		}
	}
	return kinds
}

// stage is a model beside two real nodes.
type stage struct {
	t       *testing.T
	model   model
	nodes   [2]*world
	gates   [2]*gate // into each node
	clients [2]*peer
	workers [2]*peer
	submit  [2]uint32 // template of each client for what runs at the other node
	objects []id.Object
	tasks   []call
	running map[string]*mobulav1.Execute
	story   []string
}

func openStage(t *testing.T) *stage {
	t.Helper()
	p := &stage{t: t, gates: [2]*gate{new(gate), new(gate)}, running: make(map[string]*mobulav1.Execute)}
	here, there := openBoth(t)
	e, ok := here.n.cfg.Network.(port)
	if !ok {
		t.Fatalf("the network is a %T", here.n.cfg.Network)
	}
	e.gates = map[id.Node]*gate{here.n.id: p.gates[0], there.n.id: p.gates[1]}
	d := here.driver()
	far := d.template(aFunction, only("far"))
	first := d.submit(far)
	w := there.worker()
	running := w.executes(first)
	near := w.template(aFunction, only("near"))
	second := w.submit(near)
	host := here.worker()
	host.done(host.executes(second), "")
	w.result(second, 0)
	w.release(second.object(0))
	w.done(running, "")
	d.result(first, 0)
	d.release(first.object(0))
	p.nodes, p.clients, p.workers, p.submit = [2]*world{here, there}, [2]*peer{d, w}, [2]*peer{host, w},
		[2]uint32{far, near}
	p.agrees()
	for _, g := range p.gates {
		g.let(0, false)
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
		p.objects = append(p.objects, c.put(value("", p.ids(a.refs)...)))
	case actSubmit:
		s := c.submit(p.submit[a.node], refs(p.ids(a.args)...), inside(p.ids(a.refs)...))
		p.tasks, p.objects = append(p.tasks, s), append(p.objects, s.object(0))
	case actGet:
		c.get(p.objects[a.object])
	case actHold:
		c.hold(p.objects[a.object])
	case actRelease:
		c.release(p.objects[a.object])
	case actFinish:
		w := p.workers[a.node]
		w.send(&mobulav1.Done{
			Handle: p.execute(w, p.tasks[a.task]).GetHandle(), RunNs: 1, Results: [][]byte{value("", p.ids(a.refs)...)},
		})
	case actReceive:
		p.gates[a.to].let(int(a.together), false)
	case actSend, actForgo, actCut:
		p.t.Fatalf("left out: %v", a)
	}
}

// execute finds the call of a task among what a worker was sent.
func (p *stage) execute(w *peer, c call) *mobulav1.Execute {
	for p.running[string(c.TaskId)] == nil {
		kind, payload, err := w.next()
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
			if want, got := p.model.wire(uint8(1-i), uint8(i)).kinds(), p.gates[i].kinds(); !slices.Equal(got, want) {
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
func (p *stage) seen(w *world) string {
	var b strings.Builder
	w.locked(func(n *Node) {
		for i, oid := range p.objects {
			o := n.dir.Lookup(oid)
			if o == nil {
				continue
			}
			_, isBorrowed := o.Producer.(*borrowedObject)
			held, client, peer := n.remote.byID[oid] != nil && n.remote.byID[oid].held || n.lenders.linkOf(o) != nil,
				0, 0
			for _, s := range n.loop.sessions {
				if s.link != nil {
					peer += o.HeldBy(s.id)
				} else {
					client += o.HeldBy(s.id)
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
					g.let(0, true)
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
			g.let(0, true)
		}
		wait.UntilMet(t, func() string { return p.seen(p.nodes[0]) + p.seen(p.nodes[1]) })
	})
}
