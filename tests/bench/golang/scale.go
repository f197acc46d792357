package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/mobula-dev/mobula/agent"
	"github.com/mobula-dev/mobula/clients/go/mobula"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/bench/golang/workload"
)

const (
	// crowd is how many actors live at once.
	crowd = 10_000
	// flood is how many tasks run while nodes are killed, and floodAhead how many of them are under way at a time.
	flood, floodAhead = 1_000_000, 50_000
	// floodNodes is how many nodes run them.
	floodNodes = 4
	// firstKill comes early, so that the quickest run has one; then comes one each killEvery.
	firstKill, killEvery = 2 * time.Second, 10 * time.Second
)

// manyActors makes actors that share their processes, calls each once and ends them. The time is over when the control
// plane has it all on its disk.
func manyActors(ctx context.Context, r *runner) (rows []row, err error) {
	r.drop() // this process has one session at a time
	n, err := r.fresh(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, n.close()) }()
	start := time.Now()
	actors, answers := make([]workload.ServerHandle, crowd), make([]mobula.Ref[[]byte], crowd)
	for i := range actors {
		actors[i] = workload.NewServerRemote(n.ctx)
		answers[i] = actors[i].SmallValueRemote(n.ctx)
	}
	if err := workload.GetAll(ctx, answers); err != nil {
		return nil, err
	}
	called := time.Since(start)
	for _, a := range actors {
		if err := mobula.Kill(a); err != nil {
			return nil, err
		}
	}
	if err := n.awaitNoActors(ctx); err != nil {
		return nil, err
	}
	if _, err := mobula.PutKey(n.ctx, "last", nil); err != nil { // a node's records are written in order
		return nil, err
	}
	return []row{
		rowOf(fmt.Sprintf("%d actors created and called", crowd)+sharedSuffix, "s", called.Seconds()),
		rowOf(fmt.Sprintf("%d actors created, called and gone", crowd)+sharedSuffix, "s", time.Since(start).Seconds()),
	}, nil
}

// awaitNoActors returns when no actor lives at the node.
func (n *node) awaitNoActors(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, lineLimit)
	defer cancel()
	c, err := agent.Dial(ctx, n.address)
	if err != nil {
		return err
	}
	for {
		s, err := c.GetStatus(ctx, new(mobulav1.GetStatusRequest))
		if err != nil || s.GetActors() == 0 {
			return errors.Join(err, c.Close())
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// tasksAndKills runs the same tasks twice: in peace, and while the nodes that run them are killed and replaced in turn.
func tasksAndKills(ctx context.Context, r *runner) ([]row, error) {
	r.drop()
	calm, err := runFlood(ctx, r, false)
	if err != nil {
		return nil, err
	}
	stormy, err := runFlood(ctx, r, true)
	return append(calm, stormy...), err
}

// runFlood has a cluster of its own. The driver's node runs no task, so that each is at risk.
func runFlood(ctx context.Context, r *runner, killing bool) (rows []row, err error) {
	c := new(cluster)
	defer func() { err = errors.Join(err, c.close()) }()
	if c.first, err = r.fresh(ctx, "--listen", "127.0.0.1", "--cpus", "0"); err != nil {
		return nil, err
	}
	c.others = make([]*node, floodNodes)
	for i := range c.others {
		if err := c.replace(r, i); err != nil {
			return nil, err
		}
		if _, err := workload.SmallValueRemote(c.first.ctx, at(i)).Get(ctx); err != nil {
			return nil, err
		}
	}
	tally, refs, kills := filepath.Join(c.first.dir, "tally"), make([]mobula.Ref[int], floodAhead), 0
	start := time.Now()
	for i := range flood + floodAhead {
		ref := &refs[i%floodAhead]
		if i >= floodAhead {
			if got, err := ref.Get(ctx); err != nil || got != i-floodAhead {
				return nil, errors.Join(fmt.Errorf("task %d has returned %d", i-floodAhead, got), err)
			}
			ref.Release()
		}
		if i < flood {
			*ref = workload.TallyRemote(c.first.ctx, tally, i)
		}
		if killing && time.Since(start) >= firstKill+time.Duration(kills)*killEvery {
			if err := c.replace(r, kills%floodNodes); err != nil {
				return nil, err
			}
			kills++
		}
	}
	took := time.Since(start)
	runs, err := os.Stat(tally)
	if err != nil {
		return nil, err
	}
	name := fmt.Sprintf("%d tasks over %d nodes", flood, floodNodes)
	if killing {
		name += fmt.Sprintf(", one killed every %v", killEvery)
		rows = append(rows, rowOf(name+", kills", "", float64(kills)))
	}
	return append(rows, rowOf(name, "s", took.Seconds()),
		rowOf(name+", re-executions", "", float64(runs.Size()-flood))), nil
}

// replace kills one of the other nodes, if there is one in that place, and has a new one join.
func (c *cluster) replace(r *runner, i int) error {
	if n := c.others[i]; n != nil {
		if err := n.cmd.Process.Kill(); err != nil {
			return err
		}
		<-n.ended //nolint:errcheck // it says that it was killed
		c.others[i] = nil
	}
	join, err := joinCommand(c.first.output())
	if err != nil {
		return err
	}
	c.others[i], err = launch(r.binary, r.dir, append(join, "--cpus", "1", "--resource", fmt.Sprintf("n%d=1000", i))...)
	return err
}
