package view

import (
	"bytes"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// WorkerLog implements stateapi.Source.
func (ls *Lister) WorkerLog(r *mobulav1.ReadLogRequest, stream workerpool.Stream) (name string, alive bool, err error) {
	ls.Loop.Lock()
	defer ls.Loop.Unlock()
	var w *kernel.Worker
	switch {
	case len(r.GetTaskId()) > 0:
		w, err = ls.workerOfTask(id.Task(r.GetTaskId()))
	case len(r.GetActorId()) > 0:
		w, err = ls.workerOfActor(id.Actor(r.GetActorId()))
	default:
		w = ls.findWorker(r.GetWorkerId(), r.GetPid())
	}
	if w == nil {
		return "", false, err
	}
	return workerpool.LogName(workers.WorkerLog, w.ID, int(w.PID()), stream), ls.workers.Get(w.ID) == w, nil
}

// LogKind implements stateapi.Source.
func (*Lister) LogKind(name string) string {
	name = strings.TrimSuffix(name, ".1")
	switch {
	case strings.HasPrefix(name, workers.SetupLog+"-"):
		return workers.SetupLog
	case strings.HasPrefix(name, workers.WorkerLog+"-"):
		return workers.WorkerLog + "_" + name[strings.LastIndexByte(name, '.')+1:]
	default:
		return "node"
	}
}

// findWorker returns the worker with that id or, if the id is empty, the newest worker with that pid. It returns nil if
// there is none. Like the methods below, it needs the lock.
func (ls *Lister) findWorker(wid []byte, pid int32) *kernel.Worker {
	var found *kernel.Worker
	for e := range ls.allWorkers() {
		w := e.Worker
		if len(wid) > 0 && !bytes.Equal(w.ID[:], wid) || len(wid) == 0 && w.PID() != pid {
			continue
		}
		if found == nil || w.Started.After(found.Started) {
			found = w
		}
	}
	return found
}

// workerOfTask returns the worker that runs a task or ran it last, or an error that says why this node has no log of
// the task.
func (ls *Lister) workerOfTask(tid id.Task) (*kernel.Worker, error) {
	w, peer, name := ls.lastWorker(tid)
	switch {
	case name == "":
		return nil, status.Errorf(codes.NotFound,
			"the node does not know task %v: it never existed here, or it is no longer in the history", tid)
	case peer != (id.Node{}):
		return nil, status.Errorf(codes.FailedPrecondition, "%s (task %v) was last on node %v", name, tid, peer)
	case w == nil:
		return nil, status.Errorf(codes.FailedPrecondition,
			"%s (task %v) has not reached a worker, so it has printed nothing", name, tid)
	case w.Language == mobulav1.Language_LANGUAGE_GO:
		return nil, status.Errorf(codes.FailedPrecondition,
			"the output of a Go function cannot be separated from the other output of its process: read the log of "+
				"worker %v (pid %d)", w.ID, w.PID())
	}
	return w, nil
}

// workerOfActor returns the worker that hosts an actor, hosted it last, or ran its constructor.
func (ls *Lister) workerOfActor(aid id.Actor) (*kernel.Worker, error) {
	a := ls.actors.Get(aid)
	for _, dead := range ls.actors.RecentlyDead() {
		if a == nil && dead.ID == aid {
			a = dead
		}
	}
	if a == nil {
		return nil, status.Errorf(codes.NotFound,
			"the node does not know actor %v: it never existed here, or it is no longer in the history", aid)
	}
	if a.Remote() {
		return nil, status.Errorf(codes.FailedPrecondition, "actor %v runs on another node: ask that node", a)
	}
	w := a.LastWorker
	if x := a.CreationTask().Executor(); x != nil && kernel.LinkBehind(x) == nil {
		w = kernel.WorkerBehind(x)
	}
	var peer id.Node
	if w == nil {
		w, peer, _ = ls.lastWorker(aid)
	}
	if peer != (id.Node{}) {
		return nil, status.Errorf(codes.FailedPrecondition, "actor %v was last on node %v", a, peer)
	}
	if w == nil {
		return nil, status.Errorf(codes.FailedPrecondition,
			"actor %v has not reached a worker, so it has printed nothing", a)
	}
	return w, nil
}

// lastWorker returns the worker or the peer that runs a task or ran it last, and the name of the task's function. The
// name is empty if the node does not know the task.
func (ls *Lister) lastWorker(tid id.Task) (w *kernel.Worker, peer id.Node, function string) {
	if o := ls.Dir.Lookup(tid.Object(0)); o != nil {
		if t, ok := o.Producer.(*kernel.Task); ok {
			if t.Worker() != nil {
				return t.Worker(), peer, t.Template.Name
			}
			if t.ForwardedTo() != nil {
				return nil, t.ForwardedTo().Node, t.Template.Name
			}
			function = t.Template.Name
		}
	}
	if e := ls.history.Find(tid); e != nil {
		return e.Worker, e.RemoteNode, e.Template.Name
	}
	return nil, peer, function
}
