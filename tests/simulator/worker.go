package simulator

import (
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/tests/simulator/network"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// concurrency is the max_concurrency of a concurrent actor. No program has that many calls.
const concurrency = 500

// worker runs the tasks that a node sends to a process.
type worker struct {
	process  *process
	isolated bool
	lanes    map[uint32]*lane
	attempts map[uint64]*attempt
	actors   []*incarnation
}

// lane runs its attempts one after another, unless it belongs to a concurrent actor.
type lane struct {
	queue      []*attempt
	running    int
	concurrent bool
}

// attempt is one Execute frame.
type attempt struct {
	*mobulav1.Execute
	run      *run
	lane     *lane
	consumed uint64 // how many items of its stream were read
}

func newWorker(p *process, isolated bool) *worker {
	wk := &worker{process: p, isolated: isolated, lanes: make(map[uint32]*lane), attempts: make(map[uint64]*attempt)}
	p.nodeEnd.OnWrite = wk.onSent
	return wk
}

func (wk *worker) onFrame(kind mobulav1.FrameKind, payload []byte) {
	switch kind {
	case mobulav1.FrameKind_FRAME_KIND_EXECUTE:
		wk.enqueue(decode[mobulav1.Execute](payload))
	case mobulav1.FrameKind_FRAME_KIND_REVOKE:
		number := decode[mobulav1.Revoke](payload).GetLane()
		wk.process.send(mobulav1.FrameKind_FRAME_KIND_REVOKED,
			&mobulav1.Revoked{Lane: number, Returned: wk.takeQueue(wk.lanes[number])})
	case mobulav1.FrameKind_FRAME_KIND_CANCEL_TASK:
		if a := wk.attempts[decode[mobulav1.CancelTask](payload).GetHandle()]; a != nil {
			if a.run.process != nil {
				wk.process.world.history.checkCancellation(a.run)
			}
			a.run.cancelled = true
		}
	case mobulav1.FrameKind_FRAME_KIND_CONSUMED:
		if m := decode[mobulav1.Consumed](payload); wk.attempts[m.GetHandle()] != nil {
			wk.attempts[m.GetHandle()].consumed = max(wk.attempts[m.GetHandle()].consumed, m.GetItems())
		}
	case mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE:
		wk.dropActor(id.Actor(decode[mobulav1.ActorGone](payload).GetActorId()))
	default: // Templates and credit mean nothing to a script.
	}
}

// onSent enters the work that a node gives to this worker into the history. If the worker crashes, the node cannot tell
// whether it had read those frames. It also notes the actors that the worker is told to drop.
func (wk *worker) onSent(data []byte) {
	for frame := range network.Frames(data) {
		switch kindOf(frame) {
		case mobulav1.FrameKind_FRAME_KIND_EXECUTE:
			x, _ := workOf(wk.process.world.history, decode[mobulav1.Execute](frame[wire.HeaderSize:]))
			x.received = append(x.received, wk.process)
		case mobulav1.FrameKind_FRAME_KIND_ACTOR_GONE:
			gone := id.Actor(decode[mobulav1.ActorGone](frame[wire.HeaderSize:]).GetActorId())
			for _, r := range wk.process.runs {
				if in := r.incarnation; in != nil && in.id == gone {
					in.dismissed = true
				}
			}
		default:
		}
	}
}

func (wk *worker) enqueue(m *mobulav1.Execute) {
	p := wk.process
	x, code := workOf(p.world.history, m)
	if wk.lanes[m.GetLane()] == nil || x.op.Kind == scenario.Actor {
		wk.lanes[m.GetLane()] = &lane{concurrent: x.op.Concurrent}
	}
	a := &attempt{Execute: m, lane: wk.lanes[m.GetLane()], run: &run{work: x, code: code, job: code.job}}
	wk.attempts[m.GetHandle()], a.lane.queue = a, append(a.lane.queue, a)
	wk.advance(a.lane)
}

// advance starts the attempts of a lane whose turn has come.
func (wk *worker) advance(l *lane) {
	for wk.process.exited == 0 && len(l.queue) > 0 && (l.running == 0 || l.concurrent) {
		a := l.queue[0]
		l.queue = l.queue[1:]
		if a.run.cancelled {
			wk.reply(a, nil)
			continue
		}
		l.running++
		s := wk.begin(a)
		go func() {
			result := s.runAttempt()
			if !a.run.cancelled {
				a.run.finished = s.history.clock.Now()
				s.history.event("%v returns", a.run)
				wk.process.world.checkStoredSpec(a.run.work)
			}
			wk.reply(a, result)
			// The constructor has failed.
			if in := a.run.incarnation; (a.run.cancelled || a.run.code.op.Raises) && in != nil &&
				in.actor == a.run.work && in.ended == 0 {
				wk.dropActor(in.id)
			}
			wk.process.releaseAll(s.vars)
			l.running--
			wk.advance(l)
		}()
	}
}

// begin enters the start of an attempt into the history.
func (wk *worker) begin(a *attempt) *script {
	p, r, h := wk.process, a.run, wk.process.world.history
	x := r.work
	s := newScript(p, r)
	s.attempt = a
	h.event("%v starts", r)
	switch x.op.Kind {
	case scenario.Actor:
		r.incarnation = &incarnation{
			actor: x, op: r.code.op, id: id.Actor(a.GetActorId()), process: p, lane: a.lane, state: make(variables),
			began: r.began,
		}
		wk.actors = append(wk.actors, r.incarnation)
	case scenario.Call:
		r.incarnation = wk.actor(id.Actor(a.GetActorId()))
		// It may have been an alias.
		x.actor, x.job, r.job = r.incarnation.actor, r.incarnation.actor.job, r.incarnation.actor.job
	default:
	}
	h.checkStart(r)
	checkPlacement(h, r)
	checkExtraStart(h, r)
	if x.runs = append(x.runs, r); x.op.Kind == scenario.Actor && !r.incarnation.isReplacement() {
		x.incarnations = append(x.incarnations, r.incarnation)
	}
	p.world.faults.began(r.code.op, r)
	return s
}

func (wk *worker) actor(aid id.Actor) *incarnation {
	if i := slices.IndexFunc(wk.actors, func(in *incarnation) bool { return in.id == aid && in.ended == 0 }); i >= 0 {
		return wk.actors[i]
	}
	return nil
}

// reply sends the outcome of an attempt.
func (wk *worker) reply(a *attempt, result []byte) {
	m := &mobulav1.Done{Handle: a.GetHandle(), Results: [][]byte{result}, RunNs: 1, Failed: a.run.raises()}
	if a.run.cancelled {
		m.Failed, m.Results[0] = true, errorvalue.Encode(&mobulav1.ErrorValue{
			Kind:      mobulav1.ErrorKind_ERROR_KIND_CANCELLED,
			Message:   "the task was cancelled",
			Execution: mobulav1.Execution_EXECUTION_MAY_HAVE_EXECUTED,
		})
	} else {
		m.RunNs += int64(a.run.finished - a.run.began)
		if m.ExitActor = a.run.work.op.Exits; m.GetExitActor() {
			a.run.work.actor.stopped = a.run.finished
		}
	}
	delete(wk.attempts, a.GetHandle())
	wk.process.send(mobulav1.FrameKind_FRAME_KIND_DONE, m)
}

// takeQueue returns the handles of the attempts that wait in a lane, and forgets these attempts. The lane may be nil.
func (wk *worker) takeQueue(l *lane) (handles []uint64) {
	if l == nil {
		return nil
	}
	for _, a := range l.queue {
		handles = append(handles, a.GetHandle())
		delete(wk.attempts, a.GetHandle())
	}
	l.queue = nil
	return handles
}

// dropActor forgets an actor, and cancels its calls.
func (wk *worker) dropActor(aid id.Actor) {
	for _, handle := range slices.Sorted(maps.Keys(wk.attempts)) {
		if a := wk.attempts[handle]; string(a.GetActorId()) == string(aid[:]) {
			a.run.cancelled = true
		}
	}
	if in := wk.actor(aid); in != nil {
		maps.DeleteFunc(wk.lanes, func(_ uint32, l *lane) bool { return l == in.lane })
		wk.endActor(in)
		wk.process.releaseAll(in.state)
	}
}

func (wk *worker) endActor(in *incarnation) {
	h := wk.process.world.history
	in.ended = h.clock.Now()
	h.event("actor %v in %s stops", in.actor, wk.process.name)
	if h.checkStop(in); in.actor.abandoned != "" {
		h.counts["stopped orphan"]++
	}
}

func (wk *worker) onExit() {
	if p := wk.process; wk.isolated && p.end == byNode {
		for _, r := range filter(p.runs, func(r *run) bool { return r.finished == 0 && !r.cancelled }) {
			p.world.history.checkCancellation(r)
		}
	}
	for _, in := range wk.actors {
		if in.ended == 0 {
			wk.endActor(in)
		}
	}
}
