package service

import (
	"crypto/rand"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/life"
)

// An actor that has ended with its last handle may have left results at another node. If they are lost, and it had a restart left, its constructor runs for a
// double: an actor with another id, which gets the calls again and ends with them.

// revivable reports whether an actor that takes no more calls may have a double. One with a name has none: the name may be another's by now.
func (a *actor) revivable() bool {
	return a.spec != nil && a.MayRestart() && a.name == "" && !a.killed && !a.handle.Live() && !a.creation.errand()
}

// makeDouble makes the double of an actor for a stand-in, and returns it; nil when that is refused.
func (n *Node) makeDouble(s *session, a *actor) *actor {
	if !a.revivable() {
		return nil
	}
	var aid id.Actor
	_, _ = rand.Read(aid[:]) // never fails: crypto/rand ends the process instead
	spec, _, _ := a.resumed()
	double := n.resubmit(s, a.tmpl, amended(spec, &mobulav1.Submit{TaskId: aid[:]}), 1).actor()
	if double == nil || double.State() == life.Dead {
		return nil
	}
	return double
}

// amended returns a spec with more written behind it: in protobuf, that replaces single fields and adds to lists.
func amended(spec []byte, m *mobulav1.Submit) []byte { return slices.Concat(spec, mustEncode(m)) }

// dropSpec gives back what the constructor of a dead actor needs, unless a double may need it.
func (n *Node) dropSpec(a *actor) {
	if a.dormant = a.lineages > 0 && a.revivable(); a.dormant {
		return
	}
	for _, r := range a.specRefs {
		n.dir.Drop(r)
	}
	a.spec, a.specRefs = nil, nil
	n.dropCheckpoint(&a.saved)
	n.unuse(a.tmpl)
}
