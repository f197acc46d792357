package execution

import (
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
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
//   - Such a task is alone in its worker (see TemplateTable.classify), so killing the worker affects no other task.
//   - A timer exists only while its handle is valid.
type timeLimiter struct {
	*kernel.Shared
	running *kernel.RunningTasks
}

// start starts the clock of a task that a worker has, unless the task has no limit or its clock runs already.
func (tl *timeLimiter) start(t *kernel.Task) {
	handle, limit := t.Run, time.Duration(t.Template.Options.GetTimeLimitNs())
	if limit == 0 || handle == 0 || tl.running.Slot(handle).Limit != nil {
		return
	}
	tl.running.Slot(handle).StartLimit(limit, func() {
		tl.Loop.Locked(func() {
			if tl.running.Get(handle) == t && !tl.Loop.Closing() {
				tl.expire(t, limit)
			}
		})
	})
}

// expire stops a task that has exceeded its limit.
func (tl *timeLimiter) expire(t *kernel.Task, limit time.Duration) {
	w := t.Worker()
	w.Process.Served() // The kill must not count as a failed start.
	tl.Lifecycle.Overran(&t.Task, &mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_TIME_LIMIT_EXCEEDED,
		Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		Pid:       w.PID(),
		Message:   fmt.Sprintf("%s exceeded its time limit of %v", t.Template.Name, limit),
	}, tl.Loop.Now())
	tl.Loop.ApplyLifecycleEffects()
}
