package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/tests/bench/sample"
)

const (
	actorsPerBundle = 4
	// bundleCPUs is more than half of a node, so that each bundle needs a node of its own.
	bundleCPUs = cpusPerNode/2 + 1
	// nodesPerDeath makes 1 % of the nodes die. As many nodes are spare.
	nodesPerDeath = 100
	// idleTime is how long the idle cost is measured.
	idleTime = 5 * time.Second
)

// runGroups runs the workloads with placement groups on each size of cluster.
func runGroups(ctx context.Context, s sizes, out recorder) error {
	for i, nodes := range slices.Concat(s.groups, s.wide) {
		j := &groupJob{wide: i >= len(s.groups)}
		if err := withCluster(ctx, nodes, func(c *cluster) error { return j.run(ctx, c, out) }); err != nil {
			return fmt.Errorf("measure groups on %d nodes: %w", nodes, err)
		}
	}
	return nil
}

// runGroupsAlone runs the workload "groups" or "wide", for a number of nodes on the command line.
func runGroupsAlone(ctx context.Context, workload, argument string) error {
	nodes, err := strconv.Atoi(argument)
	if err != nil {
		return fmt.Errorf("read the number of nodes: %w", err)
	}
	if workload == "wide" {
		return runGroups(ctx, sizes{wide: []int{nodes}}, sample.Record)
	}
	return runGroups(ctx, sizes{groups: []int{nodes}}, sample.Record)
}

// groupJob is a driver that has a bundle with restartable actors on each node.
type groupJob struct {
	wide   bool // all bundles are in one group. Otherwise each has a group of its own
	driver *session
	method uint32
	actors [][]byte
}

// run records the cost of idle nodes, and a row for each event.
func (j *groupJob) run(ctx context.Context, c *cluster, out recorder) error {
	table, lost := "groups", max(1, c.nodes/nodesPerDeath)
	if j.wide {
		table = "wide"
	} else if err := measureIdleMembers(c, out); err != nil {
		return err
	}
	for i, step := range []struct {
		name string
		work func() error
	}{
		{"start", func() error { return j.start(ctx, c, c.nodes-lost) }},
		{"all watches break", func() error { return c.executors.request(breakRequest, new(usage)) }},
		{"1 % die", func() error { return errors.Join(c.declareDead(ctx, lost), j.callActors(ctx)) }},
		{"the job ends", func() error { j.driver.close(); return c.awaitNoActors(ctx) }},
	} {
		u, err := c.measureUntilQuiet(step.work)
		if err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		if i == 0 {
			u.add(c.started)
		}
		if err := out.row(table, fmt.Sprintf("%d nodes: %s", c.nodes, step.name), []figure{
			{"Time", "s", u.elapsed.Seconds()},
			{"Records per member", "", float64(u.executors.Records) / float64(c.nodes)},
			{"Bytes per member", "", float64(u.executors.Bytes) / float64(c.nodes)},
			{"CPU time of the members", "s", u.executors.CPU.Seconds()},
			{"CPU time of the driver's node", "s", u.owner.CPU.Seconds()},
			{"CPU time of the control plane", "s", u.control.CPU.Seconds()},
		}); err != nil {
			return err
		}
	}
	return nil
}

// measureIdleMembers records what a node without a job costs.
func measureIdleMembers(c *cluster, out recorder) error {
	var size usage
	if err := c.executors.request(memoryRequest, &size); err != nil {
		return err
	}
	u, err := c.measure(func() error { time.Sleep(idleTime); return nil })
	if err != nil {
		return err
	}
	each := func(d time.Duration) float64 { return d.Seconds() * 1e6 / u.elapsed.Seconds() / float64(c.nodes) }
	return out.row("members", fmt.Sprintf("%d nodes", c.nodes), []figure{
		{"CPU time", "µs", each(u.executors.CPU)},
		{"CPU time of the control plane", "µs", each(u.control.CPU)},
		{"Memory", "KiB", float64(size.Memory) / 1024 / float64(c.nodes)},
	})
}

// start creates the groups and the actors, and returns when all actors have answered.
func (j *groupJob) start(ctx context.Context, c *cluster, bundles int) (err error) {
	if j.driver, err = c.openDriver(ctx); err != nil {
		return err
	}
	j.method = j.driver.register(mobulav1.TemplateKind_TEMPLATE_KIND_METHOD, evaluateMethod,
		&mobulav1.Options{MaxTaskRetries: new(int32(1))})
	size := 1
	if j.wide {
		size = bundles
	}
	groups := make([][]byte, bundles/size)
	for i := range groups {
		groups[i] = j.createGroup(size)
	}
	var class uint32
	if j.actors, err = j.driver.callAll(ctx, bundles*actorsPerBundle, func(actor int) call {
		if bundle := actor / actorsPerBundle; actor%actorsPerBundle == 0 {
			class = j.registerClass(groups[bundle/size], bundle%size)
		}
		return call{template: class}
	}); err != nil {
		return err
	}
	return j.callActors(ctx)
}

// createGroup does not wait for the reply. If the group is refused, its actors fail.
func (j *groupJob) createGroup(bundles int) []byte {
	group := []byte(rand.Text()[:16])
	bundle := &mobulav1.Bundle{Resources: map[string]int64{"CPU": bundleCPUs * resource.Unit}}
	j.driver.send(mobulav1.FrameKind_FRAME_KIND_QUERY, &mobulav1.Query{
		Kind: &mobulav1.Query_CreatePlacementGroup{CreatePlacementGroup: &mobulav1.CreatePlacementGroup{
			PlacementGroupId: group,
			Bundles:          slices.Repeat([]*mobulav1.Bundle{bundle}, bundles),
			Strategy:         mobulav1.PlacementGroupStrategy_PLACEMENT_GROUP_STRATEGY_PACK,
		}},
	})
	return group
}

// registerClass registers the template of the actors in a bundle.
func (j *groupJob) registerClass(group []byte, bundle int) uint32 {
	in := &mobulav1.SchedulingStrategy_PlacementGroup{PlacementGroupId: group, BundleIndex: int32(bundle)}
	return j.driver.register(mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR, evaluatorClass, &mobulav1.Options{
		NumCpus:     new(int64(resource.Unit)),
		MaxRestarts: new(int32(1)),
		SchedulingStrategy: &mobulav1.SchedulingStrategy{
			Kind: &mobulav1.SchedulingStrategy_PlacementGroup_{PlacementGroup: in},
		},
	})
}

// callActors calls all actors, and checks their answers.
func (j *groupJob) callActors(ctx context.Context) error {
	sum, err := gather(ctx, j.driver, j.method, j.actors, request{}, 1)
	if err != nil {
		return err
	}
	return checkSum(sum, request{}, len(j.actors))
}
