package lifecycle

import (
	"slices"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// routed is one node's record of an actor, with an executor that only notes what it is sent.
type routed struct {
	*world
	test     *testing.T
	actor    *Actor
	executor *Executor
	sent     []int // the numbers of the calls that were sent since the last check
	reroutes int
}

var linkClosed = &mobulav1.ErrorValue{Message: "the link has closed"}

func asIs(cause *mobulav1.ErrorValue) *mobulav1.ErrorValue { return cause }

// newCallerNode returns a route to another node's actor.
func newCallerNode(t *testing.T) *routed {
	t.Helper()
	a := new(instance)
	a.InitRemote(a)
	r := &routed{world: newWorld(t, scheduler.Shared), test: t, actor: &a.Actor}
	r.route(1)
	return r
}

// newHostNode returns a concurrent actor whose calls all come from a peer.
func newHostNode(t *testing.T) *routed {
	t.Helper()
	a, w := new(instance), newWorld(t, scheduler.Shared)
	w.creation.Class.Capacity, w.l.cfg.FromPeer = 4, func(*Task) bool { return true }
	r := &routed{world: w, test: t, actor: &a.Actor, executor: new(Executor)}
	creation := w.newTask(&w.creation)
	a.Init(&creation.Task, a)
	w.l.Finished(&creation.Task, r.executor, 0)
	w.tasks = nil
	return r
}

func (r *routed) route(incarnation uint32) {
	r.executor = new(Executor)
	r.executor.InitRemote()
	r.l.Routing().Routed(r.actor, r.executor, incarnation, 0, asIs, 0)
	r.drain()
}

func (r *routed) drain() {
	for e, ok := r.l.Next(); ok; e, ok = r.l.Next() {
		s := r.tasks[:0]
		if i := slices.IndexFunc(r.tasks, func(s *submission) bool { return &s.Task == e.Task }); i >= 0 {
			s = r.tasks[i:]
		}
		switch e.Kind {
		case Send:
			r.sent, e.Task.Run = append(r.sent, s[0].number), 1
		case Fail:
			s[0].outcome = e.Error
		case Reroute:
			r.reroutes++
		default:
		}
	}
}

func (r *routed) callWith(retries int32) *submission {
	spec := r.call
	spec.Retries = retries
	t := r.newTask(&spec)
	r.l.Call(r.actor, Caller{}, &t.Task, 0)
	r.drain()
	return t
}

func (r *routed) peerCall(incarnation uint32, earlier *Task) *submission {
	t := r.newTask(&r.call)
	r.l.Routing().PeerCall(r.actor, Caller{}, &t.Task, earlier,
		&mobulav1.Submit{Incarnation: incarnation, CallerRetries: true}, 0)
	r.drain()
	return t
}

func (r *routed) raise(t *submission) {
	r.l.Returned(&t.Task, 1, 0)
	r.l.Failed(&t.Task, &mobulav1.ErrorValue{Message: "raised"}, true, 0)
}

func (r *routed) expectSent(want ...int) {
	r.test.Helper()
	if r.drain(); !slices.Equal(r.sent, want) {
		r.test.Fatalf("the calls %v were sent, want %v", r.sent, want)
	}
	r.sent = nil
}

func TestReturnedCallsAreSentAgainInOrderOnceAllAreBack(t *testing.T) {
	t.Parallel()
	r := newCallerNode(t)
	first, second := r.callWith(1), r.callWith(0)
	r.expectSent(0, 1)
	r.l.Routing().CallReturned(&second.Task, nil, 0)
	r.callWith(0)
	if r.expectSent(); r.reroutes != 0 {
		t.Fatal("a new route is wanted while a call is in flight")
	}
	r.l.Routing().CallReturned(&first.Task, linkClosed, 0)
	if r.drain(); r.reroutes != 1 || !r.actor.NeedsRoute() {
		t.Fatal("no new route is wanted")
	}
	r.l.Routing().Suspend(r.actor, nil, 0)
	r.route(2)
	if r.expectSent(0, 1, 2); first.Attempt() != 2 || second.Attempt() != 1 || r.actor.Route() != 2 {
		t.Errorf("the attempts are %d and %d, on route %d", first.Attempt(), second.Attempt(), r.actor.Route())
	}
}

func TestACallOnAClosedLinkUsesARetryOnlyOnceItsActorIsFound(t *testing.T) {
	t.Parallel()
	r := newCallerNode(t)
	once, twice := r.callWith(0), r.callWith(1)
	r.l.Routing().Suspend(r.actor, linkClosed, 0)
	if r.expectSent(0, 1); once.Done() {
		t.Fatal("a call has failed before its actor's fate is known")
	}
	r.route(1)
	if r.expectSent(1); once.outcome != linkClosed || twice.HasRetries() {
		t.Errorf("the first call has the outcome %v, and the second has %d retries", once.outcome, twice.retries)
	}
}

func TestEachPeriodWithoutARouteCostsACallOneRetry(t *testing.T) {
	t.Parallel()
	r, unreachable := newCallerNode(t), &mobulav1.ErrorValue{Message: "unreachable"}
	r.callWith(0)
	r.callWith(1)
	r.l.Routing().Suspend(r.actor, linkClosed, 0)
	r.callWith(0)
	r.callWith(1)
	r.callWith(-1)
	for period, want := range [][]int{{0, 2}, {0, 1, 2, 3}, {0, 1, 2, 3}} {
		r.l.Routing().Unreached(r.actor, unreachable, 0)
		r.drain()
		var failed []int
		for _, call := range r.tasks {
			if call.outcome == unreachable {
				failed = append(failed, call.number)
			}
		}
		if !slices.Equal(failed, want) || r.actor.Waiting() != len(r.tasks)-len(want) {
			t.Fatalf("after period %d, the calls %v have failed and %d wait, want %v failed", period, failed,
				r.actor.Waiting(), want)
		}
	}
	r.route(1)
	r.expectSent(0, 1, 4)
}

func TestOnlyTheCallersNodeCountsAPeriodWithoutTheActor(t *testing.T) {
	t.Parallel()
	host := newHostNode(t)
	host.l.Routing().HoldCalls(host.actor, true, 0)
	call := host.peerCall(1, nil)
	host.l.Routing().Unreached(host.actor, linkClosed, 0)
	if host.expectSent(); call.Returned() != mobulav1.CallReturn_CALL_RETURN_INTERRUPTED {
		t.Errorf("the host has ended the call with %v", call.Returned())
	}
}

func TestOnlyTheCallersNodeRetriesAnException(t *testing.T) {
	t.Parallel()
	host := newHostNode(t)
	there := host.peerCall(1, nil)
	host.raise(there)
	if host.expectSent(0); there.Returned() != mobulav1.CallReturn_CALL_RETURN_RETRYABLE {
		t.Errorf("the host has ended the call with %v", there.Returned())
	}
	r := newCallerNode(t)
	here := r.callWith(1)
	r.raise(here)
	r.expectSent(0, 0)
	r.raise(here)
	if r.expectSent(); here.outcome.GetMessage() != "raised" {
		t.Errorf("the outcome is %v", here.outcome)
	}
}

func TestAHostRefusesACallForAnotherIncarnation(t *testing.T) {
	t.Parallel()
	host := newHostNode(t)
	call := host.peerCall(2, nil)
	if host.expectSent(); call.Returned() != mobulav1.CallReturn_CALL_RETURN_REFUSED {
		t.Errorf("the host has ended the call with %v", call.Returned())
	}
}

func TestARetryWaitsForItsEarlierAttemptAndLetsLaterCallsPass(t *testing.T) {
	t.Parallel()
	host := newHostNode(t)
	earlier := host.peerCall(1, nil)
	host.peerCall(1, &earlier.Task)
	host.peerCall(1, nil)
	host.expectSent(0, 2)
	host.l.Returned(&earlier.Task, 1, 0)
	host.l.Finished(&earlier.Task, host.executor, 0)
	host.expectSent(1)
}

func TestWaitingRetriesEndWithTheirLinkOrTheirActor(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*routed){
		"the link closes": func(r *routed) {
			r.l.Routing().RefuseQueued(r.actor, func(t *Task) bool { return t != &r.tasks[1].Task }, 0)
			r.l.Fail(&r.tasks[1].Task, linkClosed, 0)
		},
		"the actor crashes": func(r *routed) { r.l.crashed(r.actor, linkClosed) },
		"the actor dies":    func(r *routed) { r.l.TerminateActor(r.actor, linkClosed, false, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			host := newHostNode(t)
			earlier := host.peerCall(1, nil)
			for range 4 {
				host.peerCall(1, &earlier.Task)
			}
			end(host)
			if host.expectSent(0); host.actor.Waiting() != 0 ||
				slices.ContainsFunc(host.tasks[1:], func(s *submission) bool { return !s.Done() }) {
				t.Errorf("%d calls still wait", host.actor.Waiting())
			}
		})
	}
}

func TestMovedCallsKeepTheirOrder(t *testing.T) {
	t.Parallel()
	r, next := newCallerNode(t), new(instance)
	next.InitRemote(next)
	r.callWith(1)
	r.l.Routing().Suspend(r.actor, linkClosed, 0)
	r.callWith(0)
	r.l.Routing().MoveCalls(r.actor, func(*Task) *Actor { return &next.Actor },
		func(*Task) Caller { return Caller{} }, asIs, 0)
	if r.expectSent(0); r.actor.HasCalls() {
		t.Error("the old record still has calls")
	}
	r.actor = &next.Actor
	r.route(1)
	r.expectSent(0, 1)
}
