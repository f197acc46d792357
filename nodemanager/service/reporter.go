package service

import (
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/activity"
)

// activityReporter implements stateapi.ActivitySource. It combines the records of activityRecorder with the present
// state of the other components, and changes none of them.
//
// Its exported methods take the node's lock, and the others need it. No method scans the directory of objects, so the
// time under the lock does not depend on how many tasks have finished.
type activityReporter struct {
	*shared
	loop      *eventLoop
	history   *taskHistory
	activity  *activityRecorder
	jobs      *jobTable
	workers   *workerTable
	usage     *usageSampler
	envs      *envBuilder
	actors    *actorTable
	router    *callRouter
	spillback *spillback
	groups    *placementGroups
	explainer *explainer
	lister    *lister
}

// Progress implements stateapi.ActivitySource.
func (rp *activityReporter) Progress(ctx context.Context, only *id.Job) ([]*mobulav1.JobProgress, error) {
	rp.loop.beginEvent()
	live, now := rp.liveTasks(), rp.activity.now()
	if only != nil {
		defer rp.loop.unlock()
		if record := rp.activity.records().Job(*only); record != nil {
			return []*mobulav1.JobProgress{record.Share(live, false, now)}, nil
		}
		return nil, nil
	}
	records := slices.Collect(rp.activity.records().Jobs())
	rp.loop.unlock()
	var shares []*mobulav1.JobProgress
	err := scan(ctx, rp.loop, slices.Values(records), 2, func(record *activity.Job) {
		shares = append(shares, record.Share(live, true, now))
	}, nil)
	return shares, err
}

// liveTasks counts the tasks that wait for arguments on this node, and those that its workers run.
func (rp *activityReporter) liveTasks() map[*activity.Function]activity.Live {
	live := make(map[*activity.Function]activity.Live)
	for j := range rp.jobs.values() {
		for _, tmpl := range j.templates.byNumber {
			if count, _ := tmpl.lifecycle.Awaiting(); count > 0 {
				l := live[tmpl.progress]
				l.Waiting += uint64(count)
				live[tmpl.progress] = l
			}
		}
	}
	for w := range rp.workers.values() {
		for t := range w.begunTasks {
			l := live[t.tmpl.progress]
			l.Running++
			live[t.tmpl.progress] = l
		}
	}
	return live
}

// Spans implements stateapi.ActivitySource.
func (rp *activityReporter) Spans(job id.Job, from, to int64, pixels uint32) (spans []activity.Span, forgotten uint64) {
	rp.loop.beginEvent()
	defer rp.loop.unlock()
	if record := rp.activity.records().Job(job); record != nil {
		spans, forgotten = record.Spans(from, to, pixels)
	}
	for w := range rp.workers.values() {
		for t := range w.begunTasks {
			if t.tmpl.job.id == job && !t.tmpl.options.GetNoTaskEvents() {
				spans = append(spans, activity.RunningSpan(t.tmpl.countedName(), t.id(), rp.activity.laneOf(t, w),
					rp.activity.begunAt(t, w), rp.activity.now()))
			}
		}
	}
	return spans, forgotten
}

// Task implements stateapi.ActivitySource.
func (rp *activityReporter) Task(tid id.Task) *mobulav1.GetTaskResponse {
	rp.loop.beginEvent()
	defer rp.loop.unlock()
	resp := new(mobulav1.GetTaskResponse)
	rp.activity.describe(tid, resp)
	t := rp.findTask(tid)
	if t != nil && !t.Done() {
		rp.describeUnfinished(t, resp)
	} else if e := rp.history.find(tid); e != nil {
		resp.Task, resp.Forwarded = rp.lister.finishedTaskRow(e), e.forwarded
		resp.Error = errorOf(e.err)
	} else if t != nil {
		resp.Task, resp.Forwarded = rp.lister.taskRow(t), t.forwardedHere()
		if v := t.failure(); v != nil {
			resp.Error = errorOf(v.Encoded)
		}
	}
	return proto.CloneOf(resp) // The caller may change the answer.
}

// findTask returns the present run of a task whose first result is held, or nil.
func (rp *activityReporter) findTask(tid id.Task) *task {
	if a := rp.actors.get(tid); a != nil && !a.Remote() && a.id == tid {
		return taskBehind(a.CreationTask())
	}
	if o := rp.dir.Lookup(tid.Object(0)); o != nil {
		if t, ok := o.Producer.(*task); ok && t.id() == tid {
			return t.latest()
		}
	}
	return nil
}

func (rp *activityReporter) describeUnfinished(t *task, resp *mobulav1.GetTaskResponse) {
	resp.Task, resp.Forwarded = rp.lister.taskRow(t), t.forwardedHere()
	shown := min(int(t.Args), activity.ArgumentsMax)
	resp.Inputs, resp.InputsOmitted = nil, uint32(int(t.Args)-shown)
	for _, o := range t.refs[:shown] {
		a := argumentOf(t, o)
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
func (rp *activityReporter) Usage(r *mobulav1.GetUsageRequest) *mobulav1.NodeUsage {
	return rp.usage.report(r)
}

// WaitGraph implements stateapi.ActivitySource.
func (rp *activityReporter) WaitGraph(roots []id.Task) []*mobulav1.WaitingTask {
	return rp.explainer.waitGraph(roots)
}
