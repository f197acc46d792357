package simulator

import (
	"cmp"
	"slices"
	"time"

	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// injector injects the faults of a scenario when their triggers run.
type injector struct {
	world   *world
	runs    map[scenario.Var]int
	pending int // the faults that are triggered, and not yet over
	stopped bool
}

func newInjector(w *world) *injector { return &injector{world: w, runs: make(map[scenario.Var]int)} }

func (in *injector) active() bool { return in.pending > 0 }
func (in *injector) stop()        { in.stopped = true }

// began triggers the faults that wait for this run of an operation.
func (in *injector) began(op *scenario.Op, r *run) {
	in.runs[op.ID]++
	for _, f := range in.world.scenario.Faults {
		if f.Trigger == op.ID && f.Run == in.runs[op.ID] && !in.stopped {
			in.after(f.Delay, func() { in.inject(f, r) })
		}
	}
}

func (in *injector) after(d time.Duration, f func()) {
	if d == scenario.Forever {
		return
	}
	in.pending++
	in.world.clock.After(d, func() {
		in.pending--
		f()
	})
}

func (in *injector) inject(f scenario.Fault, trigger *run) {
	w := in.world
	if f.Node <= scenario.Here && f.Node != scenario.Everywhere {
		r := trigger
		for ; f.Node < scenario.Here && r.work != nil; f.Node++ {
			r = r.work.parent
		}
		f.Node = r.process.node.machine.number
	}
	if f.Peer == f.Node {
		f.Peer = f.Node%scenario.Node(len(w.machines)) + 1
	}
	m := w.machines[max(f.Node, 1)-1]
	// The first node always comes back, so that all work can run somewhere.
	if m.number == 1 && f.Duration == scenario.Forever && (f.Kind == scenario.KillNode || f.Kind == scenario.PowerOff) {
		f.Duration = scenario.Lease
	}
	if !in.applies(f, m, trigger) {
		return
	}
	w.history.counts["fault "+string(f.Kind)]++
	w.history.firstFault = cmp.Or(w.history.firstFault, w.clock.Now())
	w.history.event("FAULT: %v", f)
	if heal := in.begin(f, m, trigger); heal != nil {
		in.after(f.Duration, func() {
			w.history.event("HEALED: %v", f)
			heal()
		})
	}
}

// applies reports whether the target of a fault is in a state in which the fault can happen.
func (*injector) applies(f scenario.Fault, m *machine, trigger *run) bool {
	switch n := m.node; f.Kind {
	case scenario.KillNode, scenario.PowerOff:
		return n.exited == 0
	case scenario.Pause:
		return n.exited == 0 && !n.stopping && n.thaw == nil
	case scenario.Reboot:
		return !n.isDown() && !n.stopping && !n.draining && n.thaw == nil
	case scenario.DeclareDead:
		return !n.isDown() && !n.stopping
	case scenario.Drain, scenario.ForceDrain:
		return !n.isDown() && !n.draining && m.number != 1
	case scenario.Join:
		return m.world.servers.outages == 0
	case scenario.CrashWorker:
		return trigger.work != nil && trigger.process.exited == 0
	case scenario.CrashDriver:
		return trigger.job.isRunning()
	default:
		return true
	}
}

// begin starts a fault. It returns the function that heals the fault, or nil if there is nothing to heal.
func (in *injector) begin(f scenario.Fault, m *machine, trigger *run) (heal func()) {
	w, h, n := in.world, in.world.history, m.node
	peer, during := w.machines[f.Peer-1], period{w.clock.Now(), w.clock.Now() + f.Duration}
	separate := func(other *machine) []*cut {
		h.partitions = append(h.partitions, &partition{[2]*machine{m, other}, during})
		return []*cut{{m, other}, {other, m}}
	}
	disturb := func(who *machine) { h.disturbances = append(h.disturbances, &disturbance{who, during}) }
	switch f.Kind {
	case scenario.KillNode, scenario.PowerOff:
		m.kill(f.Kind == scenario.PowerOff)
		return m.boot
	case scenario.Pause:
		disturb(m)
		n.pause()
		return n.resume
	case scenario.Reboot:
		n.reboot(f.Duration)
		return func() {} // The fault lasts until the node starts again.
	case scenario.BreakEnvironment:
		if f.Node == scenario.Everywhere {
			m = nil
		}
		h.brokenEnvironments = append(h.brokenEnvironments, &disturbance{m, during})
		return func() {} // The period ends by itself.
	case scenario.DeclareDead:
		n.markLost()
		n.pool.closed = true
		n.pool.killAll()
		w.servers.declareDead(n, "its machine was suspended")
	case scenario.Cut:
		return w.wiring.block(separate(peer)...)
	case scenario.CutOneWay:
		return w.wiring.block(separate(peer)[0])
	case scenario.CutServers, scenario.Isolate:
		disturb(m)
		cuts := []*cut{{m, nil}, {nil, m}}
		for _, other := range w.machines {
			if f.Kind == scenario.Isolate && other != m {
				cuts = slices.Concat(cuts, separate(other))
			}
		}
		return w.wiring.block(cuts...)
	case scenario.Reset:
		separate(peer)
		w.wiring.reset(m, peer)
	case scenario.Drain:
		n.drain()
	case scenario.ForceDrain:
		n.drain()
		return n.force
	case scenario.Join:
		joining := &machine{world: w, number: scenario.Node(len(w.machines) + 1), joinedLate: true}
		w.machines = append(w.machines, joining)
		joining.boot()
	case scenario.CrashWorker:
		trigger.process.crash()
	case scenario.CrashDriver:
		trigger.job.driver.crash()
	case scenario.LoseReplies:
		disturb(m)
		n.client.losesReplies++
		return func() { n.client.losesReplies-- }
	case scenario.Outage:
		disturb(nil)
		return w.servers.beginOutage()
	default:
		panic("invariant: unknown fault " + f.Kind)
	}
	return nil
}
