package simulator

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// script executes the operations of one run on its own goroutine. It passes each outcome to the invariants, and
// continues after an error.
type script struct {
	*run
	history *history
	attempt *attempt // nil in a driver
}

func newScript(p *process, r *run) *script {
	r.process, r.vars, r.began = p, make(variables), p.world.clock.Now()
	p.runs = append(p.runs, r)
	return &script{run: r, history: p.world.history}
}

// runAttempt runs a task, a constructor or a call, and returns its encoded result.
func (s *script) runAttempt() []byte {
	x, op := s.work, s.code.op
	s.unpack(s.code, decode[mobulav1.Value](s.attempt.GetArgs()))
	for _, arg := range s.attempt.GetResolved() {
		if value := arg.GetValue(); len(value) > 0 {
			s.unpack(x.args[arg.GetPosition()], decode[mobulav1.Value](value))
		} else { // The argument was lost after the constructor had been scheduled.
			s.fetch(x.args[arg.GetPosition()], id.Object(arg.GetObjectId()))
		}
	}
	if op.Kind == scenario.Actor && op.Raises {
		s.history.counts[failedConstructor]++
	} else if op.Kind == scenario.Actor {
		s.restoreCheckpoint()
	}
	s.execute(op.Body)
	items := 0
	for ; items < op.Items && s.mayYield(items); items++ {
		value := s.pack(x, uint32(items+1), nil, op.Stored)
		s.process.send(mobulav1.FrameKind_FRAME_KIND_YIELD,
			&mobulav1.Yield{Handle: s.attempt.GetHandle(), Index: uint32(items + 1), Value: value})
		s.sleep(op.Duration)
	}
	var result []byte
	switch {
	case op.Kind == scenario.Call && x.actor.op.Durable:
		result = s.pack(x, s.applyDurably(), op.Returns, op.Stored)
	case op.Speculative > 0:
		result = s.pack(x, attemptNumber(s.run), op.Returns, op.Stored && !s.cancelled)
	default:
		result = s.pack(x, uint32(items), op.Returns, op.Stored && op.Items == 0 && !s.cancelled)
	}
	if !s.raises() {
		return result
	}
	part := &mobulav1.Value{Refs: decode[mobulav1.Value](result).GetRefs()}
	return errorvalue.WithRefs(errorvalue.Encode(&mobulav1.ErrorValue{
		Kind:      mobulav1.ErrorKind_ERROR_KIND_TASK_FAILED,
		Message:   "the script has raised an error",
		Execution: mobulav1.Execution_EXECUTION_FAILED,
		Chain:     []*mobulav1.ErrorLink{{Payload: part}},
	}), part.GetRefs())
}

// mayYield waits until the reader of a stream allows another item. It returns false if there is no reader any more.
func (s *script) mayYield(yielded int) bool {
	if s.work.op.Backpressure {
		s.block(func() bool { return s.attempt.consumed >= uint64(yielded) })
	}
	return !s.cancelled && s.attempt.consumed < nobodyReads
}

func (s *script) execute(ops []scenario.Op) {
	for i := range ops {
		op := &ops[i]
		target := s.lookUp(op.Target)
		if s.cancelled || op.Target != 0 && target == nil {
			continue
		}
		s.history.counts["operation "+string(op.Kind)]++
		if s.history.event("%v does %v", s.run, op); !op.HasBody() {
			s.process.world.faults.began(op, s.run)
		}
		s.step(op, target)
	}
}

func (s *script) step(op *scenario.Op, target *ref) {
	switch op.Kind {
	case scenario.Put:
		s.put(op)
	case scenario.Task, scenario.Actor, scenario.Call:
		s.submit(op, target)
	case scenario.Group:
		s.createGroup(op)
	case scenario.Get:
		s.get(op, target)
	case scenario.Keep:
		s.keep(op.Target, target)
	case scenario.Drop:
		target.work.dropped = s.history.clock.Now()
		if s.process.drop(s.vars, op.Target); s.incarnation != nil {
			s.process.drop(s.incarnation.state, op.Target)
		}
	case scenario.Lookup:
		s.findActor(op)
	case scenario.Unpickle:
		s.unpickle(op)
	case scenario.Kill, scenario.Cancel, scenario.Remove:
		s.stop(op, target.work)
	case scenario.Describe, scenario.List:
		s.describeGroup(op, target.work)
	case scenario.Sleep:
		s.sleep(op.Duration)
	case scenario.Settle:
		s.job.settling = true
		s.process.await(func() bool { return s.process.world.settled })
	default:
		panic("invariant: unknown operation " + op.Kind)
	}
}

