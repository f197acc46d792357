package view

import (
	"bytes"
	"context"
	"iter"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

// Workers implements stateapi.Source.
func (ls *Lister) Workers(ctx context.Context, visit func(stateapi.Worker), pause func()) error {
	seen := make(map[id.Worker]bool) // a worker that exits during the scan comes twice
	return kernel.Scan(ctx, ls.Loop, ls.allWorkers(), kernel.ScanPiece, func(e workers.Exit) {
		if w := e.Worker; !seen[w.ID] {
			seen[w.ID] = true
			visit(stateapi.Worker{
				ID: w.ID[:], JobID: w.Job.ID[:], Item: e,
				State:         e.State(),
				StartedUnixNs: w.Started.UnixNano(),
			})
		}
	}, pause)
}

// allWorkers yields the live workers, whose exit reason is empty, and then the recently exited ones. It needs the lock,
// which the caller may release between two workers.
func (ls *Lister) allWorkers() iter.Seq[workers.Exit] {
	return func(yield func(workers.Exit) bool) {
		for _, w := range ls.workers.All() {
			if !yield(workers.Exit{Worker: w}) {
				return
			}
		}
		for _, e := range ls.workers.RecentExits() {
			if !yield(e) {
				return
			}
		}
	}
}

func (ls *Lister) workerRow(e workers.Exit) *mobulav1.WorkerInfo {
	w := e.Worker
	row := &mobulav1.WorkerInfo{
		WorkerId:      bytes.Clone(w.ID[:]),
		JobId:         bytes.Clone(w.Job.ID[:]),
		Pid:           w.PID(),
		State:         e.State(),
		Language:      w.Job.Language,
		Isolation:     mobulav1.Isolation_ISOLATION_SHARED,
		StartedUnixNs: w.Started.UnixNano(),
		NodeId:        bytes.Clone(ls.ID[:]),
	}
	if w.Isolated {
		row.Isolation = mobulav1.Isolation_ISOLATION_PROCESS
	}
	if e.Ended() {
		row.EndedUnixNs = e.Reason.Ended.UnixNano()
		row.Exit, row.ExitType = stateapi.Shorten(e.Reason.String()), e.ExitType()
		return row
	}
	row.Tasks, row.Actors = uint32(w.Tasks()), uint32(len(w.Actors()))
	const runningMax = 5
	row.Running = w.AppendRunning(nil, runningMax)
	return row
}

// workerEvent returns the event for a worker's exit.
func (ls *Lister) workerEvent(e workers.Exit) *mobulav1.EventInfo {
	w := e.Worker
	t := e.ExitType()
	intended := t == mobulav1.ExitType_EXIT_TYPE_INTENDED_SYSTEM_EXIT ||
		t == mobulav1.ExitType_EXIT_TYPE_INTENDED_USER_EXIT
	kind := mobulav1.EventKind_EVENT_KIND_UNSPECIFIED
	if t == mobulav1.ExitType_EXIT_TYPE_NODE_OUT_OF_MEMORY {
		kind = mobulav1.EventKind_EVENT_KIND_OUT_OF_MEMORY
	}
	return &mobulav1.EventInfo{
		UnixNs:   e.Reason.Ended.UnixNano(),
		Source:   mobulav1.EventSource_EVENT_SOURCE_WORKER,
		Severity: stateapi.Severity(intended),
		Id:       bytes.Clone(w.ID[:]),
		JobId:    bytes.Clone(w.Job.ID[:]),
		Pid:      w.PID(),
		Message:  stateapi.Shorten("worker exited: " + e.Reason.String()),
		NodeId:   bytes.Clone(ls.ID[:]),
		Kind:     kind,
	}
}
