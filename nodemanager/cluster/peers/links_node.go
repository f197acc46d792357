package peers

import (
	"context"
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/peerref"
)

// A hold must be able to outlast the job over whose link it was taken. So two nodes can have a node link, which belongs
// to no job. It carries renewed holds, and the outcomes and locations of their objects. It is opened when it is first
// needed, and closes with its connection.

// newNodeJob returns the record to which the node links belong.
func newNodeJob(sh *kernel.Shared) *kernel.Job {
	j := &kernel.Job{
		MaxBytes:  sh.Config.JobBytes,
		NodeLinks: true,
		Budget:    kernel.JobBudget{MaxTasks: sh.Config.JobTasks},
		Code:      kernel.JobCode{Digest: func() []byte { return nil }},
	}
	j.Init(nil, j)
	return j
}

// NodeLinks returns the record to which the node links belong. It needs no lock.
func (ls *Links) NodeLinks() *kernel.Job { return ls.nodeJob }

// attachNodeLink opens a node link that a peer has dialed.
func (ls *Links) attachNodeLink(s *kernel.Session, l *kernel.Link) {
	ls.nodeJob.AddLink(l)
	ls.attach(s, l, ls.nodeJob)
}

// AskNode sends a query over the node link to a peer, and returns that link with the reply. It stops waiting for a new
// link when opening ends, but it always waits for the reply, which may come with holds. The caller must not hold the
// lock.
func (ls *Links) AskNode(
	opening context.Context, p peerref.Ref, q *mobulav1.Query,
) (*kernel.Link, *mobulav1.Reply, error) {
	l, err := ls.LinkForCalls(opening, ls.nodeJob, p.Node, &p.Address)
	if err != nil {
		return nil, nil, err
	}
	if epoch := l.Ref().Epoch; epoch != p.Epoch {
		return nil, nil, fmt.Errorf("%s has started again with epoch %d", l.Name(), epoch)
	}
	r, err := ls.Ask(ls.Ctx, l, q)
	if e := r.GetError(); e != nil {
		err = fmt.Errorf("%s has refused a query: %s", l.Name(), e.GetMessage())
	}
	return l, r, err
}

// IDSet returns the ids in a list. A malformed list counts as empty.
func IDSet(list []byte) map[id.Object]bool {
	set := make(map[id.Object]bool)
	if ids, err := id.Objects(list); err == nil {
		for oid := range ids {
			set[oid] = true
		}
	}
	return set
}