func (s *script) keep(name scenario.Var, r *ref) {
	if r.held {
		s.process.hold(r.object())
	}
	s.assign(s.incarnation.state, name, new(*r))
}

func (s *script) sleep(d time.Duration) {
	if sc := s.process.world.scenario; s.attempt != nil && s.process.node.machine.number == sc.SlowNode {
		d *= time.Duration(sc.Slowdown)
	}
	over := d == 0
	if d != scenario.Forever {
		s.history.sleepsUntil = max(s.history.sleepsUntil, s.history.clock.Now()+d)
	}
	if !over {
		defer time.AfterFunc(d, func() {
			over = true
			s.process.changed.Broadcast()
		}).Stop()
	}
	s.process.await(func() bool { return over || s.cancelled })
}

// block waits until a condition holds or the attempt is cancelled. A task releases its CPU meanwhile.
func (s *script) block(condition func() bool) {
	p, a := s.process, s.attempt
	if condition() {
		return
	}
	if a != nil {
		m := &mobulav1.Blocked{Handle: a.GetHandle()}
		if s.incarnation == nil {
			m.Returned = p.worker.takeQueue(a.lane)
		}
		p.send(mobulav1.FrameKind_FRAME_KIND_BLOCKED, m)
		defer p.send(mobulav1.FrameKind_FRAME_KIND_UNBLOCKED, &mobulav1.Unblocked{Handle: a.GetHandle()})
	}
	p.await(func() bool { return condition() || s.cancelled })
}

// ask sends a query about some work, which may be nil, and waits for the reply.
func (s *script) ask(op *scenario.Op, x *work, q *mobulav1.Query) *mobulav1.Reply {
	s.waiting = &wait{op, x, s.history.clock.Now()}
	defer func() { s.waiting = nil }()
	return s.process.query(q)
}

func (s *script) get(op *scenario.Op, r *ref) {
	s.waiting = &wait{op, r.work, s.history.clock.Now()}
	defer func() { s.waiting = nil }()
	if r.work.op.Items == 0 {
		s.fetch(r.work, r.object())
		return
	}
	p, x, end := s.process, r.work, r.object()
	for read := 0; !r.closed && !s.cancelled && (op.Items == 0 || read < op.Items); read++ {
		next := x.id.Object(r.items + 1)
		s.block(func() bool { return p.objects[next] != nil || !p.objects[end].expected })
		if r.closed = p.objects[next] == nil; r.closed {
			if _, ok := s.fetch(x, end); ok {
				s.history.checkStreamEnd(x, s.run, r.items)
			}
			return
		}
		r.items++
		if item, ok := s.fetch(x, next); ok && item != r.items {
			s.history.report(streamGap, x, "%v has got item %d of %v instead of item %d", s.run, item, x, r.items)
		}
		p.send(mobulav1.FrameKind_FRAME_KIND_CONSUMED, &mobulav1.Consumed{ObjectId: end[:], Items: uint64(r.items)})
	}
}

// fetch waits for an object of some work. It returns the value's item, and false after an error or a cancellation.
func (s *script) fetch(x *work, oid id.Object) (item uint32, ok bool) {
	p := s.process
	p.hold(oid) // Another call of the actor may drop the variable meanwhile.
	defer p.release(oid)
	o := p.objects[oid]
	if s.block(func() bool { return !o.expected }); o.value == nil && !s.cancelled {
		o.expected = true
		defer checkWait(s.history, x, s.run, s.history.clock.Now())
		p.send(mobulav1.FrameKind_FRAME_KIND_GET, &mobulav1.Get{ObjectIds: oid[:]})
		s.block(func() bool { return o.value != nil })
	}
	if s.cancelled {
		return 0, false
	}
	switch {
	case isError(o.value):
		e := errorvalue.Decode(o.value)
		s.history.checkError(x, s.run, e)
		checkFinalError(s.history, x, e.GetKind())
		return 0, false
	case x.op.Items > 0 && oid.Index() == 0: // The node may have made this value itself.
	default:
		item, o.copied = s.unpack(x, decode[mobulav1.Value](o.value)), true
		checkAnswer(s.history, x, item)
	}
	s.history.counts["value"]++
	s.history.event("%v gets %v", s.run, oid)
	return item, true
}
