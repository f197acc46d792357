package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

const costHeader = "| tasks | nodes | nodes used | tasks/s | CPU: owner, µs | executors, µs | control plane, µs | lock: owner, µs | executors, µs |\n" +
	"|---|--:|--:|--:|--:|--:|--:|--:|--:|\n"

// sleepsPerCPU is how many sleeping tasks each CPU runs in a measurement.
const sleepsPerCPU = 4

// measureCosts prints what a sleeping task and an empty task cost each part of a cluster.
func measureCosts(ctx context.Context, c *cluster, empty int, length time.Duration, out io.Writer) error {
	if err := measureIdle(c, length, out); err != nil {
		return err
	}
	cpus := max(1, c.nodes) * cpusPerNode
	for _, w := range []struct {
		name, function string
		length         time.Duration
		warmUp, tasks  int
	}{
		{length.String(), sleepFunction, length, 2 * cpus, sleepsPerCPU * cpus},
		{"empty", emptyFunction, 0, empty / 4, empty},
	} {
		template := c.driver.register(mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION, w.function, nil)
		args := binary.LittleEndian.AppendUint64(nil, uint64(w.length))
		repeat := func(n int) error {
			_, err := c.driver.callAll(ctx, n, func(int) call { return call{template: template, args: args} })
			return err
		}
		if err := repeat(w.warmUp); err != nil {
			return err
		}
		u, err := c.measure(func() error { return repeat(w.tasks) })
		if err != nil {
			return err
		}
		each := func(d time.Duration) float64 { return d.Seconds() * 1e6 / float64(w.tasks) }
		if _, err := fmt.Fprintf(out, "| %s | %d | %d | %.0f | %.2f | %.2f | %.2f | %.2f | %.2f |\n", w.name, c.nodes, u.executors.NodesUsed,
			float64(w.tasks)/u.elapsed.Seconds(), each(u.owner.CPU), each(u.executors.CPU), each(u.control.CPU), each(u.owner.Held), each(u.executors.Held)); err != nil {
			return err
		}
	}
	return nil
}

// measureIdle prints what a node costs each part of a cluster per second while there are no tasks.
func measureIdle(c *cluster, length time.Duration, out io.Writer) error {
	u, err := c.measure(func() error { time.Sleep(2 * length); return nil })
	if err != nil {
		return err
	}
	each := func(d time.Duration, nodes int) float64 {
		return d.Seconds() * 1e6 / u.elapsed.Seconds() / float64(max(1, nodes))
	}
	_, err = fmt.Fprintf(out, "| idle, per node and second | %d | | | %.0f | %.0f | %.0f | | |\n", c.nodes,
		each(u.owner.CPU, 1), each(u.executors.CPU, c.nodes), each(u.control.CPU, c.nodes+1))
	return err
}
