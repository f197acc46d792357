package simulator

import (
	"slices"
	"time"

	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// Cause is a known reason for violations. A violation is expected if it has one of the cause's symptoms, and the history has the evidence.
type Cause struct {
	Name string
	// Step is the step of the cluster's redesign that removes the cause. docs/internals/simulator.md lists the steps.
	Step     string
	symptoms []Symptom
	evidence func(h *history, v *violation) bool
}

// Causes are tried in order. Delete a cause together with the mechanism that has it.
var Causes = []*Cause{
	{
		"a job closes while its durable actor waits for a node", "7", []Symptom{stopsWithDriver, heldActorStops, callFails, valueIsLost, lookupFails},
		lostItsDurableAncestor,
	},
	{"the spec of a durable actor lacks the values that were large or pending", "7", []Symptom{valueIsLost, callFails}, wasInsideADurableSpec},
}

func causeOf(h *history, v *violation) *Cause {
	for _, c := range Causes {
		if slices.Contains(c.symptoms, v.symptom) && c.evidence(h, v) {
			return c
		}
	}
	return nil
}

// closedLinks returns the sessions between nodes that had closed at some time, or whose peer was down.
func closedLinks(h *history, at time.Duration) []*link {
	return filter(h.links, func(l *link) bool {
		return l.closed != 0 && l.closed <= at || l.nodes[0].wasDown(at) || l.nodes[1].wasDown(at)
	})
}

func (n *node) wasDown(at time.Duration) bool {
	return slices.ContainsFunc([]time.Duration{n.lost, n.declaredDead, n.exited}, func(t time.Duration) bool { return t != 0 && t <= at })
}

// needs returns some work, and all that it depends on: its actor, and the arguments of both. x may be nil.
func needs(h *history, x *work) (all []*work) {
	var add func(x *work)
	add = func(x *work) {
		if x == nil || slices.Contains(all, x) {
			return
		}
		all = append(all, x)
		for _, arg := range x.args {
			add(arg)
		}
		if add(x.actor); x.op.GetIfExists {
			for _, actor := range h.candidates(x) {
				add(actor)
			}
		}
	}
	add(x)
	return all
}

// lostItsDurableAncestor reports whether work descends from a detached actor in an ended job, and one of the job's durable actors has been lost
// with its owner. That actor restarts in a new job.
func lostItsDurableAncestor(h *history, v *violation) bool {
	return slices.ContainsFunc(needs(h, v.work), func(x *work) bool {
		return x.outlivesDriver && !x.op.Detached && x.job.hasEnded() && slices.ContainsFunc(h.works, func(other *work) bool {
			return other.job == x.job && other.op.Kind == scenario.Actor && other.op.Detached && other.op.Retries > 0 && other.owner().wasDown(v.at)
		})
	})
}

// wasInsideADurableSpec reports whether work needs a ref that was inside the arguments of a durable actor whose creator was down.
func wasInsideADurableSpec(h *history, v *violation) bool {
	return slices.ContainsFunc(h.works, func(a *work) bool {
		return a.op.Kind == scenario.Actor && a.op.Detached && a.op.Retries > 0 && a.owner().wasDown(v.at) &&
			slices.ContainsFunc(needs(h, v.work), func(x *work) bool { return slices.Contains(a.passed, x) })
	})
}
