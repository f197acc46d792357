package lifecycle

import (
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

func TestAForwardedTaskReturnsToTheQueueThatItsSpecHasNow(t *testing.T) {
	t.Parallel()
	for name, comeBack := range map[string]func(*Machine, *Task, *Executor){
		"declined": func(l *Machine, t *Task, _ *Executor) { l.Declined(t, 0) },
		"node lost": func(l *Machine, t *Task, x *Executor) {
			l.RemoteGone(x, []*Task{t}, nil, new(mobulav1.ErrorValue), 0)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, scheduler.Shared)
			peer, task := new(Executor), w.newTask(&w.function)
			peer.InitRemote()
			w.l.ForwardedDirectly(&task.Task, peer, 0)
			w.function.Queue = w.once.Queue
			comeBack(w.l, &task.Task, peer)
			if w.function.Queue.First() != &task.Sched {
				t.Error("the task is in the queue that its Spec had when it was forwarded")
			}
		})
	}
}
