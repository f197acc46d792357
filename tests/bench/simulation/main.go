// Command simulation measures clusters that are too large for one machine's processes. It runs the real node manager up
// to 4,000 times in one process, beside a real control plane. Only the driver and the workers are simulated: they speak
// the session protocol, and sleep instead of working. Links are Unix sockets without TLS, and the control plane keeps
// its state in memory.
//
//	make bench SUITES=simulation
//	simulation groups 4000 # runs only the workload with a group on each of 4,000 nodes
//	simulation wide 1000   # runs only the workload with one group on 1,000 nodes
//
// The control plane, the driver's node and the other nodes are three processes, so that each has its own CPU time.
// If MOBULA_SIMULATION_PROFILES names a directory, the processes write CPU profiles there.
package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/mobula-dev/mobula/tests/bench/sample"
)

// cpusPerNode is the size of an executor node. The driver's node has no CPUs, unless it is the only node.
const cpusPerNode = 8

func main() {
	var err error
	switch role := os.Getenv(roleVariable); {
	case role != "":
		err = serve(role, os.Args[1:])
	case slices.Contains(os.Args[1:], "lock"):
		err = measureLock(context.Background())
	case len(os.Args) == 3 && (os.Args[1] == "groups" || os.Args[1] == "wide"):
		err = runGroupsAlone(context.Background(), os.Args[1], os.Args[2])
	default:
		err = run(context.Background(), sizesOf(sample.Quick()), sample.Record)
	}
	if err != nil {
		_, _ = fmt.Fprintln(os.Stderr, "simulation:", err) // The exit status reports the failure too.
		os.Exit(1)
	}
}

// sizes are the sizes of a run.
type sizes struct {
	nodes []int // the numbers of executor nodes; with 0, the driver's node runs the tasks
	empty int   // the number of empty tasks
	tree  tree  // its rollout is also the length of a sleeping task
	jobs  manyJobs
	// groups and wide have the numbers of nodes with a group on each node, and with one group on all nodes.
	groups, wide []int
}

func sizesOf(quick bool) sizes {
	if quick {
		return sizes{
			nodes:  []int{2},
			empty:  1000,
			tree:   tree{aggregators: 2, fanOut: 16, rollout: 20 * time.Millisecond},
			jobs:   manyJobs{nodes: 64, jobs: 4, spread: 16},
			groups: []int{8, 64},
			wide:   []int{8},
		}
	}
	return sizes{
		nodes:  []int{0, 1, 8, 32, 1000},
		empty:  200_000,
		tree:   tree{aggregators: 32, fanOut: 256, rollout: time.Second},
		jobs:   manyJobs{nodes: 1000, jobs: 100, spread: 40},
		groups: []int{250, 1000, 4000},
		wide:   []int{250, 1000},
	}
}

// recorder receives the samples of a run.
type recorder func(sample.Cell) error

// figure is one sample in a row.
type figure struct {
	column, unit string
	value        float64
}

func (record recorder) row(table, name string, figures []figure) error {
	for _, f := range figures {
		if err := record(sample.Cell{
			Table: table, Case: name, Column: f.column, Unit: f.unit, Values: []float64{f.value},
		}); err != nil {
			return err
		}
	}
	return nil
}

// run measures the cost of a task on each size of cluster, then many jobs with actors, then placement groups, and then
// Evolution Strategies.
func run(ctx context.Context, s sizes, out recorder) error {
	for _, nodes := range s.nodes {
		if err := withCluster(ctx, nodes, func(c *cluster) error {
			return measureCosts(ctx, c, s.empty, s.tree.rollout, out)
		}); err != nil {
			return fmt.Errorf("measure %d nodes: %w", nodes, err)
		}
	}
	if err := withCluster(ctx, s.jobs.nodes, func(c *cluster) error { return s.jobs.run(ctx, c, out) }); err != nil {
		return err
	}
	if err := runGroups(ctx, s, out); err != nil {
		return err
	}
	return withCluster(ctx, s.tree.aggregators*s.tree.fanOut/cpusPerNode, func(c *cluster) error {
		return s.tree.evolve(ctx, c, out)
	})
}
