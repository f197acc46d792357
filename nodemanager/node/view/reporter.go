package view

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/observation"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
)

// Reporter implements stateapi.ActivitySource. It combines the records of observation.ActivityRecorder with the present
// state of the other components, and changes none of them.
//
// Its exported methods take the node's lock, and the others need it. No method scans the directory of objects, so the
// time under the lock does not depend on how many tasks have finished.
type Reporter struct {
	*kernel.Shared
	history   *observation.TaskHistory
	activity  *observation.ActivityRecorder
	jobs      *kernel.JobTable
	workers   *workers.Table
	usage     *observation.UsageSampler
	envs      *workers.EnvBuilder
	actors    *execution.ActorTable
	groups    *execution.GroupTable
	explainer *Explainer
	lister    *Lister
}

// Progress implements stateapi.ActivitySource.
func (rp *Reporter) Progress(ctx context.Context, only *id.Job) ([]*mobulav1.JobProgress, error) {
	rp.Loop.BeginEvent()
	live, now := rp.liveTasks(), rp.activity.Now()
	if only != nil {
		defer rp.Loop.Unlock()
		if record := rp.activity.Records().Job(*only); record != nil {
			return []*mobulav1.JobProgress{record.Share(live, false, now)}, nil
		}
		return nil, nil
	}
	records := slices.Collect(rp.activity.Records().Jobs())
	rp.Loop.Unlock()
	var shares []*mobulav1.JobProgress
	err := kernel.Scan(ctx, rp.Loop, slices.Values(records), 2, func(record *activity.Job) {
		shares = append(shares, record.Share(live, true, now))
	}, nil)
	return shares, err
}

// liveTasks counts the tasks that wait for arguments on this node, and those that its workers run.
func (rp *Reporter) liveTasks() map[*activity.Function]activity.Live {
	live := make(map[*activity.Function]activity.Live)
	for j := range rp.jobs.Values() {
		for _, tmpl := range j.Templates.ByNumber {
			if count, _ := tmpl.Lifecycle.Awaiting(); count > 0 {
				l := live[tmpl.Progress]
				l.Waiting += uint64(count)
				live[tmpl.Progress] = l
			}
		}
	}
	for w := range rp.workers.Values() {
		for t := range w.BegunTasks {
			l := live[t.Template.Progress]
			l.Running++
			live[t.Template.Progress] = l
		}
	}
	return live
}

// Spans implements stateapi.ActivitySource.
func (rp *Reporter) Spans(job id.Job, from, to int64, pixels uint32) (spans []activity.Span, forgotten uint64) {
	rp.Loop.BeginEvent()
	defer rp.Loop.Unlock()
	if record := rp.activity.Records().Job(job); record != nil {
		spans, forgotten = record.Spans(from, to, pixels)
	}
	for w := range rp.workers.Values() {
		for t := range w.BegunTasks {
			if t.Template.Job.ID == job && !t.Template.Options.GetNoTaskEvents() {
				spans = append(spans, activity.RunningSpan(t.Template.CountedName(), t.ID(), rp.activity.LaneOf(t, w),
					rp.activity.BegunAt(t, w), rp.activity.Now()))
			}
		}
	}
	return spans, forgotten
}

// Task implements stateapi.ActivitySource.
func (rp *Reporter) Task(tid id.Task) *mobulav1.GetTaskResponse {
	rp.Loop.BeginEvent()
	defer rp.Loop.Unlock()
	resp := new(mobulav1.GetTaskResponse)
	rp.activity.Describe(tid, resp)
	t := rp.findTask(tid)
	if t != nil && !t.Done() {
		rp.describeUnfinished(t, resp)
	} else if e := rp.history.Find(tid); e != nil {
		resp.Task, resp.Forwarded = rp.lister.finishedTaskRow(e), e.Forwarded
		resp.Error = errorOf(e.Err)
	} else if t != nil {
		resp.Task, resp.Forwarded = rp.lister.taskRow(t), t.ForwardedHere()
		if v := t.Failure(); v != nil {
			resp.Error = errorOf(v.Encoded)
		}
	}
	return proto.CloneOf(resp) // The caller may change the answer.
}

// findTask returns the present run of a task whose first result is held, or nil.
func (rp *Reporter) findTask(tid id.Task) *kernel.Task {
	if a := rp.actors.Get(tid); a != nil && !a.Remote() && a.ID == tid {
		return kernel.TaskBehind(a.CreationTask())
	}
	if o := rp.Dir.Lookup(tid.Object(0)); o != nil {
		if t, ok := o.Producer.(*kernel.Task); ok && t.ID() == tid {
			return t.Latest()
		}
	}
	return nil
}

func (rp *Reporter) describeUnfinished(t *kernel.Task, resp *mobulav1.GetTaskResponse) {
	resp.Task, resp.Forwarded = rp.lister.taskRow(t), t.ForwardedHere()
	shown := min(int(t.Args), activity.ArgumentsMax)
	resp.Inputs, resp.InputsOmitted = nil, uint32(int(t.Args)-shown)
	for _, o := range t.Refs[:shown] {
		a := observation.ArgumentOf(t, o)
		resp.Inputs = append(resp.Inputs, a.Input())
	}
}

// errorOf decodes an error for people, without the encoded exceptions. It returns nil if encoded is empty.
func errorOf(encoded []byte) *mobulav1.ErrorValue {
	if len(encoded) == 0 {
		return nil
	}
	first := errorvalue.Decode(encoded)
	for e := first; e != nil; e = e.GetCause() {
		for _, link := range e.GetChain() {
			link.Payload = nil
		}
	}
	return first
}

// Usage implements stateapi.ActivitySource.
func (rp *Reporter) Usage(r *mobulav1.GetUsageRequest) *mobulav1.NodeUsage {
	return rp.usage.Report(r)
}

// WaitGraph implements stateapi.ActivitySource.
func (rp *Reporter) WaitGraph(roots []id.Task) []*mobulav1.WaitingTask {
	return rp.explainer.waitGraph(roots)
}
