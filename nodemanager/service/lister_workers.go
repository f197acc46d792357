package service

import (
	"bytes"
	"context"
	"iter"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
)

// Workers implements stateapi.Source.
func (ls *lister) Workers(ctx context.Context, visit func(stateapi.Worker), pause func()) error {
	seen := make(map[id.Worker]bool) // a worker that exits during the scan comes twice
	return scan(ctx, ls.loop, ls.allWorkers(), scanPiece, func(e workerExit) {
		if w := e.worker; !seen[w.id] {
			seen[w.id] = true
			visit(stateapi.Worker{
				Entry:         stateapi.Entry{ID: w.id[:], JobID: w.job.id[:], Item: e},
				State:         e.state(),
				StartedUnixNs: w.started.UnixNano(),
			})
		}
	}, pause)
}

// allWorkers yields the live workers, whose exit reason is empty, and then the recently exited ones. It needs the lock,
// which the caller may release between two workers.
func (ls *lister) allWorkers() iter.Seq[workerExit] {
	return func(yield func(workerExit) bool) {
		for _, w := range ls.workers.all() {
			if !yield(workerExit{worker: w}) {
				return
			}
		}
		for _, e := range ls.workers.recentExits() {
			if !yield(e) {
				return
			}
		}
	}
}

func (ls *lister) workerRow(e workerExit) *mobulav1.WorkerInfo {
	w := e.worker
	row := &mobulav1.WorkerInfo{
		WorkerId:      bytes.Clone(w.id[:]),
		JobId:         bytes.Clone(w.job.id[:]),
		Pid:           w.pid(),
		State:         e.state(),
		Language:      w.job.language,
		Isolation:     mobulav1.Isolation_ISOLATION_SHARED,
		StartedUnixNs: w.started.UnixNano(),
		NodeId:        bytes.Clone(ls.id[:]),
	}
	if w.isolated {
		row.Isolation = mobulav1.Isolation_ISOLATION_PROCESS
	}
	if e.ended() {
		row.EndedUnixNs, row.Exit, row.ExitType = e.reason.Ended.UnixNano(),
			stateapi.Shorten(e.reason.String()), e.exitType()
		return row
	}
	row.Tasks, row.Actors = uint32(w.Tasks()), uint32(len(w.Actors()))
	return row
}

// workerEvent returns the event for a worker's exit.
func (ls *lister) workerEvent(e workerExit) *mobulav1.EventInfo {
	w := e.worker
	t := e.exitType()
	intended := t == mobulav1.ExitType_EXIT_TYPE_INTENDED_SYSTEM_EXIT ||
		t == mobulav1.ExitType_EXIT_TYPE_INTENDED_USER_EXIT
	kind := mobulav1.EventKind_EVENT_KIND_UNSPECIFIED
	if t == mobulav1.ExitType_EXIT_TYPE_NODE_OUT_OF_MEMORY {
		kind = mobulav1.EventKind_EVENT_KIND_OUT_OF_MEMORY
	}
	return &mobulav1.EventInfo{
		UnixNs:   e.reason.Ended.UnixNano(),
		Source:   mobulav1.EventSource_EVENT_SOURCE_WORKER,
		Severity: stateapi.Severity(intended),
		Id:       bytes.Clone(w.id[:]),
		JobId:    bytes.Clone(w.job.id[:]),
		Pid:      w.pid(),
		Message:  stateapi.Shorten("worker exited: " + e.reason.String()),
		NodeId:   bytes.Clone(ls.id[:]),
		Kind:     kind,
	}
}
