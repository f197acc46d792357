package service

import (
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/tests/framework/long"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// The values of these tests are together several times as large as the backlog and a socket's buffer.
const (
	testBacklog = 200_000
	inlineBytes = 90_000
	inlineCount = 40
)

var (
	shortBacklog = withLimits(func(l *limits) { l.backlog = testBacklog })
	inlineText   = strings.Repeat("x", inlineBytes)
)

// localDriver makes a driver one of this machine.
func localDriver(h *mobulav1.Hello) { h.Pid = 1 }

// putMany puts inlineCount inline values.
func (p *peer) putMany() []id.Object {
	objects := make([]id.Object, inlineCount)
	for i := range objects {
		objects[i] = p.put(value(inlineText))
	}
	return objects
}

// answers reads the values of putMany, which must come next and in order.
func (p *peer) answers(objects []id.Object) {
	p.t.Helper()
	for _, o := range objects {
		if got := p.answer(o); got != inlineText {
			p.t.Fatalf("object %v has the value %.40q", o, got)
		}
	}
}

// awaitPostponed waits until the node has postponed answers, and checks that no session has much more than the backlog
// waiting.
func (w *world) awaitPostponed() {
	w.t.Helper()
	wait.UntilMet(w.t, func() string {
		unmet := "no answer is postponed"
		w.locked(func(n *Node) {
			for _, s := range n.loop.allSessions() {
				if len(s.postponed.queue) > 0 {
					unmet = ""
				}
				if got := s.conn.Backlog(); got > testBacklog+2*inlineBytes {
					w.t.Errorf("%d bytes wait for %v", got, s)
					unmet = ""
				}
			}
		})
		return unmet
	})
}

func TestAnswersWaitUntilTheClientReads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, shortBacklog)
		d := w.driver(localDriver)
		objects := d.putMany()
		d.get(objects...)
		w.awaitPostponed()
		d.release(objects...) // The answers still have the values.
		d.answers(objects)
		d.has(0)
	})
}

func TestPostponedAnswersGoWithTheirSession(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, shortBacklog)
		d := w.driver(localDriver)
		d.get(d.putMany()...)
		w.awaitPostponed()
		d.hungUp()
		w.quiescent()
	})
}

func TestAnswersToARemoteDriverWaitForItsCredit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, shortBacklog)
		d := w.driver(func(h *mobulav1.Hello) { h.Pid, h.ResultCreditBytes = 0, inlineBytes })
		objects := d.putMany()
		d.get(objects...)
		const covered = (inlineBytes+testBacklog)/inlineBytes + 1
		d.answers(objects[:covered])
		d.silence()
		d.send(&mobulav1.Credit{Bytes: 64 << 20})
		d.answers(objects[covered:])
	})
}

func TestAnswersToALocalDriverNeedNoCredit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := open(t, shortBacklog).driver(localDriver, func(h *mobulav1.Hello) { h.ResultCreditBytes = 0 })
		objects := d.putMany()
		d.get(objects...)
		d.answers(objects)
	})
}

func TestAnswersWaitBehindAFullCommitBarrier(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, shortBacklog)
		d := w.driver(localDriver)
		objects := d.putMany()
		var s *session
		w.locked(func(n *Node) {
			s = n.loop.session(ownership.Session(d.welcome.GetSessionId()))
			s.held = new(heldFrames)
		})
		d.get(objects...)
		w.awaitPostponed()
		w.n.barrier.sendCommitted(s)
		d.answers(objects)
	})
}

func TestAPeerGetsMoreInlineValuesThanItsBacklog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t, func(here, there *Config) {
			there.Resources.Custom = map[string]int64{"far": unit}
			withLimits(func(l *limits) { l.backlog = 0 })(here)
		})
		d := here.driver(localDriver)
		objects := d.putMany()
		c := d.submit(d.template(aFunction, only("far")), inside(objects...))
		wk := there.worker()
		e := wk.executes(c)
		wk.get(objects...)
		wk.answers(objects)
		wk.done(e, "read")
		d.result(c, 0)
		d.goodbye()
		here.quiescent()
		there.quiescent()
	})
}

func TestAnActorThatIsBehindGetsItsCallsWithoutTheirInlineValues(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, shortBacklog)
		d := w.driver(localDriver)
		actor := d.submit(d.template(anActor))
		wk := w.worker()
		wk.done(wk.executes(actor), "made")
		d.result(actor, 0)
		method, o := d.template(aMethod), d.put(value(inlineText))
		for range inlineCount {
			d.submit(method, on(actor), refs(o))
		}
		d.silence()
		omitted := 0
		for range inlineCount {
			if len(wk.execute().GetResolved()[0].GetValue()) == 0 {
				omitted++
			}
		}
		if omitted == 0 || omitted == inlineCount {
			t.Errorf("%d of %d calls came without their value", omitted, inlineCount)
		}
		wk.get(o)
		wk.answers([]id.Object{o})
	})
}

