package view

import (
	"bytes"
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/redact"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/observation"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
)

// Tasks implements stateapi.Source. It visits the history first, without the lock, and then the tasks that still have
// results.
func (ls *Lister) Tasks(ctx context.Context, visit func(stateapi.Task), pause func()) error {
	ls.Loop.Lock()
	finished := ls.history.All()
	recent := len(finished)
	finished = ls.history.AppendFailures(finished)
	ls.Loop.Unlock()
	inHistory := make(map[id.Task]bool, len(finished))
	for i := range finished {
		e := &finished[i]
		if i >= recent && inHistory[e.ID] {
			continue
		}
		inHistory[e.ID] = true
		visit(ls.finishedTaskEntry(e))
		if pause != nil && i%kernel.ScanPiece == 0 {
			pause()
		}
	}
	return kernel.Scan(ctx, ls.Loop, ls.Dir.All(), kernel.ScanPiece, func(o *ownership.Object) {
		t, ok := o.Producer.(*kernel.Task)
		if !ok || !isListedBy(t, o) || t.Template.Options.GetNoTaskEvents() {
			return
		}
		if t = t.Latest(); !t.Done() || !inHistory[t.ID()] {
			visit(ls.taskEntry(t))
		}
	}, pause)
}

// taskEntry describes a task to a scan.
func (ls *Lister) taskEntry(t *kernel.Task) stateapi.Task {
	x := stateapi.Task{
		ID: t.IDBytes(), JobID: t.Template.Job.ID[:], Item: t,
		Function:        t.Template.Name,
		Kind:            t.Template.Kind,
		State:           taskState(t),
		SubmittedUnixNs: ls.Wall(t.Submitted),
		OwnedByPeer:     t.ForwardedHere(),
	}
	if a := t.Target(); a != nil {
		x.ActorID = a.ID[:]
	}
	if p := ls.running.Get(t.Parent); p != nil {
		x.ParentID = p.IDBytes()
	}
	if w := t.Worker(); w != nil && t.Run != 0 {
		x.NodeID, x.WorkerID = ls.ID[:], w.ID[:]
	} else if l := t.ForwardedTo(); l != nil {
		x.NodeID, x.AtPeer = l.Node[:], true
	} else if t.ForwardedHere() {
		x.NodeID = ls.ID[:]
	}
	return x
}

// finishedTaskEntry describes an entry of the history to a scan. It does not need the lock.
func (ls *Lister) finishedTaskEntry(e *observation.FinishedTask) stateapi.Task {
	x := stateapi.Task{
		ID:              e.ID[:],
		JobID:           e.Template.Job.ID[:],
		Item:            e,
		Function:        e.Template.Name,
		Kind:            e.Template.Kind,
		State:           e.State(),
		SubmittedUnixNs: ls.Wall(e.Submitted),
		OwnedByPeer:     e.Forwarded,
	}
	if e.OfActor {
		x.ActorID = e.Actor[:]
	}
	if e.Parent != (id.Task{}) {
		x.ParentID = e.Parent[:]
	}
	if e.Worker != nil {
		x.NodeID, x.WorkerID = ls.ID[:], e.Worker.ID[:]
	} else if e.RemoteNode != (id.Node{}) {
		x.NodeID = e.RemoteNode[:]
	}
	return x
}

// isListedBy reports whether o is the task's first result that is still held. A scan of all objects uses it to list
// each task once.
func isListedBy(t *kernel.Task, o *ownership.Object) bool {
	for first := range t.Results {
		if first.Live() {
			return first == o
		}
	}
	return false
}

// taskState returns the task's state as the state API reports it.
func taskState(t *kernel.Task) mobulav1.TaskState {
	if t.Done() {
		for o := range t.Results {
			if v := o.Value(); v != nil && v.Failed {
				return mobulav1.TaskState_TASK_STATE_FAILED
			}
		}
		return mobulav1.TaskState_TASK_STATE_FINISHED
	}
	switch {
	case t.Blocked() || t.Sched.State() == scheduler.Blocked:
		return mobulav1.TaskState_TASK_STATE_BLOCKED
	case t.Run != 0 && (t.Worker() == nil || observation.HasTurn(t)):
		return mobulav1.TaskState_TASK_STATE_RUNNING
	case t.Missing() > 0:
		return mobulav1.TaskState_TASK_STATE_WAITING
	default:
		return mobulav1.TaskState_TASK_STATE_QUEUED
	}
}

