package kernel_test

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func TestCreditIsGrantedAheadOfNeed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		if d.Welcome.GetCreditBytes() != kernel.CreditWindow || d.Welcome.GetCreditCount() != kernel.CreditCount {
			t.Fatalf("welcome %v", d.Welcome)
		}
		sent := 0
		for range 45 { // more than half of the window
			o := d.Task().Object(0)
			m := &mobulav1.Put{ObjectId: o[:], Value: nodetest.Value(nodetest.Large)}
			sent += m.SizeVT()
			d.Send(m)
		}
		d.Silence()
		if d.Credit == nil || d.Credit.GetBytes() <= kernel.CreditWindow ||
			d.Credit.GetBytes() > uint64(sent)+kernel.CreditWindow ||
			d.Credit.GetCount() > 45+kernel.CreditCount {
			t.Errorf("sent %d bytes, credit %v", sent, d.Credit)
		}
	})
}

func TestSubmissionsAreAcknowledged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		for range 45 {
			d.Submit(f, func(m *mobulav1.Submit) { m.Args = nodetest.Value(nodetest.Large) })
		}
		d.Silence()
		if got := d.Credit.GetAcked(); got < 40 || got > 45 {
			t.Errorf("acknowledged up to %d", got)
		}
	})
}

func TestAFullJobGetsNoCreditUntilItHasRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		// The store is too small to take any of the values.
		w := nodetest.Open(t, func(c *kernel.Config) { c.JobBytes, c.StoreBytes = 1<<20, 64<<10 })
		d, other := w.Driver(), w.Driver()
		o := d.Put(nodetest.Value(nodetest.Large))
		sent := len(nodetest.Value(nodetest.Large)) + 30
		for sent < kernel.CreditWindow-2*len(nodetest.Large) {
			d.Hold(d.Put(nodetest.Value(nodetest.Large)))
			sent += len(nodetest.Value(nodetest.Large)) + 30
		}
		d.Silence()
		if d.Credit != nil {
			t.Fatalf("credit for a full job: %v", d.Credit)
		}
		other.Put(nodetest.Value(nodetest.Large)) // others have their own budget
		other.Silence()
		d.Release(o)
		d.Silence()
		if d.Credit != nil {
			t.Fatalf("credit for a job that is still full: %v", d.Credit)
		}
		w.Locked(func(n *nodetest.Node) {
			for _, s := range n.Loop.AllSessions() {
				for x := range n.Dir.All() {
					for x.HeldBy(s.ID) > 0 && s.Job == kernel.JobOf(x) && x.Live() {
						if err := n.Dir.Release(x, s.ID); err != nil {
							t.Error(err)
						}
					}
				}
			}
		})
		d.Silence()
		if d.Credit.GetBytes() <= kernel.CreditWindow {
			t.Errorf("no credit for a job that has room: %v", d.Credit)
		}
	})
}

func TestFinishedTasksMakeRoomInTheJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.JobTasks = 1 })
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		c := d.Submit(f)
		for range 45 {
			d.Release(d.Put(nodetest.Value(nodetest.Large)))
		}
		d.Silence()
		if d.Credit != nil {
			t.Fatalf("credit beyond the job's number of tasks: %v", d.Credit)
		}
		wk := w.Worker()
		wk.Done(wk.Executes(c), "done")
		d.Result(c, 0)
		d.Silence()
		if d.Credit == nil {
			t.Error("no credit although the task is done")
		}
	})
}

func TestASubmissionBeyondTheCreditEndsTheSession(t *testing.T) {
	t.Parallel()
	for name, overdraw := range map[string]func(*kernel.Session){
		"bytes":  func(s *kernel.Session) { s.Flow.GrantedBytes = s.Flow.ReceivedBytes + 10 },
		"frames": func(s *kernel.Session) { s.Flow.GrantedCount = s.Flow.ReceivedCount },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t, func(c *kernel.Config) { c.JobBytes = 1 })
				d := w.Driver()
				d.Put(nodetest.Value("fills the budget"))
				d.Silence()
				w.Locked(func(n *nodetest.Node) { overdraw(d.SessionAt(n)) })
				d.Put(nodetest.Value("too much"))
				d.CutOff()
				w.Quiescent()
			})
		})
	}
}

