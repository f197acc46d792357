package forward_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func strictSpread(q *mobulav1.CreatePlacementGroup) {
	q.Strategy = mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_STRICT_SPREAD
}

func TestADetachedGroupIsListedUsedAndRemovedFromAnotherNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t)
		creator := here.Driver(nodetest.InShop)
		gid, e := creator.Group(1, func(q *mobulav1.CreatePlacementGroup) { q.Name, q.Detached = "left", true }, 1)
		if e != nil {
			t.Fatal(e)
		}
		if _, e := creator.Group(2, nil, 1); e != nil { // Other jobs cannot see this group.
			t.Fatal(e)
		}
		if all := there.Driver().Groups(&mobulav1.ListPlacementGroups{}); len(all) != 0 {
			t.Errorf("a job of another namespace sees %v", all)
		}
		if all := there.Driver(nodetest.InShop).Groups(&mobulav1.ListPlacementGroups{}); len(all) != 1 ||
			all[0].GetName() != "left" {
			t.Errorf("the listing is %v", all)
		}

		user := there.Driver(nodetest.InShop)
		c := user.Submit(user.Template(nodetest.AFunction, nodetest.InGroup(gid, 0)))
		w := here.Worker()
		w.Done(w.Executes(c), "in the group")
		if got := user.Result(c, 0); got != "in the group" {
			t.Errorf("the result is %q", got)
		}

		there.Driver(nodetest.InShop).Ungroup(gid)
		if g := creator.Groups(&mobulav1.ListPlacementGroups{PlacementGroupId: gid}); len(g) != 1 ||
			g[0].GetState() != nodetest.GroupRemoved {
			t.Errorf("after its removal the group is %v", g)
		}
	})
}

func TestAListingHasTheGroupsOfASilentNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t)
		if _, e := there.Driver(nodetest.InShop).Group(1, func(q *mobulav1.CreatePlacementGroup) {
			q.Name, q.Detached = "left", true
		}, 1); e != nil {
			t.Fatal(e)
		}
		there.Close() // The control plane still lists it as alive.
		if all := here.Driver(nodetest.InShop).Groups(&mobulav1.ListPlacementGroups{}); len(all) != 1 ||
			all[0].GetName() != "left" {
			t.Errorf("the listing is %v", all)
		}
	})
}

func TestAGroupOnOneNodeNeedsNoControlPlane(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, _ := nodetest.OpenTwo(t)
		d := here.Driver()
		defer here.Control.Hold()()
		gid, e := d.Group(1, nil, 1)
		if e != nil {
			t.Fatal(e)
		}
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.InGroup(gid, 0)))
		w := here.Worker()
		w.Done(w.Executes(c), "in the group")
		d.Result(c, 0)
		if g := d.Groups(&mobulav1.ListPlacementGroups{PlacementGroupId: gid}); len(g) != 1 ||
			g[0].GetState() != nodetest.GroupCreated {
			t.Errorf("the group is %v", g)
		}
		if d.Ungroup(gid); d.FreeCPUs() != kernel.Unit {
			t.Error("the removed group keeps its CPU")
		}
	})
}

func TestWorkWaitsForTheRecordOfAGroupWhoseIDHasArrivedFirst(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		d := here.Driver()
		outer := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far")))
		far := there.Worker()
		far.Executes(outer)
		release := here.Control.Hold()
		gid, e := d.Group(1, nil, 1)
		if e != nil {
			t.Fatal(e)
		}
		inner := far.Submit(far.Template(nodetest.AFunction, nodetest.InGroup(gid, 0)))
		far.Silence()
		release()
		here.Worker().Executes(inner)
	})
}

func TestAGroupWithoutARecordIsUnknown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, _ := nodetest.OpenTwo(t)
		d := here.Driver()
		d.Failure(d.Submit(d.Template(nodetest.AFunction, nodetest.InGroup(nodetest.GroupID(1), 0))),
			mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT)
		if g := d.Groups(&mobulav1.ListPlacementGroups{PlacementGroupId: nodetest.GroupID(1)}); len(g) != 0 {
			t.Errorf("the group is %v", g)
		}
	})
}

func TestWorkRunsInAGroupWhoseRecordArrivesAfterTheSearchHasEnded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t)
		d := here.Driver()
		f := d.Template(nodetest.AFunction, nodetest.InGroup(nodetest.GroupID(1), 0))
		d.Failure(d.Submit(f), mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT)
		if _, e := there.Driver().Group(1, nil, 1); e != nil {
			t.Fatal(e)
		}
		time.Sleep(time.Second)
		runsOn(d, f, there.Worker)
	})
}

func TestASelectorInAGroupIsAppliedAgainAfterTheBundleHasMoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t)
		d := here.Driver()
		gid, e := d.Group(1, strictSpread, 1, 1)
		if e != nil {
			t.Fatal(e)
		}
		time.Sleep(time.Second)
		f := d.Template(nodetest.AFunction, nodetest.InGroup(gid, 0), nodetest.Options(func(o *mobulav1.Options) {
			o.LabelSelector = map[string]string{kernel.NodeIDLabel: there.N.Labels[kernel.NodeIDLabel]}
		}))
		d.Failure(d.Submit(f), unschedulable)
		here.Locked(func(n *nodetest.Node) {
			n.Groups.SetNodes(n.Groups.Get([16]byte(gid)), []id.Node{there.N.ID, here.N.ID})
			n.Spillback.Reroute(n.Jobs.Get(id.Job(d.Welcome.GetJobId())).Driver.Template(f))
		})
		d.Submit(f)
		d.Silence() // The task waits until its node has the bundle.
	})
}

