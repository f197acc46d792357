package main

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"time"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/bench/golang/workload"
)

const (
	// members is how many nodes join the first one.
	members = 3
	// travelling is the size of the value that goes from one node to others, and what is copied beside it.
	travelling = 1 << 30
)

// severalNodes measures what it costs that work and values are at other nodes. All are on this machine and share its
// cores, so that more of them cannot make anything faster: what is wanted is that they do not make it slower.
func severalNodes(ctx context.Context, r *runner) (rows []row, err error) {
	r.drop() // this process has one session at a time
	c, err := r.cluster(ctx)
	defer func() { err = errors.Join(err, c.close()) }()
	if err != nil {
		return nil, err
	}
	for _, measure := range []func(context.Context, *runner, *cluster) ([]row, error){
		refsBetweenNodes, driversOfNodes, callsBetweenNodes, valuesBetweenNodes,
	} {
		more, err := measure(ctx, r, c)
		rows = append(rows, more...)
		if err != nil {
			return rows, err
		}
	}
	return rows, nil
}

// cluster is a node with a session and those that have joined it. Each has a resource that is its number, from 0.
type cluster struct {
	first  *node
	others []*node
}

func (r *runner) cluster(ctx context.Context) (*cluster, error) {
	c := new(cluster)
	var err error
	if c.first, err = r.fresh(ctx, "--listen", "127.0.0.1", "--resource", "n0=1000"); err != nil {
		return c, err
	}
	for range members {
		if err := c.grow(ctx, r); err != nil {
			return c, err
		}
	}
	return c, nil
}

// grow has one more node join, and returns when it runs tasks.
func (c *cluster) grow(ctx context.Context, r *runner) error {
	join, err := joinCommand(c.first.output())
	if err != nil {
		return err
	}
	number := len(c.others) + 1
	n, err := launch(r.binary, r.dir, append(join, "--resource", fmt.Sprintf("n%d=1000", number))...)
	if err != nil {
		return err
	}
	c.others = append(c.others, n)
	if _, err := workload.SmallValueRemote(c.first.ctx, at(number)).Get(ctx); err != nil {
		return fmt.Errorf("use node %d: %w", number, err)
	}
	return nil
}

// joinCommand finds the arguments with which others join in what a node has printed.
func joinCommand(output string) ([]string, error) {
	f, err := os.Open(output)
	if err != nil {
		return nil, fmt.Errorf("read how to join: %w", err)
	}
	defer f.Close() //nolint:errcheck // it was read
	for lines := bufio.NewScanner(f); lines.Scan(); {
		if _, command, found := strings.Cut(lines.Text(), "mobula join "); found {
			return append([]string{"join"}, strings.Fields(command)...), nil
		}
	}
	return nil, errors.New("the node does not say how others join it")
}

func (c *cluster) close() (err error) {
	for _, n := range append(c.others, c.first) {
		if n != nil {
			err = errors.Join(err, n.close())
		}
	}
	return err
}

// at has work run at one node.
func at(node int) mobula.Option { return mobula.Resource(fmt.Sprintf("n%d", node), 1) }

// driversOfNodes has four actors submit tasks at once: all at one node, then one at each.
func driversOfNodes(ctx context.Context, r *runner, c *cluster) ([]row, error) {
	const clients, tasks = 4, 10_000
	rates := make([][]float64, 2)
	for range r.repeats(fullTiming.Rounds) {
		for spread := range rates {
			handles := make([]workload.ClientHandle, clients)
			for i := range handles {
				handles[i] = workload.NewClientRemote(c.first.ctx, nil, mobula.IsolateProcess(),
					at(i%(1+spread*members)))
				if err := handles[i].WaitReady(ctx); err != nil {
					return nil, err
				}
			}
			for round := range 2 { // the first starts the workers
				start := time.Now()
				refs := make([]mobula.Ref[struct{}], clients)
				for i, h := range handles {
					refs[i] = h.TasksRemote(c.first.ctx, tasks)
				}
				if err := all(ctx, refs); err != nil {
					return nil, err
				}
				if round > 0 {
					rates[spread] = append(rates[spread], clients*tasks/time.Since(start).Seconds())
				}
			}
			for _, h := range handles {
				if err := mobula.Kill(h); err != nil {
					return nil, err
				}
			}
		}
	}
	return []row{
		rowOf("multi client tasks async, clients at one node of four", "/s", rates[0]...),
		rowOf("multi client tasks async, a client at each of four nodes", "/s", rates[1]...),
	}, nil
}

// callsBetweenNodes calls an actor here and one at another node, one call after the other.
func callsBetweenNodes(ctx context.Context, r *runner, c *cluster) ([]row, error) {
	const calls = 2000
	took := make([][]float64, 2)
	for range r.repeats(fullTiming.Rounds) {
		for node := range took {
			h := workload.NewServerRemote(c.first.ctx, mobula.IsolateProcess(), at(node))
			if err := h.WaitReady(ctx); err != nil {
				return nil, err
			}
			start := time.Now()
			for range calls {
				if _, err := h.SmallValueRemote(c.first.ctx).Get(ctx); err != nil {
					return nil, err
				}
			}
			took[node] = append(took[node], perTask(time.Since(start), calls))
			if err := mobula.Kill(h); err != nil {
				return nil, err
			}
		}
	}
	return []row{
		rowOf("call of an actor at the same node", "µs", took[0]...),
		rowOf("call of an actor at another node", "µs", took[1]...),
	}, nil
}

