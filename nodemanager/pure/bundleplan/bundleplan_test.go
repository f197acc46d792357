package bundleplan

import (
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/mobula-dev/mobula/internal/id"
)

// world models the nodes and the control plane. It learns about a plan only from its effects, and answers them in any
// order.
type world struct {
	t         *rapid.T
	plan      *Plan
	now       int64
	requests  []Effect
	held      map[id.Node]*holding // the requests of the current attempt
	kept      map[int]id.Node      // the ready bundles
	announced bool                 // the plan was complete at the last Changed
}

// holding is what one node has been asked to reserve.
type holding struct {
	bundles  []int
	ticket   int
	reserved bool
}

func (w *world) bundlesAt(node id.Node) (bundles []int) {
	for i, at := range w.plan.Nodes() {
		if _, kept := w.kept[i]; at == node && !kept {
			bundles = append(bundles, i)
		}
	}
	return bundles
}

func (w *world) apply(effects []Effect) {
	for _, e := range effects {
		switch e.Kind {
		case Ask:
			w.requests = append(w.requests, e)
		case Reserve:
			if w.held[e.Node] != nil || e.Ns > WaitMaxNs {
				w.t.Fatalf("the node has bundles already, or waits for too long: %+v", e)
			}
			w.requests, w.held[e.Node] = append(w.requests, e), &holding{bundles: w.bundlesAt(e.Node), ticket: e.Ticket}
		case Release:
			delete(w.held, e.Node)
		case Changed:
			w.announced = w.plan.Complete()
			for node, h := range w.held {
				if !w.plan.Tentative(node) && h.reserved {
					delete(w.held, node)
					for _, i := range h.bundles {
						w.kept[i] = node
					}
				}
			}
		}
	}
	w.check()
}

func (w *world) check() {
	reserved, asked := len(w.kept), len(w.kept)+len(w.bundlesAt(id.Node{}))
	for i, node := range w.plan.Nodes() {
		if at, kept := w.kept[i]; kept != w.plan.Ready(i) || kept && at != node {
			w.t.Fatalf("bundle %d is kept on %v, but the plan says %v, ready: %t", i, at, node, w.plan.Ready(i))
		}
	}
	for node, h := range w.held {
		if !slices.Equal(h.bundles, w.bundlesAt(node)) {
			w.t.Fatalf("node %v has the bundles %v, but the plan says %v", node, h.bundles, w.bundlesAt(node))
		}
		if !w.plan.Tentative(node) {
			w.t.Fatalf("node %v keeps bundles outside an attempt, although they cannot be used", node)
		}
		if asked += len(h.bundles); h.reserved {
			reserved += len(h.bundles)
		}
	}
	if all := len(w.plan.Nodes()); asked != all || w.plan.Complete() != (reserved == all) {
		w.t.Fatalf("%d of %d bundles are reserved, and %d are accounted for; complete: %t", reserved, all,
			asked, w.plan.Complete())
	}
}

// lose lets a node die.
func (w *world) lose(node id.Node) {
	w.apply(w.plan.Failed(node, w.now))
	var bundles []uint32
	for i, at := range w.kept {
		if at == node {
			bundles = append(bundles, uint32(i))
			delete(w.kept, i)
		}
	}
	if len(bundles) > 0 {
		w.apply(w.plan.Lost(bundles))
	}
}

// answer answers one request, which may be out of date.
func (w *world) answer(i int, ok bool) {
	e := w.requests[i]
	w.requests = slices.Delete(w.requests, i, i+1)
	w.now += e.Ns
	if e.Kind == Reserve {
		if h := w.held[e.Node]; h != nil && h.ticket == e.Ticket {
			h.reserved = ok
		}
		w.apply(w.plan.Reserved(e.Node, e.Ticket, ok, w.now))
		return
	}
	q := w.plan.Question(w.now)
	allowed := slices.DeleteFunc([]id.Node{{1}, {2}, {3}, {4}, {5}, {6}}, func(node id.Node) bool {
		return slices.Contains(q.Avoid, node)
	})
	var chosen []id.Node
	if ok {
		chosen = rapid.SliceOfN(rapid.SampledFrom(allowed), len(q.Bundles), len(q.Bundles)).Draw(w.t, "chosen")
	}
	w.apply(w.plan.Answered(e.Ticket, chosen, q.MayWait && rapid.Bool().Draw(w.t, "waits"), w.now))
}

func TestAPlanAgreesWithItsNodesAndCompletes(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		previous := rapid.SliceOfN(rapid.SampledFrom([]id.Node{{}, {1}, {2}}), 1, 4).Draw(t, "previous")
		plan, effects := New(len(previous))
		w := &world{t: t, now: 1, kept: make(map[int]id.Node), held: make(map[id.Node]*holding)}
		switch rapid.SampledFrom([]string{"new", "here", "adopted"}).Draw(t, "start") {
		case "here":
			plan, effects = NewAt(id.Node{1}, len(previous))
		case "adopted":
			plan, effects = Adopt(previous, false)
			for i, node := range previous {
				if node != (id.Node{}) {
					w.kept[i] = node
				}
			}
		}
		w.plan = plan
		w.apply(effects)
		for range 60 {
			if len(w.requests) == 0 || rapid.IntRange(0, 5).Draw(t, "event") == 5 {
				w.lose(id.Node{rapid.ByteRange(1, 6).Draw(t, "lost")})
			} else {
				w.answer(rapid.IntRange(0, len(w.requests)-1).Draw(t, "request"),
					rapid.IntRange(0, 3).Draw(t, "outcome") < 3)
			}
			if w.announced != plan.Complete() {
				t.Fatal("the group's state has changed without the effect Changed")
			}
		}
		for len(w.requests) > 0 {
			w.answer(0, true)
		}
		if !plan.Complete() {
			t.Fatalf("in the end, %d nodes have bundles; complete: %t", len(w.held), plan.Complete())
		}
	})
}

func TestAWaitThatReachesItsLimitIsFollowedByAPauseAndALongerWait(t *testing.T) {
	t.Parallel()
	p, effects := New(1)
	reserve := p.Answered(effects[0].Ticket, []id.Node{{1}}, true, 0)[0]
	effects = p.Reserved(reserve.Node, reserve.Ticket, false, reserve.Ns)
	later := reserve.Ns + reserve.Ns/4
	if p.Question(later-1).MayWait || !p.Question(later).MayWait {
		t.Error("the pause is not a quarter of the wait")
	}
	if next := p.Answered(effects[len(effects)-1].Ticket, []id.Node{{2}}, true, later)[0]; next.Ns != 2*reserve.Ns {
		t.Errorf("a wait of %d ns is followed by one of %d ns", reserve.Ns, next.Ns)
	}
}
