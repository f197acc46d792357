package cluster_test

import (
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// giveRef makes an actor keep a ref that the driver holds.
func (r *ring) giveRef(holder member, oid id.Object) {
	call := r.D.Submit(r.D.Template(nodetest.AMethod), nodetest.On(holder.Call), nodetest.Inside(oid))
	e := holder.worker.Executes(call)
	holder.worker.Hold(oid)
	holder.worker.Done(e, "kept")
	r.D.Result(call, 0)
	r.D.Release(call.Object(0))
}

// returnRef finishes a call with a ref as its result. The driver then holds that ref, and no longer the result.
func (r *ring) returnRef(callee member, call nodetest.Call, e *mobulav1.Execute, oid id.Object) {
	callee.worker.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("refs", oid)}})
	r.D.Result(call, 0)
	r.D.Hold(oid)
	r.D.Release(call.Object(0))
}

// putBy makes an actor put a value that contains a ref. Only the driver holds the value.
func (r *ring) putBy(owner member, inside id.Object) id.Object {
	call := r.D.Submit(r.D.Template(nodetest.AMethod), nodetest.On(owner.Call), nodetest.Inside(inside))
	e := owner.worker.Executes(call)
	value := owner.worker.Put(nodetest.Value("refs", inside))
	r.returnRef(owner, call, e, value)
	owner.worker.Release(value)
	return value
}

// playExits closes the sessions of the actors that have stopped, and waits for the effects.
func (r *ring) playExits() {
	for range r.members {
		for _, m := range r.members {
			if !m.isAlive() {
				m.worker.HangUp()
			}
		}
	}
	time.Sleep(severalSearches)
}

func TestANamedActorStaysWhileTwoCyclesHoldItThroughValues(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRing(t)
		named := r.start("origin", nodetest.Named("n", false))
		for _, node := range []string{"middle", "third"} {
			a, b := r.start(node), r.start(node)
			r.give(b, a)
			value := r.D.Put(nodetest.Value("refs", named.Object(0), b.Object(0)))
			r.giveRef(a, value)
			r.D.Release(value)
			r.members = append(r.members, a, b)
		}
		r.drop(named)
		r.drop(r.members...)
		time.Sleep(severalSearches)
		r.playExits()
		if !named.isAlive() {
			t.Error("the named actor has stopped")
		}
	})
}

func TestACycleStopsIfEachActorIsHeldThroughItsOwnPut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRing(t)
		r.members = []member{r.start("middle"), r.start("third")}
		for i, m := range r.members {
			value := r.putBy(m, m.Object(0))
			r.giveRef(r.members[1-i], value)
			r.D.Release(value)
		}
		r.drop(r.members...)
		r.expectEnd()
	})
}

func TestACycleStopsAlthoughItHoldsAChainOfValuesAcrossNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRing(t, "middle", "third")
		last := r.D.Put(nodetest.Value("first"))
		for i := range 20 {
			next := r.putBy(r.members[i%2], last)
			r.D.Release(last)
			last = next
		}
		r.giveRef(r.members[0], last)
		r.D.Release(last)
		r.drop(r.members...)
		r.expectEnd()
	})
}

func TestACycleStaysWhileAThirdNodeHoldsItOverAClosedLink(t *testing.T) {
	t.Parallel()
	for _, lender := range []string{"origin", "middle"} {
		t.Run(lender, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := openRing(t, "origin", "middle")
				handle := r.members[0].Object(0)
				r.Start("third")
				if lender == "origin" {
					r.HoldOnThird(r.D, handle)
				} else {
					r.HoldOnThird(r.members[1].worker, handle)
				}
				r.drop(r.members...)
				time.Sleep(12 * time.Second) // A search is between its rounds.
				r.Partition("third", lender)
				time.Sleep(severalSearches)
				r.expectAlive()
			})
		})
	}
}

func TestACycleStaysWhileOneOfItsNodesTakesOverObjects(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRing(t, "origin", "third")
		r.Start("third")
		lost, _ := r.Start("middle")
		r.LendToThird(r.Worker("middle").Put(nodetest.Value("kept")))
		answer := r.Nodes["third"].Control.Hold() // The transfer waits for the lineage records.
		r.Nodes["middle"].Lose()
		r.D.Outcome(lost)
		r.drop(r.members...)
		time.Sleep(severalSearches)
		r.expectAlive()
		answer()
		r.expectEnd()
	})
}

// otherJob starts a second job, whose driver gets the handle of an actor from a named actor of the first job.
func (r *ring) otherJob(m member) *ring {
	registry := r.start("origin", nodetest.Named("registry", false))
	r.give(registry, m)
	nodes := *r.ThreeNodes
	nodes.D = r.Nodes["origin"].Driver()
	other := &ring{ThreeNodes: &nodes, t: r.t}
	other.D.LookUp("registry")
	call := other.D.Submit(other.D.Template(nodetest.AMethod), nodetest.On(registry.Call))
	other.returnRef(registry, call, registry.worker.Executes(call), m.Object(0))
	registry.worker.Release(m.Object(0))
	return other
}

func TestACycleStaysWhileAnActorOfAnotherJobHoldsIt(t *testing.T) {
	t.Parallel()
	for _, node := range []string{"origin", "middle", "third"} {
		t.Run(node, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := openRing(t, "origin", "middle")
				held := r.members[1]
				other := r.otherJob(held)
				holder := other.start(node)
				other.give(holder, held)
				other.drop(held)
				r.drop(r.members...)
				time.Sleep(severalSearches)
				r.expectAlive()
				holder.worker.Release(held.Object(0))
				r.expectEnd()
			})
		})
	}
}

func TestACycleStaysWhileItIsTheOnlyHolderOfANamedActorOfAnotherJob(t *testing.T) {
	t.Parallel()
	for _, node := range []string{"origin", "middle", "third"} {
		t.Run(node, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := openRing(t, "origin", "middle")
				holder := r.members[1]
				other := r.otherJob(holder)
				named := other.start(node, nodetest.Named("n", false))
				other.give(holder, named)
				other.drop(holder, named)
				r.drop(r.members...)
				time.Sleep(severalSearches)
				r.playExits()
				if !named.isAlive() {
					t.Error("the named actor has stopped")
				}
			})
		})
	}
}
