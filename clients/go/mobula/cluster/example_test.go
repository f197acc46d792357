//go:build !mobula_thin

package cluster_test

import (
	"context"
	"fmt"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/cluster"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/demo"
)

func ExampleStart() {
	nodes := must(cluster.Start(context.Background(), cluster.Node{CPUs: 1},
		cluster.Node{Resources: map[string]float64{"disk": 1}}))
	defer func() { check(nodes.Close()) }()
	ctx, stop, err := mobula.Init(context.Background(), mobula.WithAddress(nodes.Address()))
	check(err)
	defer stop()
	fmt.Println(demo.SquareRemote(ctx, 7, mobula.Resource("disk", 1)).Get(ctx)) // The task runs on the second node.
	// Output:
	// 49 <nil>
}

func ExampleCluster_Add() {
	nodes := must(cluster.Start(context.Background(), cluster.Node{}))
	defer func() { check(nodes.Close()) }()
	added := must(nodes.Add(context.Background(), cluster.Node{CPUs: 2}))
	fmt.Println(len(nodes.Members()), added.Address() == nodes.Members()[1].Address())
	check(added.Stop())
	fmt.Println(len(nodes.Members()))
	// Output:
	// 2 true
	// 1
}

func ExampleMember_Kill() {
	nodes := must(cluster.Start(context.Background(), cluster.Node{}, cluster.Node{}))
	defer func() { check(nodes.Close()) }()
	check(nodes.Members()[1].Kill())
	fmt.Println(len(nodes.Members()))
	// Output:
	// 1
}
