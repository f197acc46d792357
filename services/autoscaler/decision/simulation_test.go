package decision

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/mobula-dev/mobula/internal/labels"
	"github.com/mobula-dev/mobula/tests/framework/long"
)

// The simulation has a cluster with a first-fit scheduler, and a provider. A step is five seconds. Work arrives in
// bursts during the first phase, in which launches fail, instances hang, nodes are lost or preempted, and the
// autoscaler restarts. Then the faults stop.
const (
	step                    = 5 * second
	faultySteps, stepsLimit = 100, 5000
)

// machine is an instance of the simulated provider.
type machine struct {
	Instance
	group    Group
	joinsAt  int64 // never if it is negative
	node     *Node // nil unless it is live
	workedAt int64 // when its node joined, or last had work
}

// job is a task or a placement group.
type job struct {
	Demand
	runs  int64 // for how long; forever if it is negative
	until int64
	held  []hold // empty while it waits
}

type hold struct {
	node      *Node
	resources Resources
}

type world struct {
	t        *testing.T
	rng      *rand.Rand
	planner  *Planner
	now      int64
	faulty   bool
	groups   []Group
	head     *Node
	machines []*machine
	jobs     []*job
	requests []Demand
	launched int
	failedAt map[string]int64 // when a launch in a group last failed
}

func newWorld(t *testing.T, seed uint64) *world {
	t.Helper()
	w := &world{
		t: t, rng: rand.New(rand.NewPCG(seed, 0)), planner: NewPlanner(), now: second, failedAt: make(map[string]int64),
	}
	w.head = &Node{ID: "head", Total: cpus(1), Free: cpus(1), Protected: true}
	for i := range 1 + w.rng.IntN(4) {
		g := group(fmt.Sprint("g", i), Resources{
			"CPU": 2 << w.rng.IntN(4) * Unit, gpu: int64(w.rng.IntN(3)) * Unit,
		}, 1+w.rng.IntN(12))
		g.Labels, g.Min, g.Priority, g.StartTimeout = map[string]string{"zone": fmt.Sprint(w.rng.IntN(2))},
			w.rng.IntN(4)/3, w.rng.IntN(2), 100*second
		w.groups = append(w.groups, g)
	}
	return w
}

func (w *world) chance(percent int) bool { return w.faulty && w.rng.IntN(100) < percent }

func (w *world) randomDemand() Demand {
	resources := func() Resources {
		return Resources{
			"CPU": 1 << w.rng.IntN(4) * Unit,
			gpu:   int64(w.rng.IntN(5)/4) * Unit,
			"TPU": int64(w.rng.IntN(20)/19) * Unit,
		}
	}
	d := Demand{Count: 1, Resources: resources()}
	switch w.rng.IntN(5) {
	case 0:
		d.Selector = map[string]string{"zone": fmt.Sprint(w.rng.IntN(3))}
	case 1:
		d = Demand{
			Count: 1, Strategy: Strategy(1 + w.rng.IntN(3)), Bundles: []Bundle{{resources(), 1 + w.rng.IntN(4), nil}},
		}
	}
	return d
}

func (w *world) submit(d Demand, count int, runs int64) {
	for range count {
		w.jobs = append(w.jobs, &job{Demand: d, runs: runs})
	}
}

func (w *world) nodes() []*Node {
	nodes := []*Node{w.head}
	for _, m := range w.machines {
		if m.node != nil {
			nodes = append(nodes, m.node)
		}
	}
	return nodes
}

// start gives a job its resources on some nodes, or none.
func (j *job) start(nodes []*Node) bool {
	each, count := j.Resources, 1
	if j.Strategy != Single {
		each, count = maps.Clone(j.Bundles[0].Resources), j.Bundles[0].Count
	}
	if j.Strategy == StrictPack {
		for name := range each {
			each[name] *= int64(count)
		}
		count = 1
	}
	for _, n := range nodes {
		if unmet, _ := labels.Unmet(n.Labels, j.Selector); unmet != "" || n.Draining {
			continue
		}
		for len(j.held) < count && n.Free["CPU"] >= each["CPU"] && n.Free[gpu] >= each[gpu] && each["TPU"] == 0 {
			n.Free["CPU"], n.Free[gpu] = n.Free["CPU"]-each["CPU"], n.Free[gpu]-each[gpu]
			if j.held = append(j.held, hold{n, each}); j.Strategy == StrictSpread {
				break
			}
		}
	}
	if len(j.held) < count {
		j.release()
	}
	return len(j.held) > 0
}