func TestAnActorStartsInItsOwnNodesBundleOfAnotherNodesGroup(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t)
		creator := here.Driver(nodetest.InShop)
		gid, e := creator.Group(1, func(q *mobulav1.CreatePlacementGroup) { strictSpread(q); q.Detached = true }, 1, 1)
		if e != nil {
			t.Fatal(e)
		}
		user := there.Driver(nodetest.InShop)
		ready := user.Submit(user.Template(nodetest.AFunction, nodetest.InGroup(gid, 0)))
		first := here.Worker()
		first.Done(first.Executes(ready), "reserved")
		user.Result(ready, 0)

		c := user.Submit(user.Template(nodetest.AnActor, nodetest.InGroup(gid, 1)))
		w := there.Worker()
		w.Done(w.Executes(c), "in the bundle")
		if got := user.Result(c, 0); got != "in the bundle" {
			t.Errorf("the result is %q", got)
		}
	})
}

func TestACallFromAnotherNodeThatCannotRunInItsGroupFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t)
		d := here.Driver()
		gid, e := d.Group(1, strictSpread, 1, 1)
		if e != nil {
			t.Fatal(e)
		}
		outer := d.Submit(d.Template(nodetest.AFunction, nodetest.InGroup(gid, 1)))
		w := there.Worker()
		w.Executes(outer)
		twoCPUs := nodetest.Options(func(o *mobulav1.Options) { o.NumCpus = new(2 * int64(kernel.Unit)) })
		for _, bundle := range []int32{-1, 0, 1} {
			w.Failure(w.Submit(w.Template(nodetest.AFunction, nodetest.InGroup(gid, bundle), twoCPUs)),
				mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE)
		}
	})
}

func TestACallRunsInTheOnlyBundleThatItFits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		d := here.Driver()
		gid, e := d.Group(1, func(q *mobulav1.CreatePlacementGroup) {
			strictSpread(q)
			q.Bundles[0].Resources["near"] = kernel.Unit
		}, 1, 1)
		if e != nil {
			t.Fatal(e)
		}
		outer := d.Submit(d.Template(nodetest.AFunction, nodetest.InGroup(gid, 1)))
		w := there.Worker()
		w.Executes(outer)
		inner := w.Submit(w.Template(nodetest.AFunction, nodetest.Only("near"), nodetest.InGroup(gid, -1)))
		here.Worker().Executes(inner)
	})
}

// unwatchedControl is a control plane whose watches deliver no records of groups.
type unwatchedControl struct {
	mobulav1.ControlPlaneServiceClient
}

func (c unwatchedControl) WatchRecords(
	ctx context.Context, r *mobulav1.WatchRecordsRequest, _ ...grpc.CallOption,
) (grpc.ServerStreamingClient[mobulav1.WatchRecordsResponse], error) {
	if r.GetPrefix().GetTable() == mobulav1.Table_TABLE_GROUPS {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return c.ControlPlaneServiceClient.WatchRecords(ctx, r)
}

func TestTheCreatorOfADetachedGroupSeesItsRemovalBeforeTheWatchDoes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) {
			c.Network, c.ControlPlane = nodetest.Unreachable{}, unwatchedControl{c.ControlPlane}
		})
		d := w.Driver()
		gid, e := d.Group(1, func(q *mobulav1.CreatePlacementGroup) { q.Detached = true }, 1)
		if e != nil {
			t.Fatal(e)
		}
		w.Control.Groups.Apply(&mobulav1.Command{Kind: &mobulav1.Command_RemoveGroup{RemoveGroup: gid}})
		if g := d.Groups(&mobulav1.ListPlacementGroups{PlacementGroupId: gid}); len(g) != 1 ||
			g[0].GetState() != nodetest.GroupRemoved {
			t.Errorf("after its removal the group is %v", g)
		}
	})
}

// refusingControl is a control plane that refuses every batch that creates a group.
type refusingControl struct {
	mobulav1.ControlPlaneServiceClient
}

func (c refusingControl) ApplyCommands(
	ctx context.Context, r *mobulav1.ApplyCommandsRequest, _ ...grpc.CallOption,
) (*mobulav1.ApplyCommandsResponse, error) {
	for _, command := range r.GetBatch().GetCommands() {
		if command.GetCreateGroup() != nil {
			return nil, status.Error(codes.InvalidArgument, "the batch is malformed")
		}
	}
	return c.ControlPlaneServiceClient.ApplyCommands(ctx, r)
}

func TestTheCreatorOfAGroupIsToldWhyItsBatchHasFailed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := nodetest.Open(t, func(c *kernel.Config) {
			c.Network, c.ControlPlane = nodetest.Unreachable{}, refusingControl{c.ControlPlane}
		}).Driver()
		_, e := d.Group(1, func(q *mobulav1.CreatePlacementGroup) { q.Name = "named" }, 1)
		if !strings.Contains(e.GetMessage(), "the batch is malformed") {
			t.Errorf("the error is %v", e)
		}
	})
}
