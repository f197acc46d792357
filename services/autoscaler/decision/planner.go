package decision

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
)

const (
	second = int64(1e9)
	// A group's launches pause for retryFirst after a failure. The pause doubles with each further failure, up to
	// retryMax. The attempts to terminate an instance are paced in the same way.
	retryFirst, retryMax = 10 * second, 600 * second
	// rejoinGrace is how long an instance whose node was lost is kept, because its node may be restarted.
	rejoinGrace = 30 * second
	// shortLife is the age below which the loss of a node counts as a failed launch.
	shortLife = 60 * second
)

// phase is where an instance is in its life.
type phase uint8

const (
	starting    phase = iota // it has had no node yet
	running                  // its node takes work
	lost                     // its node has disappeared without a drain
	draining                 // its node takes no new work
	terminating              // it has no node that matters
)

// instanceRecord is what the Planner remembers of an instance.
type instanceRecord struct {
	Instance
	phase  phase
	since  int64  // when the phase began
	reason string // why it is draining or terminating
	node   *Node  // in the latest observation; nil if there is none

	neededAt  int64 // when it last had work, or was given demand
	wanted    bool  // the last decision gave it demand
	changedAt int64 // when the free resources of its node last changed
	retry     pause // of its termination
	// declaration is the group's declaration under which the instance started. It is 0 if the Planner has not seen it
	// start.
	declaration int
}

// groupRecord is what the Planner remembers of a group.
type groupRecord struct {
	declared    Group
	declaration int   // changes with the declared resources or labels
	learned     *Node // the last node that joined under this declaration
	retry       pause
	failure     string
}

// pause is an exponential backoff.
type pause struct {
	failures int
	until    int64
}

// extend counts a failure. Failures during a pause belong to attempts that began before it, and do not count.
func (p *pause) extend(now int64) {
	if !p.lasts(now) {
		p.until = now + min(retryFirst<<min(p.failures, 16), retryMax)
		p.failures++
	}
}

func (p *pause) lasts(now int64) bool { return p.until != 0 && now < p.until }

// Planner makes the decisions of one autoscaler. It is not safe for concurrent use.
type Planner struct {
	instances    map[string]*instanceRecord
	groups       map[string]*groupRecord
	declarations int
}

// NewPlanner returns a Planner that remembers nothing.
func NewPlanner() *Planner {
	return &Planner{instances: make(map[string]*instanceRecord), groups: make(map[string]*groupRecord)}
}

// LaunchFailed pauses the launches of a group. Meanwhile, other groups get its demand if they can meet it.
func (p *Planner) LaunchFailed(now int64, group, why string) {
	if g := p.groups[group]; g != nil {
		g.retry.extend(now)
		g.failure = why
	}
}

// Draining records that the node of a Removal was asked to drain. If the drain is complete, the caller terminates the
// instance at once. If a later observation shows that the node is not draining, it counts as running again.
func (p *Planner) Draining(now int64, r Removal, complete bool) {
	in := p.instances[r.Instance.Name]
	if in == nil {
		return
	}
	in.enter(draining, now, r.Reason)
	if complete {
		in.enter(terminating, now, r.Reason)
		in.retry.extend(now)
	}
}

// Terminated records that the provider has terminated an instance, and lists it no more.
func (p *Planner) Terminated(instance string) { delete(p.instances, instance) }

// Decide returns what to do now.
func (p *Planner) Decide(o Observation) Decision {
	pools := p.track(o)
	l := newLayout(o, pools)
	var d Decision
	d.Demands, d.Requests = l.pack()
	startable := math.MaxInt
	if o.StartingMax > 0 {
		startable = o.StartingMax
	}
	for _, g := range pools {
		startable -= g.count(starting)
	}
	for _, g := range pools {
		d.Groups = append(d.Groups, g.state(o.Now))
		if count := min(g.planned, startable); count > 0 && !g.paused {
			startable -= count
			d.Launch = append(d.Launch, Launch{Group: g.Name, Count: count, Reason: g.launchReason()})
		}
		g.shrink(o.Now)
		g.removals(o.Now, &d)
	}
	return d
}