func (j *job) release() {
	for _, h := range j.held {
		h.node.Free["CPU"], h.node.Free[gpu] = h.node.Free["CPU"]+h.resources["CPU"], h.node.Free[gpu]+h.resources[gpu]
	}
	j.held = nil
}

// advance runs the cluster for one step.
func (w *world) advance() {
	w.now += step
	for _, m := range w.machines {
		switch {
		case m.joinsAt >= 0 && w.now >= m.joinsAt:
			m.node, m.joinsAt, m.workedAt = new(idleNode(m.Name, m.group.Resources)), -1, w.now
			m.node.Labels = m.group.Labels
		case m.node == nil:
		case w.chance(1):
			m.node.Draining = true
		case w.chance(1) || m.node.Draining && !m.node.occupied():
			for _, j := range w.jobs {
				if slices.ContainsFunc(j.held, func(h hold) bool { return h.node == m.node }) {
					j.release()
				}
			}
			m.node = nil
		}
	}
	w.jobs = slices.DeleteFunc(w.jobs, func(j *job) bool {
		done := len(j.held) > 0 && j.runs >= 0 && w.now >= j.until
		if done {
			j.release()
		}
		return done
	})
	nodes := w.nodes()
	for _, j := range w.jobs {
		if len(j.held) == 0 && j.start(nodes) {
			j.until = w.now + j.runs
		}
	}
	for _, m := range w.machines {
		if m.node != nil && m.node.occupied() {
			m.workedAt = w.now
		}
	}
}

func (w *world) observe() Observation {
	o := Observation{Now: w.now, Groups: w.groups, Requests: w.requests}
	for _, m := range w.machines {
		o.Instances = append(o.Instances, m.Instance)
	}
	for _, n := range w.nodes() {
		o.Nodes = append(o.Nodes, *n)
		o.Nodes[len(o.Nodes)-1].Free = maps.Clone(n.Free)
	}
	for _, j := range w.jobs {
		switch last := len(o.Demands) - 1; {
		case len(j.held) > 0:
		case last >= 0 &&
			reflect.ValueOf(
				o.Demands[last].Resources,
			).UnsafePointer() == reflect.ValueOf(j.Resources).UnsafePointer() && j.Strategy == Single:
			o.Demands[last].Count++
		default:
			o.Demands = append(o.Demands, j.Demand)
		}
	}
	return o
}

func (w *world) machine(name string) *machine {
	return w.machines[slices.IndexFunc(w.machines, func(m *machine) bool { return m.Name == name })]
}

// scale makes one decision, checks it, and carries it out.
func (w *world) scale() Decision {
	d := w.planner.Decide(w.observe())
	for _, l := range d.Launch {
		w.launch(l)
	}
	for _, r := range d.Drain {
		m := w.machine(r.Instance.Name)
		if !r.Begun && w.now-m.workedAt < m.group.IdleTimeout {
			w.t.Fatalf("%s is drained %d s after it had work", m.Name, (w.now-m.workedAt)/second)
		}
		m.node.Draining = true
		w.planner.Draining(w.now, r, !m.node.occupied())
		if !m.node.occupied() {
			w.terminate(m)
		}
	}
	for _, r := range d.Terminate {
		w.terminate(w.machine(r.Instance.Name))
	}
	return d
}

func (w *world) launch(l Launch) {
	if at, failed := w.failedAt[l.Group]; failed && w.now-at < retryFirst {
		w.t.Fatalf("group %s is launched %d s after a failure", l.Group, (w.now-at)/second)
	}
	if w.chance(20) {
		w.failedAt[l.Group] = w.now
		w.planner.LaunchFailed(w.now, l.Group, "the provider fails")
		return
	}
	g := w.groups[slices.IndexFunc(w.groups, func(g Group) bool { return g.Name == l.Group })]
	for range l.Count {
		w.launched++
		m := &machine{
			Name: fmt.Sprintf("i%03d", w.launched), Group: g.Name,
			group:   g,
			joinsAt: w.now + w.rng.Int64N(40*second),
		}
		if w.chance(15) {
			m.joinsAt = -1
		}
		w.machines = append(w.machines, m)
	}
	if n := w.size(g); n > g.Max {
		w.t.Fatalf("group %s has %d instances, but its maximum is %d", g.Name, n, g.Max)
	}
}

func (w *world) size(g Group) (n int) {
	for _, m := range w.machines {
		if m.Group == g.Name {
			n++
		}
	}
	return n
}