// valuesBetweenNodes gives a value to a task at another node, and to one at each other node at once. Beside it stands a
// plain copy over TCP. All memory has been written before: what fresh pages cost, the lines of cold puts say.
func valuesBetweenNodes(ctx context.Context, r *runner, c *cluster) ([]row, error) {
	if err := c.grow(ctx, r); err != nil { // four beside the one that has the value
		return nil, err
	}
	value := make([]int64, travelling/8)
	for i := range value {
		value[i] = int64(i)
	}
	tcp := newCopy()
	ways := []func() (time.Duration, error){
		func() (time.Duration, error) { return tcp.run(2) },
		func() (time.Duration, error) { return give(ctx, c, value, 1) },
		func() (time.Duration, error) { return give(ctx, c, value, len(c.others)) },
		func() (time.Duration, error) { return tcp.run(2 * len(c.others)) },
	}
	took := make([][]float64, len(ways))
	const first = 2 // rounds that touch the memory: a node keeps the last value for a while
	for round := range first + r.repeats(5) {
		for i, way := range ways {
			d, err := way()
			if err != nil {
				return nil, err
			}
			if round >= first {
				took[i] = append(took[i], d.Seconds())
			}
		}
	}
	rates := make([][]float64, len(ways))
	for i := range rates {
		for _, s := range took[i] {
			rates[i] = append(rates[i], travelling/1e9/s)
		}
	}
	return []row{
		rowOf("1 GiB over TCP, two connections, in plain text", "GB/s", rates[0]...),
		rowOf("1 GiB to another node", "GB/s", rates[1]...),
		rowOf(fmt.Sprintf("1 GiB to %d other nodes at once", len(c.others)), "s", took[2]...),
		rowOf(fmt.Sprintf("1 GiB over TCP, %d connections, in plain text", 2*len(c.others)), "GB/s", rates[3]...),
	}, nil
}

// give puts a value and returns how long it takes until tasks at other nodes have read it.
func give(ctx context.Context, c *cluster, value []int64, nodes int) (time.Duration, error) {
	ref, err := mobula.Put(c.first.ctx, value)
	if err != nil {
		return 0, err
	}
	defer ref.Release()
	start := time.Now()
	refs := make([]mobula.Ref[[]byte], nodes)
	for i := range refs {
		refs[i] = workload.LookRefs(c.first.ctx, ref, at(i+1))
	}
	if err := workload.GetAll(ctx, refs); err != nil {
		return 0, err
	}
	return time.Since(start), nil
}

// tcpCopy sends as much over some connections of this machine at once.
type tcpCopy struct{ from, to []byte }

func newCopy() *tcpCopy {
	c := &tcpCopy{from: make([]byte, travelling), to: make([]byte, travelling)}
	_, _ = rand.Read(c.from) // never fails
	copy(c.to, c.from)       // both are there before the clock starts
	return c
}

func (c *tcpCopy) run(connections int) (time.Duration, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return 0, fmt.Errorf("measure TCP: %w", err)
	}
	defer l.Close() //nolint:errcheck // nothing depends on it
	part := travelling / connections
	done := make(chan error, 2*connections)
	start := time.Now()
	for i := range connections {
		go func() {
			nc, err := l.Accept()
			if err == nil {
				_, err = io.ReadFull(nc, c.to[i*part:(i+1)*part])
				err = errors.Join(err, nc.Close())
			}
			done <- err
		}()
		go func() {
			nc, err := net.Dial("tcp", l.Addr().String())
			if err == nil {
				_, err = nc.Write(c.from[i*part : (i+1)*part])
				err = errors.Join(err, nc.Close())
			}
			done <- err
		}()
	}
	for range 2 * connections {
		err = errors.Join(err, <-done)
	}
	return time.Since(start), err
}

// refsBetweenNodes holds refs to objects that another node has, and lets go of them. What the nodes write is all that
// they tell each other, the driver and the worker that puts the objects.
func refsBetweenNodes(ctx context.Context, r *runner, c *cluster) ([]row, error) {
	const lists, each = 10, 10_000
	if err := linux(); err != nil {
		return nil, err
	}
	nodes := []int{c.first.pid, c.others[0].pid}
	var before, held [2]uint64
	var said [2]written
	for i, pid := range nodes {
		m, err := residentOf(pid)
		if err != nil {
			return nil, err
		}
		before[i] = m.Own
		if said[i], err = writtenBy(pid); err != nil {
			return nil, err
		}
	}
	results := make([]mobula.Ref[[]mobula.Ref[int]], lists)
	for i := range results {
		results[i] = workload.ManyRefsRemote(c.first.ctx, each, at(1))
	}
	var refs []mobula.Ref[int]
	for _, result := range results {
		list, err := result.Get(ctx)
		if err != nil {
			return nil, err
		}
		refs = append(refs, list...)
		result.Release()
	}
	for i, pid := range nodes {
		m, err := residentOf(pid)
		if err != nil {
			return nil, err
		}
		held[i] = m.Own
	}
	for _, ref := range refs {
		ref.Release()
	}
	// All that was said before has come.
	if _, err := workload.SmallValueRemote(c.first.ctx, at(1)).Get(ctx); err != nil {
		return nil, err
	}
	var bytes, calls float64
	for i, pid := range nodes {
		w, err := writtenBy(pid)
		if err != nil {
			return nil, err
		}
		bytes += float64(w.bytes - said[i].bytes)
		calls += float64(w.calls - said[i].calls)
	}
	name := fmt.Sprintf("%d refs to objects of another node, ", lists*each)
	return []row{
		rowOf(name+"memory of the node that holds them", "MB", megabytes(held[0])-megabytes(before[0])),
		rowOf(name+"memory of the node that has the objects", "MB", megabytes(held[1])-megabytes(before[1])),
		rowOf(name+"written by both per ref", "bytes", bytes/(lists*each)),
		rowOf(name+"writes of both", "", calls),
	}, nil
}