func TestResultsBeyondTheClientsCreditAreToldAsReady(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		size := uint64(len(nodetest.Value("0123456789")))
		d := w.Driver(func(h *mobulav1.Hello) { h.ResultCreditBytes = size + 5 })
		f := d.Template(nodetest.AFunction)
		a, b, c := d.Submit(f), d.Submit(f), d.Submit(f)
		wk := w.Worker()
		for _, x := range []nodetest.Call{a, b} {
			wk.Done(wk.Executes(x), "0123456789")
		}
		if got := d.Result(a, 0); got != "0123456789" {
			t.Errorf("first result: %q", got)
		}
		if got := d.Result(b, 0); got != "ready" {
			t.Errorf("result beyond the credit: %q", got)
		}
		d.Get(b.Object(0)) // what was asked for never waits for credit
		if got := d.Answer(b.Object(0)); got != "0123456789" {
			t.Errorf("got %q", got)
		}
		d.Send(&mobulav1.Credit{Bytes: 3*size + 5})
		d.Silence()
		wk.Done(wk.Executes(c), "0123456789")
		if got := d.Result(c, 0); got != "0123456789" {
			t.Errorf("result within new credit: %q", got)
		}
	})
}

func TestWorkersHaveABoundedReserveAboveTheBudget(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.JobBytes = 1 << 20 })
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		c := d.Submit(f)
		wk := w.Worker()
		wk.Executes(c)
		queue := func(p *nodetest.Peer, template uint32) (calls []nodetest.Call) {
			for range 60 { // more than half of the window
				c := p.Submit(template, func(m *mobulav1.Submit) { m.Args = nodetest.Value(nodetest.Large) })
				calls = append(calls, c)
			}
			p.Silence()
			return calls
		}
		queued := queue(d, f)
		for range 41 { // The last put exceeds half of the window.
			wk.Release(wk.Put(nodetest.Value(nodetest.Large)))
		}
		wk.Silence()
		wk.Silence() // Credit follows the answers to the frames of the same read.
		granted := wk.Credit.GetBytes()
		if d.Credit != nil || granted <= kernel.CreditWindow {
			t.Fatalf("the driver has credit %v, and the worker %v", d.Credit, wk.Credit)
		}
		const others = 2 << 20 // With the queued calls, this fills the reserve before the worker needs credit again.
		w.Locked(func(n *nodetest.Node) { d.SessionAt(n).Job.Charge(others) })
		queue(wk, wk.Template(nodetest.AFunction))
		wk.Silence()
		if wk.Credit.GetBytes() != granted {
			t.Fatalf("credit beyond the reserve: %v", wk.Credit)
		}
		w.Locked(func(n *nodetest.Node) { d.SessionAt(n).Job.Refund(others) })
		for _, c := range queued {
			d.Cancel(c, false)
			d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_CANCELLED)
			d.Release(c.Object(0))
		}
		d.Silence()
		wk.Silence()
		if d.Credit != nil || wk.Credit.GetBytes() <= granted {
			t.Errorf("with room in the reserve, the driver has credit %v, and the worker %v", d.Credit, wk.Credit)
		}
	})
}

func TestCreditShrinksWithTheLimitOnTasks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for limit, window := range map[int]uint64{10: 128, 200: 200} {
			d := nodetest.Open(t, func(c *kernel.Config) { c.JobTasks = limit }).Driver()
			if got := d.Welcome.GetCreditCount(); got != window {
				t.Fatalf("a limit of %d tasks gives credit for %d frames, want %d", limit, got, window)
			}
			for range window / 2 {
				d.Put(nodetest.Value("small"))
			}
			d.Silence()
			d.Silence() // Credit follows the answers to the frames of the same read.
			if got, want := d.Credit.GetCount(), window/2+window; got != want {
				t.Errorf("a limit of %d tasks renews the credit to %d frames, want %d", limit, got, want)
			}
		}
	})
}
