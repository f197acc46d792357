package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// sleepsPerCPU is how many sleeping tasks each CPU runs in a measurement.
const sleepsPerCPU = 4

// measureCosts records what a sleeping task and an empty task cost each part of a cluster.
func measureCosts(ctx context.Context, c *cluster, empty int, length time.Duration, out recorder) error {
	if err := measureIdle(c, length, out); err != nil {
		return err
	}
	cpus := max(1, c.nodes) * cpusPerNode
	for _, w := range []struct {
		name, function string
		length         time.Duration
		warmUp, tasks  int
	}{
		{"sleeping", sleepFunction, length, 2 * cpus, sleepsPerCPU * cpus},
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
		if err := out.row(w.name, fmt.Sprintf("Executor nodes: %d", c.nodes), []figure{
			{"Nodes used", "", float64(u.executors.NodesUsed)},
			{"Tasks", "/s", float64(w.tasks) / u.elapsed.Seconds()},
			{"Owner", "µs", each(u.owner.CPU)},
			{"Executors", "µs", each(u.executors.CPU)},
			{"Control plane", "µs", each(u.control.CPU)},
			{"Owner's lock", "µs", each(u.owner.Held)},
			{"Executors' locks", "µs", each(u.executors.Held)},
		}); err != nil {
			return err
		}
	}
	return nil
}

// measureIdle records what a node costs each part of a cluster per second while there are no tasks.
func measureIdle(c *cluster, length time.Duration, out recorder) error {
	u, err := c.measure(func() error { time.Sleep(2 * length); return nil })
	if err != nil {
		return err
	}
	each := func(d time.Duration, nodes int) float64 {
		return d.Seconds() * 1e6 / u.elapsed.Seconds() / float64(max(1, nodes))
	}
	return out.row("idle", fmt.Sprintf("Executor nodes: %d", c.nodes), []figure{
		{"Owner", "µs", each(u.owner.CPU, 1)},
		{"Executors", "µs", each(u.executors.CPU, c.nodes)},
		{"Control plane", "µs", each(u.control.CPU, c.nodes+1)},
	})
}
