package simulator

import (
	"slices"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/internal/keyspace"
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
	{"the holds on a value form a chain", "5", []Symptom{valueIsLost, callFails, hasRun}, lostAMiddleNode},
	{
		"an actor depends on the link to its owner", "7",
		[]Symptom{
			heldActorStops, stopsWithDriver, callFails, lookupFails, wrongRecord, twoIncarnations, twoWithOneName, tooManyRestarts, survivesKill, hang, leftInRecords,
		},
		lostItsOwner,
	},
	{"the holds on a handle form a chain", "5", []Symptom{heldActorStops, stopsWithDriver, callFails}, lostAHoldOnItsHandle},
	{
		"a job closes while its detached actor has no owner", "7", []Symptom{stopsWithDriver, heldActorStops, callFails, valueIsLost, lookupFails},
		lostTheOwnerOfItsAncestor,
	},
	{"the owner and the host both write an actor's record", "7", []Symptom{wrongRecord}, runsAwayFromItsOwner},
	{"a lookup asks an owner that has released the actor", "7", []Symptom{lookupFails, callFails}, asksAnOwnerWithoutTheActor},
	{"the driver's node takes an actor over from a live owner", "7", []Symptom{heldActorStops, callFails}, wasCutOffFromItsDriver},
	{"a handle from get-if-exists depends on other nodes", "7", []Symptom{callFails}, wasCutOffDuringGetIfExists},
	{"a fence outlives its nodes", "7", []Symptom{leftInRecords}, func(_ *history, v *violation) bool { return strings.HasSuffix(v.text, keyspace.Fences) }},
	{"a kept ref has no record", "8", []Symptom{valueIsLost, callFails, hasRun, taskRunsTooOften}, lostAnObjectOwner},
}

func causeOf(h *history, v *violation) *Cause {
	for _, c := range Causes {
		if slices.Contains(c.symptoms, v.symptom) && c.evidence(h, v) {
			return c
		}
	}
	return nil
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

// anyNeed reports whether the work of a violation, or anything of some kind that it depends on, passes a test.
func anyNeed(h *history, v *violation, test func(*work) bool, kinds ...scenario.Kind) bool {
	return slices.ContainsFunc(needs(h, v.work), func(x *work) bool { return (len(kinds) == 0 || slices.Contains(kinds, x.op.Kind)) && test(x) })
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

// runsAwayFromItsOwner reports whether an actor was forwarded.
func runsAwayFromItsOwner(h *history, v *violation) bool { return len(h.hops(v.work)) > 0 }

// asksAnOwnerWithoutTheActor reports whether a lookup, or the get-if-exists of a call's handle, has failed to find an actor that was forwarded.
func asksAnOwnerWithoutTheActor(h *history, v *violation) bool {
	if v.symptom == lookupFails {
		return runsAwayFromItsOwner(h, v)
	}
	return v.work.actor != nil && v.work.actor.op.GetIfExists && strings.Contains(v.err.GetMessage(), "its node did not answer in time") &&
		slices.ContainsFunc(h.candidates(v.work.actor), func(x *work) bool { return len(h.hops(x)) > 0 })
}

// lostAHoldOnItsHandle reports whether an actor has stopped as unused after a link had closed over which its handle has travelled.
func lostAHoldOnItsHandle(h *history, v *violation) bool {
	actor := v.work
	if v.symptom == callFails {
		if actor = v.work.actor; !strings.Contains(v.err.GetMessage(), "no handle of it was left") {
			return false
		}
	}
	return slices.ContainsFunc(closedLinks(h, v.at), func(l *link) bool { return l.mentions(actor) })
}

// lostTheOwnerOfItsAncestor reports whether work descends from a detached actor in an ended job, and the node that has created one of the job's
// detached actors was down.
func lostTheOwnerOfItsAncestor(h *history, v *violation) bool {
	return anyNeed(h, v, func(x *work) bool {
		return x.outlivesDriver && !x.op.Detached && x.job.hasEnded() && slices.ContainsFunc(h.works, func(other *work) bool {
			return other.job == x.job && other.op.Kind == scenario.Actor && other.op.Detached && other.owner().wasDown(v.at)
		})
	}, scenario.Task, scenario.Actor, scenario.Put)
}

// lostAMiddleNode reports whether a value's ref has travelled over a link that has closed, while its owner lived.
func lostAMiddleNode(h *history, v *violation) bool {
	return anyNeed(h, v, func(x *work) bool {
		return !x.owner().wasDown(v.at) && slices.ContainsFunc(closedLinks(h, v.at), func(l *link) bool { return l.mentions(x) })
	}, scenario.Put, scenario.Task, scenario.Call)
}

// lostItsOwner reports whether the node that has created an actor was down, or a link over which its constructor was sent had closed. The
// fence of such an actor kills its process, and with it the actors that share the process.
func lostItsOwner(h *history, v *violation) bool {
	closed := closedLinks(h, v.at)
	lostLink := func(x *work) bool {
		return slices.ContainsFunc(h.hops(x), func(hop hop) bool { return slices.Contains(closed, hop.link) })
	}
	return anyNeed(h, v, func(x *work) bool {
		return x.owner().wasDown(v.at) || lostLink(x) || slices.ContainsFunc(h.works, func(other *work) bool {
			return other.op.Kind == scenario.Actor && lostLink(other) &&
				slices.ContainsFunc(other.received, func(p *process) bool { return p.end == byNode && slices.Contains(x.received, p) })
		})
	}, scenario.Actor)
}

// wasCutOffFromItsDriver reports whether the handle of a restartable actor has travelled between the actor's owner and the driver's node, over a
// link that has closed.
func wasCutOffFromItsDriver(h *history, v *violation) bool {
	return anyNeed(h, v, func(x *work) bool {
		return x.op.Retries > 0 && slices.ContainsFunc(closedLinks(h, v.at), func(l *link) bool {
			return slices.Contains(l.nodes[:], x.owner()) && slices.Contains(l.nodes[:], x.job.driver.node) && l.mentions(x)
		})
	}, scenario.Actor)
}

// wasCutOffDuringGetIfExists reports whether the node that has run the get-if-exists of a call's handle was cut off from the caller, or from a
// node of the existing actor.
func wasCutOffDuringGetIfExists(h *history, v *violation) bool {
	alias := v.work.actor
	if alias == nil || !alias.op.GetIfExists {
		return false
	}
	return slices.ContainsFunc(h.handlers(v.work), func(n *node) bool { return h.cutOff(alias.owner(), n) })
}

func lostAnObjectOwner(h *history, v *violation) bool {
	lost := func(x *work) bool { return x.owner().wasDown(v.at) }
	returnsLostRef := strings.Contains(v.err.GetMessage(), "contains a ref")
	return anyNeed(h, v, func(x *work) bool { return lost(x) || returnsLostRef && slices.ContainsFunc(x.contains, lost) }, scenario.Put, scenario.Task, scenario.Call)
}
