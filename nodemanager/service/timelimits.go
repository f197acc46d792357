package service

import (
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// timeLimitErrors are the names under which retry_exception_names may list an exceeded time limit: the name for all
// languages, and the names of Python's exception and its base classes.
var timeLimitErrors = []string{
	"mobula.TimeLimitExceeded", "mobula.exceptions.TimeLimitExceededError", "mobula.exceptions.RayError",
	"builtins.Exception",
}

// timeLimiter measures the running time of the tasks that have a time limit, on the node whose worker runs them.
//
// Invariants:
//   - Such a task is alone in its worker (see templateTable.classify), so killing the worker affects no other task.
//   - A timer exists only while its handle is valid.
type timeLimiter struct {
	*shared
	loop    *eventLoop
	running *runningTasks
}

// start starts the clock of a task that a worker has, unless the task has no limit or its clock runs already.
func (tl *timeLimiter) start(t *task) {
	handle, limit := t.Run, time.Duration(t.tmpl.options.GetTimeLimitNs())
	if limit == 0 || handle == 0 || tl.running.slot(handle).limit != nil {
		return
	}
	tl.running.slot(handle).startLimit(limit, func() {
		tl.loop.locked(func() {
			if tl.running.get(handle) == t && !tl.loop.closing() {
				tl.expire(t, limit)
			}
		})
	})
}

// expire stops a task that has exceeded its limit.
func (tl *timeLimiter) expire(t *task, limit time.Duration) {
	w := t.worker()
	w.process.Served() // The kill must not count as a failed start.
	tl.lifecycle.Overran(&t.Task, &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_TIME_LIMIT_EXCEEDED,
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		Pid:       w.pid(),
		Message:   fmt.Sprintf("%s exceeded its time limit of %v", t.tmpl.name, limit),
	}, tl.loop.now())
	tl.loop.applyLifecycleEffects()
}

// timeLimitGuard is a malformed environment variable that version 0.2.0 has added to the lineage record of a template
// with a time limit. A replay removes it.
const timeLimitGuard = "time_limit=needs a newer node"
