package lifecycle

import (
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// run is a task at a process.
type run struct {
	task        *submission
	number      uint64
	lane        *scheduler.Lane
	incarnation uint32
	began       bool
	needsPermit bool
	asked       bool // the process has taken it from its queue, and has asked for a permit
	interrupted bool
	read        uint64 // items of its stream that were read, as far as the process knows
}

// process is an executor from the inside.
type process struct {
	Executor
	sched *scheduler.Worker
	inbox []func()        // what the owner said and the process has not read
	mail  []func()        // what the process said and the owner has not read
	runs  []*run          // that it has, in the order in which they came
	at    map[uint64]*run // as the owner has them
	begun map[string]int  // the latest call that began, by actor, incarnation and caller
	dead  bool
	until int64  // when its permit expires
	given uint64 // bytes of items
	may   uint64 // give, as far as the process knows
}

// read has a process read the next thing that the owner said.
func (p *process) read() bool {
	if p.dead || len(p.inbox) == 0 {
		return false
	}
	next := p.inbox[0]
	p.inbox = p.inbox[1:]
	next()
	return true
}

// receiveFrames has the owner read the next thing that a process said.
func (w *world) receiveFrames(p *process) bool {
	if len(p.mail) == 0 {
		return false
	}
	next := p.mail[0]
	p.mail = p.mail[1:]
	next()
	w.applyEffects()
	return true
}

// begin has a process begin the next run of a lane in which none has begun, and returns it.
func (w *world) begin(p *process) *run {
	busy := make(map[*scheduler.Lane]bool)
	for _, r := range p.runs {
		if p.dead || busy[r.lane] {
			continue
		}
		if busy[r.lane] = true; r.began || !w.permitted(p, r) {
			continue
		}
		r.began = true
		r.task.began++
		w.checkBegin(p, r)
		return r
	}
	return nil
}

// permitted reports whether a process may begin a run now. If the process lacks a permit, it asks for one.
func (w *world) permitted(p *process, r *run) bool {
	if !r.needsPermit || !r.asked && w.now < p.until {
		return true
	}
	if !r.asked {
		r.asked = true
		askedAt := w.now
		p.mail = append(p.mail, func() {
			if valid, ok := w.l.Permit(&p.Executor, w.now); ok {
				p.inbox = append(p.inbox, func() { r.needsPermit, p.until = false, askedAt+valid })
			}
		})
	}
	return false
}

// checkBegin checks what must hold when a task begins: what must not run twice does not, and a caller's calls run in
// their order.
func (w *world) checkBegin(p *process, r *run) {
	t := r.task
	if t.began > 1 && t.Spec.Retries == 0 && t.Spec.Kind != Creation {
		w.t.Fatalf("task %d, which must not run twice, began %d times", t.number, t.began)
	}
	// Later calls do not wait for a retry after an error.
	if t.Spec.Kind != Call || t.Spec.RetryDelay > 0 && t.Attempt() > 1 {
		return
	}
	line := fmt.Sprint(t.Actor().Record, r.incarnation, t.caller)
	if p.begun[line] > t.number {
		w.t.Fatalf("call %d begins after call %d of the same caller", t.number, p.begun[line])
	}
	p.begun[line] = t.number
}

// finish has a process finish a run that has begun, or that was interrupted before.
func (w *world) finish(p *process, r *run, e *mobulav1.ErrorValue) {
	p.runs = slices.DeleteFunc(p.runs, func(o *run) bool { return o == r })
	if !r.began {
		e = &mobulav1.ErrorValue{Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED}
	}
	p.mail = append(p.mail, func() { w.outcome(p, r, e) })
}

// giveBack answers the question for what has not begun in a lane.
func (w *world) giveBack(p *process, lane *scheduler.Lane) {
	var back []*run
	p.runs = slices.DeleteFunc(p.runs, func(r *run) bool {
		if r.lane == lane && !r.began && !r.asked {
			back = append(back, r)
			return true
		}
		return false
	})
	p.mail = append(p.mail, func() {
		var tasks []*scheduler.Task
		for _, r := range back {
			if p.at[r.number] != nil {
				delete(p.at, r.number)
				tasks = append(tasks, &r.task.Sched)
			} else {
				w.l.LeftoverReturned(&p.Executor, r.number, &r.task.Task, 0, w.now)
			}
		}
		w.l.Revoked(lane, tasks, w.now)
		w.l.KillIfRetired(&p.Executor)
	})
}

// die ends a process. The owner reads what it said before, and then hears of its end.
func (w *world) die(p *process, ordered string) {
	if p.dead {
		return
	}
	p.dead, p.inbox, p.runs = true, nil, nil
	p.mail = append(p.mail, func() { w.l.Disconnected(&p.Executor, w.now) }, func() {
		cause := &mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED,
			Message:   "it crashed",
			Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		}
		w.l.ExecutorGone(&p.Executor, cause, ordered != "", w.now)
		w.processes = slices.DeleteFunc(w.processes, func(o *process) bool { return o == p })
	})
}
