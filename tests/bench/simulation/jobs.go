package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// actorsPerLink is how many actors of one job a node has.
const actorsPerLink = 10

// manyJobs is a cluster on which jobs with restartable actors start, lose a node, and end at once. All drivers are on
// the owner.
type manyJobs struct {
	nodes, jobs int
	// spread is the number of nodes that a job uses.
	spread int
}

// actorJob is a driver with its actors.
type actorJob struct {
	driver *session
	method uint32
	actors [][]byte
}

// run records a row for each of the three events.
func (m manyJobs) run(ctx context.Context, c *cluster, out recorder) error {
	jobs := make([]*actorJob, m.jobs)
	each := func(do func(i int) error) error {
		failures := make([]error, len(jobs))
		var all sync.WaitGroup
		for i := range jobs {
			all.Go(func() { failures[i] = do(i) })
		}
		all.Wait()
		return errors.Join(failures...)
	}
	start := func() error {
		return each(func(i int) (err error) { jobs[i], err = m.start(ctx, c, i); return err })
	}
	loseNode := func() error {
		if err := c.declareDead(ctx, 1); err != nil {
			return err
		}
		return each(func(i int) error { return jobs[i].callActorsOf(ctx, m, i, 1) })
	}
	end := func() error {
		for _, j := range jobs {
			j.driver.close()
		}
		return c.awaitNoActors(ctx)
	}
	for _, step := range []struct {
		name string
		work func() error
	}{{"All jobs start", start}, {"One node dies", loseNode}, {"All jobs end", end}} {
		u, err := c.measureUntilQuiet(step.work)
		if err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
		if err := out.row("jobs", step.name, []figure{
			{"Time", "s", u.elapsed.Seconds()},
			{"Commands", "", float64(u.control.Commands)},
			{"Other requests", "", float64(u.control.Reads)},
			{"CPU time of all nodes", "s", (u.owner.CPU + u.executors.CPU).Seconds()},
			{"CPU time of the control plane", "s", u.control.CPU.Seconds()},
		}); err != nil {
			return err
		}
	}
	return nil
}

// nodeOf returns the number of the node on which an actor of a job starts. All nodes get equally many actors.
func (m manyJobs) nodeOf(job, actor int) int { return 1 + (job*m.spread+actor/actorsPerLink)%m.nodes }

// start opens the session of a job, and returns when all its actors exist.
func (m manyJobs) start(ctx context.Context, c *cluster, job int) (*actorJob, error) {
	driver, err := c.openDriver(ctx)
	if err != nil {
		return nil, err
	}
	j := &actorJob{
		driver: driver,
		method: driver.register(mobulav1.TemplateKind_TEMPLATE_KIND_METHOD, evaluateMethod,
			&mobulav1.Options{MaxTaskRetries: new(int32(1))}),
	}
	var class uint32
	j.actors, err = driver.callAll(ctx, m.spread*actorsPerLink, func(actor int) call {
		if actor%actorsPerLink == 0 {
			node := nodeID(m.nodeOf(job, actor))
			affinity := &mobulav1.SchedulingStrategy_NodeAffinity_{
				NodeAffinity: &mobulav1.SchedulingStrategy_NodeAffinity{NodeId: node[:], Soft: true},
			}
			class = driver.register(mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR, evaluatorClass, &mobulav1.Options{
				NumCpus:            new(int64(resource.Unit / 10)),
				MaxRestarts:        new(int32(1)),
				SchedulingStrategy: &mobulav1.SchedulingStrategy{Kind: affinity},
			})
		}
		return call{template: class}
	})
	return j, err
}

// callActorsOf calls the job's actors that have started on a node.
func (j *actorJob) callActorsOf(ctx context.Context, m manyJobs, job, node int) error {
	var actors [][]byte
	for i, actor := range j.actors {
		if m.nodeOf(job, i) == node {
			actors = append(actors, actor)
		}
	}
	sum, err := gather(ctx, j.driver, j.method, actors, request{}, 1)
	if err != nil {
		return err
	}
	return checkSum(sum, request{}, len(actors))
}

// declareDead records the deaths of the first nodes at once, as the end of their leases would. It returns when these
// nodes have stopped.
func (c *cluster) declareDead(ctx context.Context, count int) error {
	client := nodeID(1)
	batch := &mobulav1.Batch{ClientId: client[:]}
	for number := 1; number <= count; number++ {
		node := nodeID(number)
		m := &mobulav1.MarkNodeDead{
			Ref:   &mobulav1.NodeRef{NodeId: node[:], Epoch: 1},
			Cause: &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_CRASHED},
		}
		batch.Commands = append(batch.Commands,
			&mobulav1.Command{Sequence: uint64(number), Kind: &mobulav1.Command_MarkNodeDead{MarkNodeDead: m}})
	}
	r, err := c.records.ApplyCommands(ctx, &mobulav1.ApplyCommandsRequest{Batch: batch})
	for _, result := range r.GetResult().GetResults() {
		if result.GetCode() != mobulav1.ResultCode_RESULT_CODE_OK {
			return errors.New(result.GetMessage())
		}
		err = errors.Join(err, c.executors.stopNextNode())
	}
	return err
}

// awaitNoActors returns when the control plane has no live actor, and no node has a worker.
func (c *cluster) awaitNoActors(ctx context.Context) error {
	for {
		var u usage
		r, err := c.records.ListRecords(ctx, &mobulav1.ListRecordsRequest{
			Prefix: &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_ACTORS}, LiveOnly: true, PageSize: 1,
		})
		if err := errors.Join(err, c.executors.peek(&u)); err != nil ||
			u.Workers == 0 && len(r.GetRecords()) == 0 && len(r.GetNextPageToken()) == 0 {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
}
