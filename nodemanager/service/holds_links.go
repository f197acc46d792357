package service

import (
	"context"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/peerref"
)

// A hold must be able to outlast the job over whose link it was taken. So two nodes can have a node link, which belongs
// to no job. It carries renewed holds, and the outcomes and locations of their objects. It is opened when it is first
// needed, and closes with its connection.

// withAddress adds the address from a node's record, unless the node is dead. The caller must not hold the lock.
func (pl *peerLinks) withAddress(ctx context.Context, p peerref.Ref) (peerref.Ref, error) {
	record, err := pl.liveNode(ctx, p.Node)
	return peerref.Ref{Node: p.Node, Address: record.GetAddress(), Epoch: p.Epoch}, err
}

// ref names the peer of a link.
func (l *link) ref() peerref.Ref {
	p := peerref.Ref{Node: l.node, Address: l.address}
	if l.channel != nil {
		p.Epoch = l.channel.PeerEpoch()
	}
	return p
}

// isNodeJob reports whether a job is the record to which the node links belong. That record is not in the table of
// jobs, and never ends.
func (j *job) isNodeJob() bool { return j.spillback.nodeLinks }

// newNodeJob returns the record to which the node links belong.
func newNodeJob(sh *shared) *job {
	j := &job{
		Job:       lifecycle.Job{MaxBytes: sh.cfg.JobBytes},
		spillback: jobSpillback{nodeLinks: true},
		budget:    jobBudget{maxTasks: sh.cfg.JobTasks},
		code:      jobCode{digest: func() []byte { return nil }},
	}
	j.Init(nil, j)
	return j
}

// nodeLinks returns the record to which the node links belong. It needs no lock.
func (pl *peerLinks) nodeLinks() *job { return pl.nodeJob }

// attachNodeLink opens a node link that a peer has dialed.
func (pl *peerLinks) attachNodeLink(s *session, l *link) {
	pl.nodeJob.addLink(l)
	pl.attach(s, l, pl.nodeJob)
}

// hasDied reports whether an epoch of a node is known to be dead.
func (pl *peerLinks) hasDied(p peerref.Ref) bool { return pl.channels.IsDead(p.Node, p.Epoch) }

// askNode sends a query over the node link to a peer, and returns that link with the reply. It stops waiting for a new
// link when opening ends, but it always waits for the reply, which may come with holds. The caller must not hold the
// lock.
func (pl *peerLinks) askNode(
	opening context.Context, p peerref.Ref, q *mobulav1.Query,
) (*link, *mobulav1.Reply, error) {
	l, err := pl.linkForCalls(opening, pl.nodeJob, p.Node, &p.Address)
	if err != nil {
		return nil, nil, err
	}
	if epoch := l.ref().Epoch; epoch != p.Epoch {
		return nil, nil, fmt.Errorf("%s has started again with epoch %d", l.name(), epoch)
	}
	r, err := pl.ask(pl.ctx, l, q)
	if e := r.GetError(); e != nil {
		err = fmt.Errorf("%s has refused a query: %s", l.name(), e.GetMessage())
	}
	return l, r, err
}

// idSet returns the ids in a list. A malformed list counts as empty.
func idSet(list []byte) map[id.Object]bool {
	set := make(map[id.Object]bool)
	if ids, err := id.Objects(list); err == nil {
		for oid := range ids {
			set[oid] = true
		}
	}
	return set
}
