// Command simulation measures clusters that are too large for one machine's processes. It runs the real node manager a thousand times in
// one process, beside a real control plane. Only the driver and the workers are simulated: they speak the session protocol, and sleep
// instead of working. Links are Unix sockets without TLS, and the control plane keeps its state in memory.
//
//	go run ./tests/bench/simulation [flags]
//
// The control plane, the driver's node and the other nodes are three processes, so that each has its own CPU time. docs/internals/scaling.md explains
// the figures. If MOBULA_SIMULATION_PROFILES names a directory, the processes write CPU profiles there.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"
)

// cpusPerNode is the size of an executor node. The driver's node has no CPUs, unless it is the only node.
const cpusPerNode = 8

func main() {
	var err error
	if role := os.Getenv(roleVariable); role != "" {
		err = serve(role, os.Args[1:])
	} else {
		err = run(os.Args[1:], os.Stdout)
	}
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		_, _ = fmt.Fprintln(os.Stderr, "simulation:", err) // The exit status reports the failure too.
		os.Exit(1)
	}
}

// parseSizes parses the value of -nodes.
func parseSizes(list string) ([]int, error) {
	var counts []int
	for size := range strings.FieldsFuncSeq(list, func(r rune) bool { return r == ',' }) {
		nodes, err := strconv.Atoi(size)
		if err != nil || nodes < 0 {
			return nil, fmt.Errorf("-nodes: %q is not a number of nodes", size)
		}
		counts = append(counts, nodes)
	}
	return counts, nil
}

// run prints the tables that the arguments ask for.
func run(args []string, out io.Writer) error {
	f := flag.NewFlagSet("simulation", flag.ContinueOnError)
	sizes := f.String("nodes", "0,1,8,32,1000", "measure the cost of a task with these `numbers` of executor nodes; with 0, the driver's node runs the tasks")
	empty := f.Int("empty", 500_000, "the `number` of empty tasks")
	length := f.Duration("length", time.Second, "the length of a sleeping task, and of a rollout")
	workers := f.Int("workers", 8192, "the `number` of workers in Evolution Strategies, which starts a node for every 8 of them; 0 leaves it out")
	fanOut := f.Int("fan-out", 256, "the `number` of workers below each aggregator")
	limit := f.Duration("limit", 10*time.Minute, "how long the whole run may take")
	if err := f.Parse(args); err != nil {
		return err
	}
	counts, err := parseSizes(*sizes)
	switch {
	case err != nil:
		return err
	case f.NArg() > 0:
		return fmt.Errorf("unexpected argument %q; separate the numbers of -nodes with commas", f.Arg(0))
	case *empty < 1 || *length < time.Millisecond || *fanOut < 1:
		return errors.New("-empty and -fan-out must be positive, and -length at least 1ms")
	case *workers < 0 || *workers%*fanOut != 0:
		return fmt.Errorf("-workers must be a multiple of -fan-out, which is %d", *fanOut)
	}
	ctx, cancel := context.WithTimeout(context.Background(), *limit)
	defer cancel()
	if len(counts) > 0 {
		if _, err := io.WriteString(out, costHeader); err != nil {
			return err
		}
	}
	for _, nodes := range counts {
		if err := withCluster(ctx, nodes, func(c *cluster) error { return measureCosts(ctx, c, *empty, *length, out) }); err != nil {
			return fmt.Errorf("measure %d nodes: %w", nodes, err)
		}
	}
	if *workers == 0 {
		return nil
	}
	t := tree{aggregators: *workers / *fanOut, fanOut: *fanOut, rollout: *length}
	return withCluster(ctx, (*workers-1)/cpusPerNode+1, func(c *cluster) error { return t.evolve(ctx, c, out) })
}
