package integration

import (
	"errors"
	"os"
	"testing"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/clients/go/mobula/cluster"
	"github.com/mobula-dev/mobula/tests/framework/harness"
	"github.com/mobula-dev/mobula/tests/integration/work"
)

func TestProgramStartsAClusterAndLosesANode(t *testing.T) {
	t.Parallel()
	harness.SkipIfRemote(t, "the nodes of package cluster have no gateway")
	far := cluster.Node{Resources: map[string]float64{"far": 1}}
	nodes, err := cluster.Start(t.Context(), cluster.Node{}, far)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := nodes.Close(); err != nil || nodes.Address() != "" {
			t.Errorf("end the cluster: %v", err)
		}
	}()
	ctx, stop, err := mobula.Init(t.Context(), mobula.WithAddress(nodes.Address()))
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	ledger := work.NewLedgerRemote(ctx, mobula.Resource("far", 1), mobula.MaxTaskRetries(-1))
	if sum, err := ledger.AddRemote(ctx, 3).Get(ctx); err != nil || sum != 3 {
		t.Fatalf("sum = %d, %v", sum, err)
	}
	group, err := mobula.NewPlacementGroup(ctx, mobula.StrategyPack, []mobula.Bundle{{"CPU": 1000}},
		mobula.Name("huge"))
	if groups, listErr := mobula.ListPlacementGroups(ctx); errors.Join(err, listErr) != nil || len(groups) != 1 ||
		groups[0].Group != group || groups[0].State != "PENDING" {
		t.Errorf("the groups are %v: %v, %v", groups, err, listErr)
	}
	if total, free, err := mobula.ClusterResources(ctx); err != nil || total["CPU"] != 2 ||
		total["object_store_memory"] != 300<<20 || total["far"] != 1 || free["far"] != 0 {
		t.Errorf("the cluster has %v, and %v free: %v", total, free, err)
	}
	lost := nodes.Members()[1]
	if err := lost.Kill(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(lost.Address()); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("its directory stays: %v", err)
	}
	if _, err := nodes.Add(t.Context(), far); err != nil {
		t.Fatal(err)
	}
	// The state may have been on its way when its node was lost.
	if sum, err := ledger.AddRemote(ctx, 4).Get(ctx); err != nil || sum != 7 && sum != 4 {
		t.Errorf("sum = %d, %v", sum, err)
	}
}
