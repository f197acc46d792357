package objects_test

import (
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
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
	shortBacklog = nodetest.WithLimits(func(l *kernel.Limits) { l.Backlog = testBacklog })
	inlineText   = strings.Repeat("x", inlineBytes)
)

// localDriver makes a driver one of this machine.
func localDriver(h *mobulav1.Hello) { h.Pid = 1 }

// putMany puts inlineCount inline values.
func putMany(p *nodetest.Peer) []id.Object {
	ids := make([]id.Object, inlineCount)
	for i := range ids {
		ids[i] = p.Put(nodetest.Value(inlineText))
	}
	return ids
}

// answers reads the values of putMany, which must come next and in order.
func answers(p *nodetest.Peer, ids []id.Object) {
	p.T.Helper()
	for _, o := range ids {
		if got := p.Answer(o); got != inlineText {
			p.T.Fatalf("object %v has the value %.40q", o, got)
		}
	}
}

// awaitPostponed waits until the node has postponed answers, and checks that no session has much more than the backlog
// waiting.
func awaitPostponed(w *nodetest.World) {
	w.T.Helper()
	wait.UntilMet(w.T, func() string {
		unmet := "no answer is postponed"
		w.Locked(func(n *nodetest.Node) {
			for _, s := range n.Loop.AllSessions() {
				if objects.CountPostponed(s) > 0 {
					unmet = ""
				}
				if got := s.Conn.Backlog(); got > testBacklog+2*inlineBytes {
					w.T.Errorf("%d bytes wait for %v", got, s)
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
		w := nodetest.Open(t, shortBacklog)
		d := w.Driver(localDriver)
		ids := putMany(d)
		d.Get(ids...)
		awaitPostponed(w)
		d.Release(ids...) // The answers still have the values.
		answers(d, ids)
		d.Has(0)
	})
}

func TestPostponedAnswersGoWithTheirSession(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, shortBacklog)
		d := w.Driver(localDriver)
		d.Get(putMany(d)...)
		awaitPostponed(w)
		d.HungUp()
		w.Quiescent()
	})
}

func TestAnswersToARemoteDriverWaitForItsCredit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, shortBacklog)
		d := w.Driver(func(h *mobulav1.Hello) { h.Pid, h.ResultCreditBytes = 0, inlineBytes })
		ids := putMany(d)
		d.Get(ids...)
		const covered = (inlineBytes+testBacklog)/inlineBytes + 1
		answers(d, ids[:covered])
		d.Silence()
		d.Send(&mobulav1.Credit{Bytes: 64 << 20})
		answers(d, ids[covered:])
	})
}

func TestAnswersToALocalDriverNeedNoCredit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		d := nodetest.Open(t, shortBacklog).Driver(localDriver, func(h *mobulav1.Hello) { h.ResultCreditBytes = 0 })
		ids := putMany(d)
		d.Get(ids...)
		answers(d, ids)
	})
}

func TestAnswersWaitBehindAFullCommitBarrier(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.OpenWithCluster(t, shortBacklog)
		d := w.Driver(localDriver)
		ids := putMany(d)
		d.Silence()
		commit := w.Control.Hold()
		w.Locked(func(n *nodetest.Node) {
			n.Recorder.Record(kernel.PutKeyCommand("tests", "k", nil, 0), nil)
			n.Barrier.Hold(n.Loop.Session(ownership.Session(d.Welcome.GetSessionId())))
		})
		d.Get(ids...)
		awaitPostponed(w)
		commit()
		answers(d, ids)
	})
}

func TestAPeerGetsMoreInlineValuesThanItsBacklog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t, func(here, there *kernel.Config) {
			there.Resources.Custom = map[string]int64{"far": kernel.Unit}
			nodetest.WithLimits(func(l *kernel.Limits) { l.Backlog = 0 })(here)
		})
		d := here.Driver(localDriver)
		ids := putMany(d)
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far")), nodetest.Inside(ids...))
		wk := there.Worker()
		e := wk.Executes(c)
		wk.Get(ids...)
		answers(wk, ids)
		wk.Done(e, "read")
		d.Result(c, 0)
		d.Goodbye()
		here.Quiescent()
		there.Quiescent()
	})
}

func TestAnActorThatIsBehindGetsItsCallsWithoutTheirInlineValues(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, shortBacklog)
		d := w.Driver(localDriver)
		actor := d.Submit(d.Template(nodetest.AnActor))
		wk := w.Worker()
		wk.Done(wk.Executes(actor), "made")
		d.Result(actor, 0)
		method, o := d.Template(nodetest.AMethod), d.Put(nodetest.Value(inlineText))
		for range inlineCount {
			d.Submit(method, nodetest.On(actor), nodetest.Refs(o))
		}
		d.Silence()
		omitted := 0
		for range inlineCount {
			if len(wk.Execute().GetResolved()[0].GetValue()) == 0 {
				omitted++
			}
		}
		if omitted == 0 || omitted == inlineCount {
			t.Errorf("%d of %d calls came without their value", omitted, inlineCount)
		}
		wk.Get(o)
		answers(wk, []id.Object{o})
	})
}

