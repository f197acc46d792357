//go:build !mobula_thin

package mobula_test

import (
	"context"
	"fmt"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/demo"
)

func ExampleSpread() {
	var refs []mobula.Ref[mobula.TaskInfo]
	for range 4 {
		refs = append(refs, demo.InfoRemote(ctx, mobula.Spread()))
	}
	zones := make(map[string]bool)
	for _, ref := range refs {
		zones[zoneOf(ref)] = true
	}
	fmt.Println(zones)
	// Output:
	// map[a:true b:true]
}

func ExampleOnNode() {
	fmt.Println(zoneOf(demo.InfoRemote(ctx, mobula.OnNode(nodeIn("b")))))
	_, err := demo.InfoRemote(ctx, mobula.OnNode("0123456789abcdef0123456789abcdef")).Get(ctx)
	fmt.Println(kind(err))
	// Output:
	// b
	// Unschedulable
}

func ExamplePreferNode() {
	fmt.Println(zoneOf(demo.InfoRemote(ctx, mobula.PreferNode(nodeIn("b")))))
	fmt.Println(demo.SquareRemote(ctx, 2, mobula.PreferNode("0123456789abcdef0123456789abcdef")).Get(ctx))
	// Output:
	// b
	// 4 <nil>
}

func ExampleLabelSelector() {
	fmt.Println(zoneOf(demo.InfoRemote(ctx, mobula.LabelSelector("zone", "!in(a,c)"))))
	// Output:
	// b
}

func ExampleNewPlacementGroup() {
	group := must(mobula.NewPlacementGroup(ctx, mobula.StrategyPack, []mobula.Bundle{{"CPU": 1}}))
	check(group.WaitReady(ctx))
	fmt.Println(demo.SquareRemote(ctx, 3, mobula.InGroup(group)).Get(ctx))
	check(group.Remove(ctx))
	// Output:
	// 9 <nil>
}

func ExampleNewPlacementGroupOn() {
	bundles, selectors := []mobula.Bundle{{"CPU": 1}, {"CPU": 1}}, []mobula.Selector{{"zone": "b"}, {"zone": "!b"}}
	group := must(mobula.NewPlacementGroupOn(ctx, mobula.StrategyPack, bundles, selectors))
	for i := range bundles {
		fmt.Println(zoneOf(demo.InfoRemote(ctx, mobula.InBundle(group, i))))
	}
	check(group.Remove(ctx))
	// Output:
	// b
	// a
}

func ExampleGetPlacementGroup() {
	group := must(mobula.NewPlacementGroup(ctx, mobula.StrategyPack, []mobula.Bundle{{"CPU": 1}},
		mobula.Name("training")))
	fmt.Println(must(mobula.GetPlacementGroup(ctx, "training")) == group)
	check(group.Remove(ctx))
	// Output:
	// true
}

func ExamplePlacementGroup_WaitReady() {
	group := must(mobula.NewPlacementGroup(ctx, mobula.StrategyPack, []mobula.Bundle{{"CPU": 100}}))
	short, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
	defer cancel()
	fmt.Println(kind(group.WaitReady(short)))
	check(group.Remove(ctx))
	// Output:
	// DeadlineExceeded
}

func ExamplePlacementGroup_Remove() {
	group := must(mobula.NewPlacementGroup(ctx, mobula.StrategyPack, []mobula.Bundle{{"CPU": 1}}))
	check(group.WaitReady(ctx))
	ref := demo.BlockRemote(ctx, mobula.InGroup(group))
	check(group.Remove(ctx))
	_, err := ref.Get(ctx)
	fmt.Println(kind(err))
	// Output:
	// PlacementGroupRemoved
}

func ExampleInGroup() {
	// A group can be passed to a task. demo.SquareIn calls SquareRemote with InGroup.
	group := must(mobula.NewPlacementGroup(ctx, mobula.StrategyPack, []mobula.Bundle{{"CPU": 1}}))
	fmt.Println(demo.SquareInRemote(ctx, group, 4).Get(ctx))
	check(group.Remove(ctx))
	// Output:
	// 16 <nil>
}

func ExampleInBundle() {
	group := must(mobula.NewPlacementGroup(ctx, mobula.StrategyStrictSpread,
		[]mobula.Bundle{{"CPU": 1}, {"CPU": 1, "disk": 1}}))
	check(group.WaitReady(ctx))
	fmt.Println(zoneOf(demo.InfoRemote(ctx, mobula.InBundle(group, 0))),
		zoneOf(demo.InfoRemote(ctx, mobula.InBundle(group, 1))))
	check(group.Remove(ctx))
	// Output:
	// a b
}

func ExamplePriority() {
	ctx, stop, err := mobula.Init(context.Background(), mobula.WithCPUs(1), mobula.WithPriority(-5))
	check(err)
	defer stop()
	holder := demo.NewCalculatorRemote(ctx, mobula.CPU(1))
	must(holder.AddRemote(ctx, 1).Get(ctx))
	endless := demo.BlockRemote(ctx)
	urgent := demo.SquareRemote(ctx, 3, mobula.Priority(5))
	check(mobula.Kill(holder)) // The only CPU goes to the urgent task, although it was submitted later.
	fmt.Println(urgent.Get(ctx))
	check(mobula.Cancel(endless))
	// Output:
	// 9 <nil>
}