func TestADriverThatDoesNotReadIsToldWhyItsSessionCloses(t *testing.T) {
	long.Test(t, "it fills a backlog of 256 MiB")
	t.Parallel()
	w := open(t)
	d := w.driver(localDriver)
	w.locked(func(n *Node) {
		s, notice := n.loop.session(ownership.Session(d.welcome.GetSessionId())),
			&mobulav1.Notice{Lines: []string{inlineText}}
		for range wire.DefaultOutMax/inlineBytes + 100 {
			n.loop.send(s, mobulav1.FrameKind_FRAME_KIND_NOTICE, notice)
		}
	})
	kind, payload, err := d.next()
	for err == nil && kind == mobulav1.FrameKind_FRAME_KIND_NOTICE {
		kind, payload, err = d.next()
	}
	var goodbye mobulav1.Goodbye
	if err != nil || goodbye.UnmarshalVT(payload) != nil ||
		!strings.Contains(goodbye.GetError().GetMessage(), "more than 256 MiB") {
		t.Errorf("the last frame is %v, %v: %v", kind, &goodbye, err)
	}
	d.cutOff()
	w.quiescent()
}

func TestATaskSaysThatItsWorkerDidNotRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		c := d.submit(d.template(aFunction, options(func(o *mobulav1.Options) { o.MaxRetries = new(int32) })))
		wk := w.worker()
		wk.executes(c)
		w.locked(func(n *Node) { n.workers.get(wk.process.spec.Worker).session.conn.Fail(wire.ErrSlowPeer) })
		wk.crash()
		if got := d.failure(c, mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED).GetMessage(); !strings.Contains(got,
			"waiting for the worker to read") {
			t.Errorf("the error is %q", got)
		}
	})
}

// withSlowLink calls produce while the link from a node to its only peer sends nothing, and waits until results are
// postponed.
func (w *world) withSlowLink(produce func()) {
	w.t.Helper()
	var s *session
	w.locked(func(n *Node) {
		l, _ := onlyLink(n)
		s, l.session.held = l.session, new(heldFrames)
	})
	produce()
	w.locked(func(n *Node) {
		if s.held.bytes > testBacklog+2*inlineBytes {
			w.t.Errorf("%d bytes wait for the peer", s.held.bytes)
		}
		if blockers, _ := n.drainer.blockers(0, 0); !strings.Contains(strings.Join(blockers, ", "), "have not read") {
			w.t.Errorf("a drain waits only for %q", blockers)
		}
	})
	w.n.barrier.sendCommitted(s)
}

func TestTheResultsOfAnActorWaitForTheirLinkAndPrecedeItsDeath(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := openTwo(t, onlyThere, func(_, there *Config) { shortBacklog(there) })
		d := here.driver(localDriver)
		actor := d.submit(d.template(anActor, options(farActor)))
		wk := there.worker()
		wk.done(wk.executes(actor), "made")
		d.result(actor, 0)
		method := d.template(aMethod)
		calls, running := make([]call, inlineCount), make([]*mobulav1.Execute, inlineCount)
		for i := range calls {
			calls[i] = d.submit(method, on(actor))
			running[i] = wk.executes(calls[i])
		}
		last := len(calls) - 1
		there.withSlowLink(func() {
			for _, e := range running[:last] {
				wk.done(e, inlineText)
			}
			wk.silence()
			wk.crash()
		})
		for _, c := range calls[:last] {
			if got := d.result(c, 0); got != inlineText {
				t.Fatalf("call %d has the result %.40q", c.GetSequence(), got)
			}
		}
		d.failure(calls[last], mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED)
		d.goodbye()
		here.quiescent()
		there.quiescent()
	})
}

func TestTheItemsOfAStreamWaitForTheirLinkAndPrecedeItsEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const items = 6
		here, there := openTwo(t, onlyThere, func(_, there *Config) { shortBacklog(there) })
		d := here.driver(localDriver)
		c := d.submit(d.template(aFunction, only("far"), options(func(o *mobulav1.Options) { o.Streaming = true })))
		wk := there.worker()
		e := wk.executes(c)
		there.withSlowLink(func() {
			for i := range uint32(items) {
				wk.send(&mobulav1.Yield{Handle: e.GetHandle(), Index: i + 1, Value: value(inlineText)})
			}
			wk.done(e, "end")
			wk.silence()
		})
		for i := range uint32(items) {
			d.result(c, i+1)
		}
		d.result(c, 0)
		d.goodbye()
		here.quiescent()
		there.quiescent()
	})
}