// track updates the records, and returns the groups with their instances.
func (p *Planner) track(o Observation) []*pool {
	pools, byName := make([]*pool, 0, len(o.Groups)), make(map[string]*pool)
	add := func(g Group) {
		byName[g.Name] = &pool{Group: g, record: p.declare(g)}
		pools = append(pools, byName[g.Name])
	}
	for _, g := range o.Groups {
		add(g)
	}
	nodes, records := nodesByInstance(o.Nodes), make(map[string]*instanceRecord, len(o.Instances))
	for _, instance := range slices.SortedFunc(slices.Values(o.Instances), func(a, b Instance) int {
		return cmp.Compare(a.Name, b.Name)
	}) {
		if byName[instance.Group] == nil {
			add(Group{Name: instance.Group, StartTimeout: rejoinGrace})
		}
		g, in := byName[instance.Group], p.instances[instance.Name]
		if in == nil {
			in = &instanceRecord{since: o.Now, neededAt: o.Now}
		}
		in.Instance, records[instance.Name] = instance, in
		if n := nodes[instance.Name]; n != nil {
			in.trackNode(o.Now, n, g.record)
		} else if failure := in.trackAbsence(o.Now, g); failure != "" {
			p.LaunchFailed(o.Now, g.Name, failure)
		}
		g.members = append(g.members, in)
	}
	p.instances = records
	maps.DeleteFunc(p.groups, func(name string, _ *groupRecord) bool { return byName[name] == nil })
	for _, g := range pools {
		g.prepare(o.Now)
	}
	return pools
}

// declare returns the record of a group. If the group's declaration has changed, what its nodes have shown no longer
// applies.
func (p *Planner) declare(g Group) *groupRecord {
	r := p.groups[g.Name]
	if r == nil || !maps.Equal(r.declared.Resources, g.Resources) || !maps.Equal(r.declared.Labels, g.Labels) {
		p.declarations++
		r = &groupRecord{declared: g, declaration: p.declarations}
		p.groups[g.Name] = r
	}
	return r
}

// nodesByInstance returns a copy of the node of each instance. An instance with several nodes is protected, since one
// drain would not empty it.
func nodesByInstance(nodes []Node) map[string]*Node {
	byInstance := make(map[string]*Node, len(nodes))
	for _, n := range nodes {
		if other := byInstance[n.Instance]; other != nil {
			if n.Draining {
				n = *other
			}
			n.Protected = true
		}
		byInstance[n.Instance] = &n
	}
	return byInstance
}

func (in *instanceRecord) enter(p phase, now int64, reason string) {
	in.phase, in.since, in.reason = p, now, reason
}

// trackNode updates the record of an instance that has a live node.
func (in *instanceRecord) trackNode(now int64, n *Node, g *groupRecord) {
	last := in.node
	in.node = n
	switch {
	case n.Draining && (in.phase < draining || last == nil || last.ID != n.ID):
		in.enter(draining, now, "it was drained by a user or a preemption notice")
	case n.Draining:
	case in.phase != running || last.ID != n.ID:
		if in.phase == starting && in.declaration == g.declaration {
			g.learned, g.retry.failures = n, 0
		}
		in.enter(running, now, "")
		in.neededAt, in.changedAt, in.retry = now, now, pause{}
	default:
		if !maps.Equal(n.Free, last.Free) {
			in.changedAt = now
		}
		// Work that starts during an observation is missing from both the nodes and the demand.
		if n.occupied() || last.occupied() || n.Attempts != last.Attempts || in.wanted {
			in.neededAt = now
		}
	}
	in.wanted = false
}

// trackAbsence updates the record of an instance that has no live node. If a launch turns out to have failed, it says
// why.
func (in *instanceRecord) trackAbsence(now int64, g *pool) (failure string) {
	in.node = nil
	if in.phase == running {
		if now-in.since < shortLife && in.declaration != 0 {
			failure = fmt.Sprintf("the node of %s was lost %s after it had joined", in.Name,
				formatDuration(now-in.since))
		}
		in.enter(lost, now, "")
	}
	switch in.phase {
	case starting:
		in.declaration = cmp.Or(in.declaration, g.record.declaration)
		if in.Ended != "" || now-in.since >= g.StartTimeout {
			in.enter(terminating, now, cmp.Or(in.Ended, "it did not join within "+formatDuration(g.StartTimeout)))
			failure = fmt.Sprintf("%s failed to start: %s", in.Name, in.reason)
		}
	case lost:
		if in.Ended != "" || now-in.since >= rejoinGrace {
			in.enter(terminating, now, cmp.Or(in.Ended, "its node was lost"))
		}
	case draining:
		in.enter(terminating, now, in.reason)
	case running, terminating:
	}
	return failure
}

// occupied reports whether anything uses the node. A reserved bundle does, even without tasks.
func (n *Node) occupied() bool {
	if n.Busy || n.Protected {
		return true
	}
	for name, total := range n.Total {
		if n.Free[name] < total {
			return true
		}
	}
	return false
}
