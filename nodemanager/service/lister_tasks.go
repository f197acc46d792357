package service

import (
	"bytes"
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/redact"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/stateapi"
)

// Tasks implements stateapi.Source. It visits the history first, without the lock, and then the tasks that still have
// results.
func (ls *lister) Tasks(ctx context.Context, visit func(stateapi.Task), pause func()) error {
	ls.loop.lock()
	finished := ls.history.all()
	recent := len(finished)
	finished = ls.history.appendFailures(finished)
	ls.loop.unlock()
	inHistory := make(map[id.Task]bool, len(finished))
	for i := range finished {
		e := &finished[i]
		if i >= recent && inHistory[e.id] {
			continue
		}
		inHistory[e.id] = true
		visit(ls.finishedTaskEntry(e))
		if pause != nil && i%scanPiece == 0 {
			pause()
		}
	}
	return scan(ctx, ls.loop, ls.dir.All(), scanPiece, func(o *ownership.Object) {
		t, ok := o.Producer.(*task)
		if !ok || !t.listedBy(o) || t.tmpl.options.GetNoTaskEvents() {
			return
		}
		if t = t.latest(); !t.Done() || !inHistory[t.id()] {
			visit(ls.taskEntry(t))
		}
	}, pause)
}

// taskEntry describes a task to a scan.
func (ls *lister) taskEntry(t *task) stateapi.Task {
	x := stateapi.Task{
		Entry:           stateapi.Entry{ID: t.idBytes(), JobID: t.tmpl.job.id[:], Item: t},
		Function:        t.tmpl.name,
		Kind:            t.tmpl.kind,
		State:           t.state(),
		SubmittedUnixNs: ls.wall(t.submitted),
		OwnedByPeer:     t.forwardedHere(),
	}
	if a := t.actor(); a != nil {
		x.ActorID = a.id[:]
	}
	if p := ls.running.get(t.parent); p != nil {
		x.ParentID = p.idBytes()
	}
	if w := t.worker(); w != nil && t.Run != 0 {
		x.NodeID, x.WorkerID = ls.id[:], w.id[:]
	} else if l := t.forwardedTo(); l != nil {
		x.NodeID, x.AtPeer = l.node[:], true
	} else if t.forwardedHere() {
		x.NodeID = ls.id[:]
	}
	return x
}

// finishedTaskEntry describes an entry of the history to a scan. It does not need the lock.
func (ls *lister) finishedTaskEntry(e *finishedTask) stateapi.Task {
	x := stateapi.Task{
		Entry: stateapi.Entry{ID: e.id[:], JobID: e.tmpl.job.id[:], Item: e}, Function: e.tmpl.name, Kind: e.tmpl.kind,
		State: e.state(), SubmittedUnixNs: ls.wall(e.submitted), OwnedByPeer: e.forwarded,
	}
	if e.ofActor {
		x.ActorID = e.actor[:]
	}
	if e.parent != (id.Task{}) {
		x.ParentID = e.parent[:]
	}
	if e.worker != nil {
		x.NodeID, x.WorkerID = ls.id[:], e.worker.id[:]
	} else if e.remoteNode != (id.Node{}) {
		x.NodeID = e.remoteNode[:]
	}
	return x
}

// listedBy reports whether o is the task's first result that is still held. A scan of all objects uses it to list each
// task once.
func (t *task) listedBy(o *ownership.Object) bool {
	for first := range t.results {
		if first.Live() {
			return first == o
		}
	}
	return false
}

// state returns the task's state as the state API reports it.
func (t *task) state() mobulav1.TaskState {
	if t.Done() {
		for o := range t.results {
			if v := o.Value(); v != nil && v.Failed {
				return mobulav1.TaskState_TASK_STATE_FAILED
			}
		}
		return mobulav1.TaskState_TASK_STATE_FINISHED
	}
	switch {
	case t.Blocked() || t.Sched.State() == scheduler.Blocked:
		return mobulav1.TaskState_TASK_STATE_BLOCKED
	case t.Run != 0 && (t.worker() == nil || hasTurn(t)):
		return mobulav1.TaskState_TASK_STATE_RUNNING
	case t.Missing() > 0:
		return mobulav1.TaskState_TASK_STATE_WAITING
	default:
		return mobulav1.TaskState_TASK_STATE_QUEUED
	}
}

// forwardedHere reports whether a peer owns the task, and has forwarded it to this node.
func (t *task) forwardedHere() bool { return t.from.link != nil }

