package worker

import (
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/core"
	"github.com/mobula-dev/mobula/clients/go/mobula/internal/taskfile"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// saveForReplay saves a function task that has failed by itself, if the environment requests that. The hint of e then
// names the file, or says why there is none. The arguments must still be open.
func (w *Worker) saveForReplay(c *call, in *core.Args, e *mobulav1.ErrorValue) {
	dir := os.Getenv(taskfile.Variable)
	if dir == "" || c.f.Function == nil || isOfOtherWork(e.GetCause()) {
		return
	}
	w.mu.Lock()
	stopped := c.stopped
	w.mu.Unlock()
	if stopped != nil || e.GetKind() != mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED {
		return
	}
	t := &taskfile.Task{
		Language:  "Go",
		Function:  c.f.Name,
		Signature: taskfile.Signature(c.f.Fingerprint),
		ID:        c.task.ID.String(),
		Job:       w.rt.Session.Job().String(),
		Node:      hex.EncodeToString(w.rt.Session.Welcome().GetNodeId()),
		Attempt:   c.task.Attempt,
		Error:     e.GetMessage(),
		Values:    core.Arrived(in),
	}
	for _, r := range c.frame.GetResolved() {
		t.Positions = append(t.Positions, r.GetPosition())
	}
	if absolute, err := filepath.Abs(dir); err == nil {
		dir = absolute
	}
	path, err := taskfile.Write(dir, t)
	if err != nil {
		e.Hint = core.Clip("the task was not saved for replay: " + err.Error())
		return
	}
	host, _ := os.Hostname() // The node's id is enough without it.
	e.Hint = core.Clip(fmt.Sprintf("the task was saved for replay on node %.8s (%s) as %s", t.Node, host, path))
}

// isOfOtherWork reports whether an error says that another task has failed, or that an actor or an object was lost.
func isOfOtherWork(e *mobulav1.ErrorValue) bool {
	switch e.GetKind() { // The other kinds say that the task's own request was refused.
	case mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED, mobulav1.ErrorKind_ERROR_KIND_TIME_LIMIT_EXCEEDED,
		mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED,
		mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY, mobulav1.ErrorKind_ERROR_KIND_CANCELLED,
		mobulav1.ErrorKind_ERROR_KIND_NODE_LOST,
		mobulav1.ErrorKind_ERROR_KIND_WORKER_START, mobulav1.ErrorKind_ERROR_KIND_RUNTIME_ENV,
		mobulav1.ErrorKind_ERROR_KIND_PLACEMENT_GROUP_REMOVED,
		mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED, mobulav1.ErrorKind_ERROR_KIND_ACTOR_UNAVAILABLE,
		mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST:
		return true
	default:
		return false
	}
}
