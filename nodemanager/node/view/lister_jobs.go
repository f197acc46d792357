package view

import (
	"bytes"
	"context"
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/redact"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/runtimeenv"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

// Jobs implements stateapi.Source.
func (ls *Lister) Jobs(ctx context.Context, visit func(stateapi.Job), pause func()) error {
	workerCount := make(map[*kernel.Job]uint32)
	if err := kernel.Scan(ctx, ls.Loop, ls.workers.Values(), kernel.ScanPiece,
		func(w *kernel.Worker) { workerCount[w.Job]++ }, nil); err != nil {
		return err
	}
	return kernel.Scan(ctx, ls.Loop, ls.jobs.Values(), kernel.RowPiece, func(j *kernel.Job) {
		row := ls.jobRow(j)
		row.Workers = workerCount[j]
		visit(stateapi.Job{
			Info:       row,
			Remote:     j.DriverLink != nil,
			Ended:      j.Driverless(),
			OwnedTasks: uint64(max(j.Budget.Tasks-j.Budget.ForwardedHere, 0)),
		})
	}, pause)
}

func (ls *Lister) jobRow(j *kernel.Job) *mobulav1.JobInfo {
	record := &mobulav1.JobRecord{
		JobId:         bytes.Clone(j.ID[:]),
		Status:        mobulav1.JobStatus_JOB_STATUS_RUNNING,
		Namespace:     j.Namespace,
		Program:       j.Program,
		Language:      j.Language,
		Node:          ls.NodeRef(),
		StartedUnixNs: j.Started,
	}
	if j.Driver != nil {
		record.Pid = j.Driver.PID
	}
	if end := ls.jobs.EndOfOwner(j); end != nil {
		record.Status, record.Cause, record.EndedUnixNs = end.GetStatus(), end.GetCause(), end.GetEndedUnixNs()
	}
	return &mobulav1.JobInfo{Record: record, Tasks: uint64(max(j.Budget.Tasks, 0)), InlineBytes: j.Budget.Bytes}
}

// RuntimeEnvs implements stateapi.Source.
func (ls *Lister) RuntimeEnvs(ctx context.Context, visit func(int64, []*mobulav1.RuntimeEnvInfo), pause func()) error {
	return kernel.Scan(ctx, ls.Loop, ls.jobs.Values(), kernel.RowPiece, func(j *kernel.Job) {
		visit(j.Started, ls.runtimeEnvRows(j))
	}, pause)
}

// runtimeEnvRows returns the rows of a job's runtime environments, with the job's own first. An environment that needs
// no setup is ready.
func (ls *Lister) runtimeEnvRows(j *kernel.Job) []*mobulav1.RuntimeEnvInfo {
	workerCount := make(map[string]uint32)
	for _, w := range ls.workers.All() {
		if w.Job == j {
			workerCount[w.Sched.Env()]++
		}
	}
	texts := make(map[string]string) // by the environment's key
	if text := j.Workers.Env[runtimeenv.EnvVariable]; text != "" {
		texts[""] = text
	}
	for key, vars := range j.Workers.Envs {
		if text := vars[runtimeenv.EnvVariable]; text != "" {
			texts[key] = text
		}
	}
	var rows []*mobulav1.RuntimeEnvInfo
	for _, key := range slices.Sorted(maps.Keys(texts)) {
		row := &mobulav1.RuntimeEnvInfo{
			JobId:      bytes.Clone(j.ID[:]),
			RuntimeEnv: redact.URLs(texts[key]),
			State:      mobulav1.RuntimeEnvState_RUNTIME_ENV_STATE_READY,
			Workers:    workerCount[key],
			NodeId:     bytes.Clone(ls.ID[:]),
		}
		ls.envs.Describe(j, key, row)
		rows = append(rows, row)
	}
	return rows
}
