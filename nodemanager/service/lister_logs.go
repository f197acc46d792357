package service

import (
	"bytes"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
)

// WorkerLog implements stateapi.Source.
func (ls *lister) WorkerLog(r *mobulav1.ReadLogRequest, stream workerpool.Stream) (name string, alive bool, err error) {
	ls.loop.lock()
	defer ls.loop.unlock()
	var w *worker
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
	return workerpool.LogName(logOfWorker, w.id, int(w.pid()), stream), ls.workers.get(w.id) == w, nil
}

// LogKind implements stateapi.Source.
func (*lister) LogKind(name string) string {
	name = strings.TrimSuffix(name, ".1")
	switch {
	case strings.HasPrefix(name, logOfSetup+"-"):
		return logOfSetup
	case strings.HasPrefix(name, logOfWorker+"-"):
		return logOfWorker + "_" + name[strings.LastIndexByte(name, '.')+1:]
	default:
		return "node"
	}
}

// findWorker returns the worker with that id or, if the id is empty, the newest worker with that pid. It returns nil if
// there is none. Like the methods below, it needs the lock.
func (ls *lister) findWorker(wid []byte, pid int32) *worker {
	var found *worker
	for e := range ls.allWorkers() {
		w := e.worker
		if len(wid) > 0 && !bytes.Equal(w.id[:], wid) || len(wid) == 0 && w.pid() != pid {
			continue
		}
		if found == nil || w.started.After(found.started) {
			found = w
		}
	}
	return found
}

// workerOfTask returns the worker that runs a task or ran it last, or an error that says why this node has no log of
// the task.
func (ls *lister) workerOfTask(tid id.Task) (*worker, error) {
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
	case w.language == mobulav1.Language_LANGUAGE_GO:
		return nil, status.Errorf(codes.FailedPrecondition,
			"the output of a Go function cannot be separated from the other output of its process: read the log of "+
				"worker %v (pid %d)", w.id, w.pid())
	}
	return w, nil
}

// workerOfActor returns the worker that hosts an actor, hosted it last, or ran its constructor.
func (ls *lister) workerOfActor(aid id.Actor) (*worker, error) {
	a := ls.actors.get(aid)
	for _, dead := range ls.actors.recentlyDead() {
		if a == nil && dead.id == aid {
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
	w := a.lastWorker
	if x := a.CreationTask().Executor(); x != nil && linkBehind(x) == nil {
		w = workerBehind(x)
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
func (ls *lister) lastWorker(tid id.Task) (w *worker, peer id.Node, function string) {
	if o := ls.dir.Lookup(tid.Object(0)); o != nil {
		if t, ok := o.Producer.(*task); ok {
			if t.worker() != nil {
				return t.worker(), peer, t.tmpl.name
			}
			if t.forwardedTo() != nil {
				return nil, t.forwardedTo().node, t.tmpl.name
			}
			function = t.tmpl.name
		}
	}
	if e := ls.history.find(tid); e != nil {
		return e.worker, e.remoteNode, e.tmpl.name
	}
	return nil, peer, function
}