func (w *world) terminate(m *machine) {
	if m.node != nil && (!m.node.Draining || m.node.occupied()) {
		w.t.Fatalf("%s is terminated before its node is drained", m.Name)
	}
	if !w.chance(20) {
		w.machines = slices.DeleteFunc(w.machines, func(other *machine) bool { return other == m })
		w.planner.Terminated(m.Name)
	}
}

// settle runs until nothing has been launched or removed for longer than all timeouts, and no job will finish. It
// returns the last decision.
func (w *world) settle() (d Decision) {
	for quiet, steps := int64(0), 0; quiet <= 200*second; steps++ {
		if steps == stepsLimit {
			w.t.Fatalf("the cluster does not settle: the last decision is %q", summary(d))
		}
		w.advance()
		d, quiet = w.scale(), quiet+step
		waits := slices.ContainsFunc(d.Groups, func(g GroupState) bool { return g.Failure != "" || g.Leaving > 0 })
		if summary(d) != "" || waits || slices.ContainsFunc(w.jobs, func(j *job) bool {
			return len(j.held) > 0 && j.runs >= 0
		}) {
			quiet = 0
		}
	}
	return d
}

// fullCluster returns the idle nodes of a cluster in which every group is at its maximum.
func (w *world) fullCluster() []*Node {
	nodes := []*Node{new(idleNode("head", w.head.Total))}
	for _, g := range w.groups {
		for range g.Max {
			nodes = append(nodes, &Node{Free: maps.Clone(g.Resources), Labels: g.Labels})
		}
	}
	return nodes
}

func forSeeds(t *testing.T, test func(w *world)) {
	t.Helper()
	seeds := long.Size(30, uint64(500))
	for seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			test(newWorld(t, seed))
		})
	}
}

func TestAfterBurstsAndFaultsAllPossibleWorkRunsAndTheClusterShrinks(t *testing.T) {
	t.Parallel()
	forSeeds(t, func(w *world) {
		w.faulty = true
		for range faultySteps {
			if w.chance(8) {
				w.submit(w.randomDemand(), 1+w.rng.IntN(20), w.rng.Int64N(30*second))
			}
			if w.chance(2) {
				w.planner, w.failedAt = NewPlanner(), make(map[string]int64)
			}
			w.advance()
			w.scale()
		}
		w.faulty = false
		d := w.settle()
		for _, j := range w.jobs {
			if j.start(w.fullCluster()) {
				w.t.Fatalf("%v still waits, although the groups could run it", j.Demand)
			}
		}
		for _, o := range d.Demands {
			if o.Verdict < Occupied {
				w.t.Fatalf("a demand that cannot be met has the outlook %v", o)
			}
		}
		for _, g := range w.groups {
			if n := w.size(g); n != g.Min {
				w.t.Fatalf("group %s is left with %d instances, want %d", g.Name, n, g.Min)
			}
		}
	})
}

func TestConstantDemandLeadsToAConstantCluster(t *testing.T) {
	t.Parallel()
	forSeeds(t, func(w *world) {
		for range 1 + w.rng.IntN(6) {
			w.submit(w.randomDemand(), 1+w.rng.IntN(6), -1)
		}
		if request := w.randomDemand(); request.Strategy == Single {
			request.Count = 1 + w.rng.IntN(10)
			w.requests = []Demand{request}
		}
		d := w.settle()
		for _, o := range slices.Concat(d.Demands, d.Requests) {
			if o.Verdict == Starting || o.Verdict == Retry {
				w.t.Fatalf("in a settled cluster, a demand has the outlook %v", o)
			}
		}
		launched, size := w.launched, len(w.machines)
		w.planner = NewPlanner()
		if w.settle(); w.launched != launched || len(w.machines) != size {
			w.t.Fatalf("a restart has launched %d instances, and left %d of %d", w.launched-launched,
				len(w.machines), size)
		}
	})
}

func TestStartingInstancesAreNotLaunchedTwice(t *testing.T) {
	t.Parallel()
	forSeeds(t, func(w *world) {
		for range 1 + w.rng.IntN(8) {
			w.submit(w.randomDemand(), 1+w.rng.IntN(6), -1)
		}
		first := NewPlanner().Decide(w.observe())
		if d := w.scale(); !reflect.DeepEqual(d, first) {
			w.t.Fatalf("the same observation has led to %v and to %v", first, d)
		}
		if again := summary(NewPlanner().Decide(w.observe())); again != "" {
			w.t.Fatalf("after %q, the same demand has led to %q", summary(first), again)
		}
	})
}
