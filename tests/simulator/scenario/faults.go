package scenario

import "time"

// Lease is the lease of all nodes. The durations of faults lie on both sides of it.
const Lease = 5 * time.Second

// faults returns the faults of a program. Later faults often share the trigger of the previous fault, so that they hit
// its recovery.
func (g *generator) faults(s *Scenario) (faults []Fault) {
	var triggers []Var
	for o := range s.Ops() {
		if o.HasBody() {
			triggers = append(triggers, o.ID)
		}
		if o.Kind == Call && len(o.Body) > 0 || o.Kind == Sleep { // These operations take long enough to be hit.
			triggers = append(triggers, o.ID, o.ID)
		}
	}
	if len(triggers) == 0 {
		return nil
	}
	kinds := []FaultKind{KillNode, pick(g, FaultKinds...), pick(g, FaultKinds...), pick(g, FaultKinds...)}
	kinds = pick(g, kinds, kinds, kinds, kinds, []FaultKind{PowerOff, PowerOff, Pause, Isolate},
		[]FaultKind{Drain, Drain, ForceDrain, Join, kinds[1]})
	count := pick(g, 0, 1, 1, 1, 2, 2, 2, 3, 3, 4)
	if len(g.aimed) > 0 {
		count = pick(g, 0, 0, 1)
	}
	for i := range count {
		f := Fault{
			Kind:    pick(g, kinds...),
			Trigger: pick(g, triggers...),
			Run:     1,
			Node:    pick(g, Here, Here, Parent, Grandparent, g.node()),
			Peer:    g.node(),
		}
		if i > 0 && g.chance(60) {
			f.Trigger, f.Run = faults[i-1].Trigger, faults[i-1].Run+g.IntN(2)
		}
		f.Delay, f.Duration = g.delay(), g.duration(f.Kind)
		faults = append(faults, f)
	}
	return append(faults, g.aimed...)
}

func (g *generator) delay() time.Duration {
	longest := pick(g, time.Millisecond, 20*time.Millisecond, 300*time.Millisecond, 3*time.Second)
	return time.Duration(g.Int64N(int64(longest))).Truncate(10 * time.Microsecond)
}

func (g *generator) duration(kind FaultKind) time.Duration {
	const short, medium, long = Lease / 10, Lease / 2, 2 * Lease
	switch kind {
	case KillNode, PowerOff:
		return pick(g, short, long, Forever, Forever)
	case Cut, CutOneWay:
		return pick(g, short, medium, long, long, Forever)
	case Pause, Isolate, CutServers:
		return pick(g, short, medium, Lease, long, long)
	case Outage:
		return pick(g, short, medium, long)
	case ForceDrain:
		return pick(g, 0, Lease/100, short, medium)
	case Reboot:
		return pick(g, short, medium, long)
	case BreakEnvironment:
		return pick(g, medium, long, 8*Lease, 20*Lease)
	case LoseReplies:
		return pick(g, short, medium)
	default:
		return 0
	}
}
