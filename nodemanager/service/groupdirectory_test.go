package service

import (
	"context"
	"net"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
)

// dialState connects to the state API of a node. The server stops when the node closes.
func dialState(ctx context.Context, n *Node) (net.Conn, error) {
	l := bufconn.Listen(1 << 20)
	state, server := stateapi.New(stateapi.Config{}), grpc.NewServer()
	n.AttachState(state)
	state.Register(server)
	go func() { _ = server.Serve(l) }() // Serve closes the listener, even if the server has been stopped.
	context.AfterFunc(n.ctx, server.Stop)
	return l.DialContext(ctx)
}

func inShop(h *mobulav1.Hello) { h.Namespace = "shop" }

func strictSpread(q *mobulav1.CreatePlacementGroup) {
	q.Strategy = mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD
}

func TestADetachedGroupIsListedUsedAndRemovedFromAnotherNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t)
		creator := here.driver(inShop)
		gid, e := creator.group(1, func(q *mobulav1.CreatePlacementGroup) { q.Name, q.Detached = "left", true }, 1)
		if e != nil {
			t.Fatal(e)
		}
		if _, e := creator.group(2, nil, 1); e != nil { // Other jobs cannot see this group.
			t.Fatal(e)
		}
		if all := there.driver().groups(&mobulav1.ListPlacementGroups{}); len(all) != 0 {
			t.Errorf("a job of another namespace sees %v", all)
		}
		if all := there.driver(inShop).groups(&mobulav1.ListPlacementGroups{}); len(all) != 1 ||
			all[0].GetName() != "left" {
			t.Errorf("the listing is %v", all)
		}

		user := there.driver(inShop)
		c := user.submit(user.template(aFunction, inGroup(gid, 0)))
		w := here.worker()
		w.done(w.executes(c), "in the group")
		if got := user.result(c, 0); got != "in the group" {
			t.Errorf("the result is %q", got)
		}

		there.driver(inShop).ungroup(gid)
		if g := creator.groups(&mobulav1.ListPlacementGroups{PlacementGroupId: gid}); len(g) != 1 ||
			g[0].GetState() != groupRemoved {
			t.Errorf("after its removal the group is %v", g)
		}
	})
}

func TestAListingHasTheGroupsOfASilentNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t)
		if _, e := there.driver(inShop).group(1, func(q *mobulav1.CreatePlacementGroup) {
			q.Name, q.Detached = "left", true
		}, 1); e != nil {
			t.Fatal(e)
		}
		there.close() // The control plane still lists it as alive.
		if all := here.driver(inShop).groups(&mobulav1.ListPlacementGroups{}); len(all) != 1 ||
			all[0].GetName() != "left" {
			t.Errorf("the listing is %v", all)
		}
	})
}

func TestAGroupOnOneNodeNeedsNoControlPlane(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, _ := openTwo(t)
		d := here.driver()
		defer here.control.hold()()
		gid, e := d.group(1, nil, 1)
		if e != nil {
			t.Fatal(e)
		}
		c := d.submit(d.template(aFunction, inGroup(gid, 0)))
		w := here.worker()
		w.done(w.executes(c), "in the group")
		d.result(c, 0)
		if g := d.groups(&mobulav1.ListPlacementGroups{PlacementGroupId: gid}); len(g) != 1 ||
			g[0].GetState() != groupCreated {
			t.Errorf("the group is %v", g)
		}
		if d.ungroup(gid); d.freeCPUs() != unit {
			t.Error("the removed group keeps its CPU")
		}
	})
}

func TestWorkWaitsForTheRecordOfAGroupWhoseIDHasArrivedFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		d := here.driver()
		outer := d.submit(d.template(aFunction, only("far")))
		far := there.worker()
		far.executes(outer)
		release := here.control.hold()
		gid, e := d.group(1, nil, 1)
		if e != nil {
			t.Fatal(e)
		}
		inner := far.submit(far.template(aFunction, inGroup(gid, 0)))
		far.silence()
		release()
		here.worker().executes(inner)
	})
}

func TestAGroupWithoutARecordIsUnknown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, _ := openTwo(t)
		d := here.driver()
		d.failure(d.submit(d.template(aFunction, inGroup(groupID(1), 0))),
			mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT)
		if g := d.groups(&mobulav1.ListPlacementGroups{PlacementGroupId: groupID(1)}); len(g) != 0 {
			t.Errorf("the group is %v", g)
		}
	})
}

func TestAnActorStartsInItsOwnNodesBundleOfAnotherNodesGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t)
		creator := here.driver(inShop)
		gid, e := creator.group(1, func(q *mobulav1.CreatePlacementGroup) { strictSpread(q); q.Detached = true }, 1, 1)
		if e != nil {
			t.Fatal(e)
		}
		user := there.driver(inShop)
		ready := user.submit(user.template(aFunction, inGroup(gid, 0)))
		first := here.worker()
		first.done(first.executes(ready), "reserved")
		user.result(ready, 0)

		c := user.submit(user.template(anActor, inGroup(gid, 1)))
		w := there.worker()
		w.done(w.executes(c), "in the bundle")
		if got := user.result(c, 0); got != "in the bundle" {
			t.Errorf("the result is %q", got)
		}
	})
}

func TestACallFromAnotherNodeThatCannotRunInItsGroupFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t)
		d := here.driver()
		gid, e := d.group(1, strictSpread, 1, 1)
		if e != nil {
			t.Fatal(e)
		}
		outer := d.submit(d.template(aFunction, inGroup(gid, 1)))
		w := there.worker()
		w.executes(outer)
		twoCPUs := options(func(o *mobulav1.Options) { o.NumCpus = new(2 * int64(unit)) })
		for _, bundle := range []int32{-1, 0, 1} {
			w.failure(w.submit(w.template(aFunction, inGroup(gid, bundle), twoCPUs)),
				mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE)
		}
	})
}

func TestACallRunsInTheOnlyBundleThatItFits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openBoth(t)
		d := here.driver()
		gid, e := d.group(1, func(q *mobulav1.CreatePlacementGroup) {
			strictSpread(q)
			q.Bundles[0].Resources["near"] = unit
		}, 1, 1)
		if e != nil {
			t.Fatal(e)
		}
		outer := d.submit(d.template(aFunction, inGroup(gid, 1)))
		w := there.worker()
		w.executes(outer)
		inner := w.submit(w.template(aFunction, only("near"), inGroup(gid, -1)))
		here.worker().executes(inner)
	})
}
