package peers

import (
	"errors"
	"maps"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
)

// nodeBackoff is how long a job avoids a node that was unreachable or lost.
const nodeBackoff = time.Second

// avoidedNodes are the peers that a job does not try to use for now.
type avoidedNodes struct {
	nextSweep        int64                            // when the expired entries of unavailableUntil are next deleted
	unavailableUntil map[id.Node]int64                // the unreachable nodes, and until when they are avoided
	refusedJob       map[id.Node]*mobulav1.ErrorValue // the nodes that cannot store the job's program, and why
}

// avoidedBy returns the peers that a job avoids.
func avoidedBy(j *kernel.Job) *avoidedNodes { return kernel.StateOf[avoidedNodes](&j.Avoided) }

// BackOff makes a job avoid a node for the duration of nodeBackoff.
func (ls *Links) BackOff(j *kernel.Job, node id.Node) {
	avoided := avoidedBy(j)
	if avoided.unavailableUntil == nil {
		avoided.unavailableUntil = make(map[id.Node]int64)
	}
	if now := ls.Loop.Now(); now >= avoided.nextSweep {
		maps.DeleteFunc(avoided.unavailableUntil, func(_ id.Node, until int64) bool { return until < now })
		avoided.nextSweep = now + int64(nodeBackoff)
	}
	avoided.unavailableUntil[node] = ls.Loop.Now() + int64(nodeBackoff)
}

// EndBackOff reverses BackOff.
func (*Links) EndBackOff(j *kernel.Job, node id.Node) { delete(avoidedBy(j).unavailableUntil, node) }

// Avoids reports whether a job does not try to connect to a node for now.
func Avoids(j *kernel.Job, node id.Node, now int64) bool {
	return now < avoidedBy(j).unavailableUntil[node]
}

// noteRefusal records whether a peer has refused a link because it can never start the job's workers. err is the result
// of the attempt.
func (a *avoidedNodes) noteRefusal(node id.Node, err error) {
	delete(a.refusedJob, node)
	r, ok := errors.AsType[*kernel.RefusalError](err)
	if ok && r.Value.GetKind() == mobulav1.ErrorKind_ERROR_KIND_WORKER_START {
		if a.refusedJob == nil {
			a.refusedJob = make(map[id.Node]*mobulav1.ErrorValue)
		}
		r.Value.Execution = mobulav1.Execution_EXECUTION_NOT_EXECUTED
		a.refusedJob[node] = r.Value
	}
}

func (a *avoidedNodes) forgetRefusals() { clear(a.refusedJob) }

// RefusalsOf returns the nodes that cannot store the program of a job, and why. The caller must not change the map.
func RefusalsOf(j *kernel.Job) map[id.Node]*mobulav1.ErrorValue { return avoidedBy(j).refusedJob }

// ForgetRefusals lets the job try the peers again that have refused it.
func ForgetRefusals(j *kernel.Job) { avoidedBy(j).forgetRefusals() }