func TestADriverThatDoesNotReadIsToldWhyItsSessionCloses(t *testing.T) {
	long.Test(t, "it fills a backlog of 256 MiB")
	t.Parallel()
	w := nodetest.Open(t)
	d := w.Driver(localDriver)
	w.Locked(func(n *nodetest.Node) {
		s := n.Loop.Session(ownership.Session(d.Welcome.GetSessionId()))
		notice := &mobulav1.Notice{Lines: []string{inlineText}}
		for range wire.DefaultOutMax/inlineBytes + 100 {
			n.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_NOTICE, notice)
		}
	})
	kind, payload, err := d.Next()
	for err == nil && kind == mobulav1.FrameKind_FRAME_KIND_NOTICE {
		kind, payload, err = d.Next()
	}
	var goodbye mobulav1.Goodbye
	if err != nil || goodbye.UnmarshalVT(payload) != nil ||
		!strings.Contains(goodbye.GetError().GetMessage(), "more than 256 MiB") {
		t.Errorf("the last frame is %v, %v: %v", kind, &goodbye, err)
	}
	d.CutOff()
	w.Quiescent()
}

func TestATaskSaysThatItsWorkerDidNotRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.NoRetries))
		wk := w.Worker()
		wk.Executes(c)
		w.Locked(func(n *nodetest.Node) { n.Workers.Get(wk.Process.Spec.Worker).Session.Conn.Fail(wire.ErrSlowPeer) })
		wk.Crash()
		got := d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED).GetMessage()
		if !strings.Contains(got, "waiting for the worker to read") {
			t.Errorf("the error is %q", got)
		}
	})
}

// withSlowLink calls produce while the link from a node to its only peer sends nothing, and checks that results are
// postponed.
func withSlowLink(w *nodetest.World, produce func()) {
	w.T.Helper()
	var s *kernel.Session
	commit := w.Control.HoldCommands()
	w.Locked(func(n *nodetest.Node) {
		s = nodetest.OnlyLink(n).Session
		n.Recorder.Record(kernel.PutKeyCommand("tests", "k", nil, 0), nil)
		n.Barrier.Hold(s)
	})
	produce()
	w.Locked(func(n *nodetest.Node) {
		if s.Held.Bytes > testBacklog+2*inlineBytes {
			w.T.Errorf("%d bytes wait for the peer", s.Held.Bytes)
		}
		if objects.CountPostponed(s) == 0 {
			w.T.Error("no result is postponed")
		}
	})
	commit()
}

func TestTheResultsOfAnActorWaitForTheirLinkAndPrecedeItsDeath(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t, nodetest.OnlyThere, func(_, there *kernel.Config) { shortBacklog(there) })
		d := here.Driver(localDriver)
		actor := d.Submit(d.Template(nodetest.AnActor, nodetest.Options(nodetest.FarActor)))
		wk := there.Worker()
		wk.Done(wk.Executes(actor), "made")
		d.Result(actor, 0)
		method := d.Template(nodetest.AMethod)
		calls, running := make([]nodetest.Call, inlineCount), make([]*mobulav1.Execute, inlineCount)
		for i := range calls {
			calls[i] = d.Submit(method, nodetest.On(actor))
			running[i] = wk.Executes(calls[i])
		}
		last := len(calls) - 1
		withSlowLink(there, func() {
			for _, e := range running[:last] {
				wk.Done(e, inlineText)
			}
			wk.Silence()
			wk.Crash()
		})
		for _, c := range calls[:last] {
			if got := d.Result(c, 0); got != inlineText {
				t.Fatalf("call %d has the result %.40q", c.GetSequence(), got)
			}
		}
		d.Failure(calls[last], mobulav1.ErrorKind_ERROR_KIND_ACTOR_DIED)
		d.Goodbye()
		here.Quiescent()
		there.Quiescent()
	})
}

func TestTheItemsOfAStreamWaitForTheirLinkAndPrecedeItsEnd(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const items = 6
		here, there := nodetest.OpenTwo(t, nodetest.OnlyThere, func(_, there *kernel.Config) { shortBacklog(there) })
		d := here.Driver(localDriver)
		streaming := nodetest.Options(func(o *mobulav1.Options) { o.Streaming = true })
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far"), streaming))
		wk := there.Worker()
		e := wk.Executes(c)
		withSlowLink(there, func() {
			for i := range uint32(items) {
				wk.Send(&mobulav1.Yield{Handle: e.GetHandle(), Index: i + 1, Value: nodetest.Value(inlineText)})
			}
			wk.Done(e, "end")
			wk.Silence()
		})
		for i := range uint32(items) {
			d.Result(c, i+1)
		}
		d.Result(c, 0)
		d.Goodbye()
		here.Quiescent()
		there.Quiescent()
	})
}

func TestADrainWaitsForResultsThatAPeerHasNotRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t, nodetest.OnlyThere, func(_, there *kernel.Config) { shortBacklog(there) })
		d := here.Driver(localDriver)
		streaming := nodetest.Options(func(o *mobulav1.Options) { o.Streaming = true })
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("far"), streaming))
		wk := there.Worker()
		e := wk.Executes(c)
		withSlowLink(there, func() {
			for i := range uint32(6) {
				wk.Send(&mobulav1.Yield{Handle: e.GetHandle(), Index: i + 1, Value: nodetest.Value(inlineText)})
			}
			wk.Done(e, "end")
			wk.Silence()
			there.Locked(func(n *nodetest.Node) { n.Drainer.Begin("a test") })
			r, err := there.N.Drainer.Drain(t.Context(), "a test")
			if err != nil || !strings.Contains(strings.Join(r.GetHeld(), ", "), "have not read") {
				t.Errorf("a drain waits only for %q, %v", r.GetHeld(), err)
			}
		})
	})
}
