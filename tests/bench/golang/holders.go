package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/mobula-dev/mobula/clients/go/mobula"
	"github.com/mobula-dev/mobula/tests/bench/golang/workload"
)

// heldByMany has an actor at each of eight nodes keep refs to the same objects of a ninth.
func heldByMany(ctx context.Context, r *runner) (rows []row, err error) {
	const holders, lists, each = 8, 10, 10_000
	r.drop() // this process has one session at a time
	c, err := r.cluster(ctx)
	defer func() { err = errors.Join(err, c.close()) }()
	for err == nil && len(c.others) < holders {
		err = c.grow(ctx, r)
	}
	if err != nil {
		return nil, err
	}
	before, err := costOf(append(c.others, c.first))
	if err != nil {
		return nil, err
	}
	var made []mobula.Ref[[]mobula.Ref[int]]
	for range lists {
		made = append(made, workload.ManyRefsRemote(c.first.ctx, each, at(0)))
	}
	var kept []mobula.Ref[[]byte]
	for i := range holders {
		holder := workload.NewHolderRemote(c.first.ctx, at(i+1), mobula.Detached()) // it ends with the cluster
		for _, list := range made {
			kept = append(kept, holder.KeepRefs(c.first.ctx, list))
		}
	}
	if err := workload.GetAll(ctx, kept); err != nil {
		return nil, err
	}
	after, err := costOf(append(c.others, c.first))
	name := fmt.Sprintf("%d refs held by %d nodes, ", lists*each, holders)
	return []row{
		rowOf(name+"memory of the holders and the owner", "MB", after.megabytes-before.megabytes),
		rowOf(name+"written per ref and holder", "bytes", (after.bytes-before.bytes)/(holders*lists*each)),
		rowOf(name+"writes of all nodes", "", after.writes-before.writes),
	}, err
}

// cost is what nodes occupy, and have written so far.
type cost struct{ megabytes, bytes, writes float64 }

func costOf(nodes []*node) (sum cost, err error) {
	for _, n := range nodes {
		m, err := residentOf(n.pid)
		if err != nil {
			return sum, err
		}
		w, err := writtenBy(n.pid)
		if err != nil {
			return sum, err
		}
		sum = cost{sum.megabytes + megabytes(m.Own), sum.bytes + float64(w.bytes), sum.writes + float64(w.calls)}
	}
	return sum, nil
}
