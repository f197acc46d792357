package service

import (
	"bytes"
	"context"
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/redact"
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
)

// Jobs implements stateapi.Source.
func (ls *lister) Jobs(ctx context.Context, visit func(stateapi.Job), pause func()) error {
	workers := make(map[*job]uint32)
	if err := scan(ctx, ls.loop, ls.workers.values(), scanPiece,
		func(w *worker) { workers[w.job]++ }, nil); err != nil {
		return err
	}
	return scan(ctx, ls.loop, ls.jobs.values(), rowPiece, func(j *job) {
		row := ls.jobRow(j)
		row.Workers = workers[j]
		visit(stateapi.Job{
			Info:       row,
			Remote:     j.driverLink != nil,
			Ended:      j.Driverless(),
			OwnedTasks: uint64(max(j.budget.tasks-j.budget.forwardedHere, 0)),
		})
	}, pause)
}

func (ls *lister) jobRow(j *job) *mobulav1.JobInfo {
	record := &mobulav1.JobRecord{
		JobId:         bytes.Clone(j.id[:]),
		Status:        mobulav1.JobStatus_JOB_STATUS_RUNNING,
		Namespace:     j.namespace,
		Program:       j.program,
		Language:      j.language,
		Node:          ls.nodeRef(),
		StartedUnixNs: j.started,
	}
	if j.driver != nil {
		record.Pid = j.driver.pid
	}
	if end := ls.jobs.endOfOwner(j); end != nil {
		record.Status, record.Cause, record.EndedUnixNs = end.GetStatus(), end.GetCause(), end.GetEndedUnixNs()
	}
	return &mobulav1.JobInfo{Record: record, Tasks: uint64(max(j.budget.tasks, 0)), InlineBytes: j.budget.bytes}
}

// RuntimeEnvs implements stateapi.Source.
func (ls *lister) RuntimeEnvs(ctx context.Context, visit func(int64, []*mobulav1.RuntimeEnvInfo), pause func()) error {
	return scan(ctx, ls.loop, ls.jobs.values(), rowPiece, func(j *job) {
		visit(j.started, ls.runtimeEnvRows(j))
	}, pause)
}

// runtimeEnvRows returns the rows of a job's runtime environments, with the job's own first. An environment that needs
// no setup is ready.
func (ls *lister) runtimeEnvRows(j *job) []*mobulav1.RuntimeEnvInfo {
	workers := make(map[string]uint32)
	for _, w := range ls.workers.all() {
		if w.job == j {
			workers[w.sched.Env()]++
		}
	}
	texts := make(map[string]string) // by the environment's key
	if text := j.workers.env[envRuntime]; text != "" {
		texts[""] = text
	}
	for key, vars := range j.workers.envs {
		if text := vars[envRuntime]; text != "" {
			texts[key] = text
		}
	}
	var rows []*mobulav1.RuntimeEnvInfo
	for _, key := range slices.Sorted(maps.Keys(texts)) {
		row := &mobulav1.RuntimeEnvInfo{
			JobId:      bytes.Clone(j.id[:]),
			RuntimeEnv: redact.URLs(texts[key]),
			State:      mobulav1.RuntimeEnvState_RUNTIME_ENV_STATE_READY,
			Workers:    workers[key],
			NodeId:     bytes.Clone(ls.id[:]),
		}
		if e := j.workers.environments[key]; e != nil {
			row.State, row.SetupNs = e.state.public(), e.took
			if e.state == environmentFailed {
				row.Error = e.failure.GetMessage()
			}
		}
		rows = append(rows, row)
	}
	return rows
}

// public returns the state as the state API reports it.
func (s environmentState) public() mobulav1.RuntimeEnvState {
	switch s {
	case environmentIdle:
		return mobulav1.RuntimeEnvState_RUNTIME_ENV_STATE_IDLE
	case environmentBuilding:
		return mobulav1.RuntimeEnvState_RUNTIME_ENV_STATE_BUILDING
	case environmentReady:
		return mobulav1.RuntimeEnvState_RUNTIME_ENV_STATE_READY
	default:
		return mobulav1.RuntimeEnvState_RUNTIME_ENV_STATE_FAILED
	}
}