func (ls *lister) taskRow(t *task) *mobulav1.TaskInfo {
	row := t.tmpl.row(t.displayName())
	row.TaskId, row.State, row.Attempt = bytes.Clone(t.idBytes()), t.state(), t.Attempt()
	row.SubmittedUnixNs, row.CallSite = ls.wall(t.submitted), t.from.callSite(t.first.CallSite)
	if p := ls.running.get(t.parent); p != nil {
		row.ParentTaskId = bytes.Clone(p.idBytes())
	}
	if t.Ready > 0 {
		row.ArgsReadyUnixNs = ls.wall(t.Ready)
	}
	if t.actor() != nil {
		row.ActorId = bytes.Clone(t.actor().id[:])
	}
	if w := t.worker(); w != nil && t.Run != 0 {
		row.WorkerId, row.Pid, row.NodeId = bytes.Clone(w.id[:]), w.pid(), bytes.Clone(ls.id[:])
		if !t.Done() && row.State != mobulav1.TaskState_TASK_STATE_QUEUED {
			row.BegunUnixNs = ls.activity.begunAt(t, w)
		}
	} else if l := t.forwardedTo(); l != nil {
		row.NodeId = bytes.Clone(l.node[:])
	} else if t.forwardedHere() {
		row.NodeId = bytes.Clone(ls.id[:])
	}
	switch row.State {
	case mobulav1.TaskState_TASK_STATE_WAITING:
		row.MissingArgs = uint32(t.Missing())
	case mobulav1.TaskState_TASK_STATE_QUEUED:
		row.Infeasible = t.Run == 0 && t.infeasible(ls.shared)
	case mobulav1.TaskState_TASK_STATE_FAILED:
		for o := range t.results {
			if v := o.Value(); v != nil && v.Failed {
				setTaskError(row, v.Encoded)
				break
			}
		}
	default: // the other states have no details
	}
	return row
}

func (ls *lister) finishedTaskRow(e *finishedTask) *mobulav1.TaskInfo {
	row := e.tmpl.row(e.name)
	row.TaskId, row.State, row.Attempt = bytes.Clone(e.id[:]), e.state(), e.attempt
	row.SubmittedUnixNs, row.EndedUnixNs, row.CallSite = ls.wall(e.submitted), ls.wall(e.finished), e.callSite
	if e.argsReady > 0 {
		row.ArgsReadyUnixNs = ls.wall(e.argsReady)
	}
	if e.parent != (id.Task{}) {
		row.ParentTaskId = bytes.Clone(e.parent[:])
	}
	if e.ofActor {
		row.ActorId = bytes.Clone(e.actor[:])
	}
	if w := e.worker; w != nil {
		row.WorkerId, row.Pid, row.NodeId = bytes.Clone(w.id[:]), w.pid(), bytes.Clone(ls.id[:])
	} else if e.remoteNode != (id.Node{}) {
		row.NodeId = bytes.Clone(e.remoteNode[:])
	}
	if e.started > 0 {
		row.BegunUnixNs = ls.wall(e.started)
	}
	if e.failed {
		setTaskError(row, e.err)
	}
	return row
}

// row returns a row with a display name and the fields that all tasks of the template share. The row may refer to the
// options, because they never change.
func (t *template) row(name string) *mobulav1.TaskInfo {
	row := &mobulav1.TaskInfo{
		JobId: bytes.Clone(t.job.id[:]), Function: t.name, Kind: t.kind, Name: name, Labels: t.options.GetLabels(),
		Language: t.language, Resources: t.resources(), RuntimeEnv: redact.URLs(t.options.GetRuntimeEnv()),
	}
	if t.group != nil {
		row.PlacementGroupId = bytes.Clone(t.group.id[:])
	}
	return row
}

// resources returns the resources that a task or an actor of the template takes. An actor call takes none, and neither
// does an actor that requests none.
func (t *template) resources() map[string]int64 {
	actorWithCPU := t.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && t.options.GetNumCpus() == unit
	if t.assigned == nil && (actorWithCPU || t.kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION) {
		return map[string]int64{"CPU": unit}
	}
	return t.assigned
}

// setTaskError adds an encoded error to a task's row.
func setTaskError(row *mobulav1.TaskInfo, encoded []byte) {
	e := errorvalue.Decode(encoded)
	row.Error, row.ErrorKind = stateapi.Shorten(e.GetMessage()), e.GetKind()
}
