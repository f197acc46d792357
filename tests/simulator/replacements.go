package simulator

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// This file has the replacement of an actor's code. The creation with the option replace is a work of its own, which is
// called the new code. Its constructor runs as an incarnation of the actor that it replaces. If it finds the name free,
// it is an actor like any other.

// These counts show which replacements a run has had.
const (
	replacedCode      = "replacement that succeeds"
	failedConstructor = "replacement whose constructor fails"
	replacedHindered  = "replacement of an actor that cannot restart"
)

// workOf returns the work that an Execute runs, and the work whose arguments and script it has. These differ only for
// the constructor of new code.
func workOf(h *history, m *mobulav1.Execute) (x, code *work) {
	code = h.works[decodeContents(decode[mobulav1.Value](m.GetArgs()).GetMeta()).origin]
	if code.op.Replace {
		return h.byID[id.Task(m.GetActorId())], code
	}
	return code, code
}

// awaitReplacement waits for the outcome of a creation with the option replace, and judges it. After a failure, the
// script loses the new handle.
func (s *script) awaitReplacement(code *work) {
	h, o := s.history, s.process.objects[code.id.Object(0)]
	s.waiting = &wait{code.op, code, h.clock.Now()}
	s.block(func() bool { return !o.expected })
	if s.waiting = nil; !code.failed {
		h.event("%v has created %v", s.run, code)
		if code.op.Raises || code.replaces == nil && len(code.runs) == 0 {
			h.report(wrongReplacement, code, "%v gets no error, although the new code has not started", s.run)
		}
		return
	}
	e := errorvalue.Decode(o.value)
	h.event("%v gets an error for %v: %s", s.run, code, describe(e))
	if s.process.drop(s.vars, code.op.ID); !mayFailToReplace(h, code) {
		h.report(wrongReplacement, code, "%v gets %s", s.run, describe(e))
	}
}

// mayFailToReplace reports whether the new code, a fault, a kill or a simultaneous replacement explains the failure of
// a replacement.
func mayFailToReplace(h *history, code *work) bool {
	if code.op.Raises || mayLackEnvironment(h, code, code.at) || h.firstFault != 0 && !code.parent.job.isAudit {
		return true
	}
	return !code.parent.job.isAudit && slices.ContainsFunc(h.named(code.op.Name), func(other *work) bool {
		return other != code && (other.parent.job != code.parent.job && other.replaces == nil && other.op.Replace ||
			other.replaces != nil && other.replaces.life.replaced > code.at || other.stopped != 0 || other.kills > 0 ||
			other.life.committed == 0 && h.reasonToStop(other) != "")
	})
}

// noteReplacement follows the record of an actor. Once new code has started, the actor has its options, its group and
// its job.
func noteReplacement(h *history, x *work, r *mobulav1.Replacement) {
	if r.GetPhase() != mobulav1.Replacement_PHASE_DONE {
		return
	}
	code := h.byID[id.Task(r.GetRequestId())]
	if code.replaces != nil {
		return
	}
	if h.counts[replacedCode]++; hindrance(h, x, h.clock.Now()) != "" {
		h.counts[replacedHindered]++
	}
	if hindrance(h, x, x.at) != "" {
		x.life.hinderedUntil = h.clock.Now()
	}
	h.event("%v has replaced the code of %v", code, x)
	code.replaces, x.life.replaced = x, h.clock.Now()
	x.op, x.group, x.job = code.op, code.group, code.job
}

// givesWay reports whether a replacement explains the end of an incarnation. Each one stops the earlier code once, and
// stops its own code if the constructor fails. It starts again if a node is lost before it has recorded that stop.
func givesWay(h *history, in *incarnation) bool {
	x := in.actor
	if in.op.Raises {
		return true
	}
	requests := count(h.named(x.op.Name), func(code *work) bool { return code != x && code.op.Replace })
	in.gaveWay = requests > count(x.incarnations, func(old *incarnation) bool {
		n := old.process.node
		return old.gaveWay && (!n.isLost() || h.isCommitted(n, old.ended))
	})
	return in.gaveWay
}

// replacement returns new code for an actor, which asks for nothing that a node could lack.
func replacement(x *work) scenario.Op {
	return scenario.Op{
		Kind: scenario.Actor, Name: x.op.Name, Detached: true, Durable: true, Replace: true, Retries: x.op.Retries,
		LargeState: x.op.LargeState, Isolated: x.op.Isolated,
	}
}
