package view

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

const (
	LongWaitTicks  = longWaitTicks
	WaitChecks     = waitChecks
	StatusBytesMax = statusBytesMax
)

func (ls *Lister) ActorRow(a *kernel.Actor) *mobulav1.ActorInfo { return ls.actorRow(a) }

func (rp *Reporter) BlockedTasks() []*kernel.Task { return rp.blockedTasks() }

func (ex *Explainer) ExplainObject(o *ownership.Object) string { return ex.explainObject(o) }

func (ex *Explainer) ProducingPeer(o *ownership.Object) *kernel.Link { return ex.producingPeer(o) }

func (ex *Explainer) SearchCluster(due []*kernel.Task) { ex.searchCluster(due) }

func (ex *Explainer) ExplainInFull(o *ownership.Object) string { return ex.explainInFull(o) }

func (ex *Explainer) FindDeadlock(t *kernel.Task, exact bool) []*kernel.Task {
	return ex.findDeadlock(t, exact)
}

func (lw *LimitWarner) Check() { lw.check() }

// FindsWait reports whether any job waits for a limit now.
func (lw *LimitWarner) FindsWait() bool { return len(lw.find()) > 0 }

func DescribePulls(pulls []kernel.PullProgress) string { return describePulls(pulls) }