func (ls *Lister) taskRow(t *kernel.Task) *mobulav1.TaskInfo {
	row := templateRow(t.Template, t.DisplayName())
	row.TaskId, row.State, row.Attempt = bytes.Clone(t.IDBytes()), taskState(t), t.Attempt()
	row.SubmittedUnixNs, row.CallSite = ls.Wall(t.Submitted), t.From.CallSite(t.First.CallSite)
	row.Use, row.Speculation = t.MeasuredUse().Row(), t.Speculation().Reason
	if p := ls.running.Get(t.Parent); p != nil {
		row.ParentTaskId = bytes.Clone(p.IDBytes())
	}
	if t.Ready > 0 {
		row.ArgsReadyUnixNs = ls.Wall(t.Ready)
	}
	if t.Target() != nil {
		row.ActorId = bytes.Clone(t.Target().ID[:])
	}
	if w := t.Worker(); w != nil && t.Run != 0 {
		row.WorkerId, row.Pid, row.NodeId = bytes.Clone(w.ID[:]), w.PID(), bytes.Clone(ls.ID[:])
		if !t.Done() && row.State != mobulav1.TaskState_TASK_STATE_QUEUED {
			row.BegunUnixNs = ls.activity.BegunAt(t, w)
		}
	} else if l := t.ForwardedTo(); l != nil {
		row.NodeId = bytes.Clone(l.Node[:])
	} else if t.ForwardedHere() {
		row.NodeId = bytes.Clone(ls.ID[:])
	}
	switch row.State {
	case mobulav1.TaskState_TASK_STATE_WAITING:
		row.MissingArgs = uint32(t.Missing())
	case mobulav1.TaskState_TASK_STATE_QUEUED:
		row.Infeasible = t.Run == 0 && isInfeasible(t, ls.Shared)
	case mobulav1.TaskState_TASK_STATE_FAILED:
		for o := range t.Results {
			if v := o.Value(); v != nil && v.Failed {
				setTaskError(row, v.Encoded)
				break
			}
		}
	default: // the other states have no details
	}
	return row
}

func (ls *Lister) finishedTaskRow(e *observation.FinishedTask) *mobulav1.TaskInfo {
	row := templateRow(e.Template, e.Name)
	row.TaskId, row.State, row.Attempt = bytes.Clone(e.ID[:]), e.State(), e.Attempt
	row.SubmittedUnixNs, row.EndedUnixNs, row.CallSite = ls.Wall(e.Submitted), ls.Wall(e.Finished), e.CallSite
	row.Use, row.Speculation = e.Use.Row(), e.Speculation
	if e.ArgsReady > 0 {
		row.ArgsReadyUnixNs = ls.Wall(e.ArgsReady)
	}
	if e.Parent != (id.Task{}) {
		row.ParentTaskId = bytes.Clone(e.Parent[:])
	}
	if e.OfActor {
		row.ActorId = bytes.Clone(e.Actor[:])
	}
	if w := e.Worker; w != nil {
		row.WorkerId, row.Pid, row.NodeId = bytes.Clone(w.ID[:]), w.PID(), bytes.Clone(ls.ID[:])
	} else if e.RemoteNode != (id.Node{}) {
		row.NodeId = bytes.Clone(e.RemoteNode[:])
	}
	if e.Started > 0 {
		row.BegunUnixNs = ls.Wall(e.Started)
	}
	if e.Failed {
		setTaskError(row, e.Err)
	}
	return row
}

// templateRow returns a row with a display name and the fields that all tasks of the template share. The row may refer
// to the options, because they never change.
func templateRow(t *kernel.Template, name string) *mobulav1.TaskInfo {
	row := &mobulav1.TaskInfo{
		JobId: bytes.Clone(t.Job.ID[:]), Function: t.Name, Kind: t.Kind, Name: name, Labels: t.Options.GetLabels(),
		Language: t.Language, Resources: resourcesOf(t), RuntimeEnv: redact.URLs(t.Options.GetRuntimeEnv()),
		LabelSelector: t.Options.GetLabelSelector(), FallbackStrategy: t.Options.GetFallbackStrategy(),
	}
	if t.Group != nil {
		row.PlacementGroupId = bytes.Clone(t.Group.ID[:])
	}
	return row
}

// resourcesOf returns the resources that a task or an actor of the template takes. An actor call takes none, and
// neither does an actor that requests none.
func resourcesOf(t *kernel.Template) map[string]int64 {
	actorWithCPU := t.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && t.Options.GetNumCpus() == kernel.Unit
	if t.Assigned == nil && (actorWithCPU || t.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION) {
		return map[string]int64{"CPU": kernel.Unit}
	}
	return t.Assigned
}

// setTaskError adds an encoded error to a task's row.
func setTaskError(row *mobulav1.TaskInfo, encoded []byte) {
	e := errorvalue.Decode(encoded)
	row.Error, row.ErrorKind = stateapi.Shorten(e.GetMessage()), e.GetKind()
}
