package service

import (
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Credit, in both directions.

// large is an argument or a value that is nearly too long to be inline.
var large = strings.Repeat("x", 100<<10)

func TestCreditIsGrantedAheadOfNeed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		if d.welcome.GetCreditBytes() != creditWindow || d.welcome.GetCreditCount() != creditCount {
			t.Fatalf("welcome %v", d.welcome)
		}
		sent := 0
		for range 45 { // more than half of the window
			o := d.task().Object(0)
			m := &mobulav1.Put{ObjectId: o[:], Value: value(large)}
			sent += m.SizeVT()
			d.send(m)
		}
		d.silence()
		if d.credit == nil || d.credit.GetBytes() <= creditWindow || d.credit.GetBytes() > uint64(sent)+creditWindow ||
			d.credit.GetCount() > 45+creditCount {
			t.Errorf("sent %d bytes, credit %v", sent, d.credit)
		}
	})
}

func TestSubmissionsAreAcknowledged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d := w.driver()
		f := d.template(aFunction)
		for range 45 {
			d.submit(f, func(m *mobulav1.Submit) { m.Args = value(large) })
		}
		d.silence()
		if got := d.credit.GetAcked(); got < 40 || got > 45 {
			t.Errorf("acknowledged up to %d", got)
		}
	})
}

func TestAFullJobGetsNoCreditUntilItHasRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		// The store is too small to take any of the values.
		w := open(t, func(c *Config) { c.JobBytes, c.StoreBytes = 1<<20, 64<<10 })
		d, other := w.driver(), w.driver()
		o := d.put(value(large))
		sent := len(value(large)) + 30
		for sent < creditWindow-2*len(large) {
			d.hold(d.put(value(large)))
			sent += len(value(large)) + 30
		}
		d.silence()
		if d.credit != nil {
			t.Fatalf("credit for a full job: %v", d.credit)
		}
		other.put(value(large)) // others have their own budget
		other.silence()
		d.release(o)
		d.silence()
		if d.credit != nil {
			t.Fatalf("credit for a job that is still full: %v", d.credit)
		}
		w.locked(func(n *Node) {
			for _, s := range n.loop.sessions {
				for x := range n.dir.All() {
					for x.HeldBy(s.id) > 0 && s.job == jobOf(x) && x.Live() {
						if err := n.dir.Release(x, s.id); err != nil {
							t.Error(err)
						}
					}
				}
			}
		})
		d.silence()
		if d.credit.GetBytes() <= creditWindow {
			t.Errorf("no credit for a job that has room: %v", d.credit)
		}
	})
}

func TestFinishedTasksMakeRoomInTheJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, func(c *Config) { c.JobTasks = 1 })
		d := w.driver()
		f := d.template(aFunction)
		c := d.submit(f)
		for range 45 {
			d.release(d.put(value(large)))
		}
		d.silence()
		if d.credit != nil {
			t.Fatalf("credit beyond the job's number of tasks: %v", d.credit)
		}
		wk := w.worker()
		wk.done(wk.executes(c), "done")
		d.result(c, 0)
		d.silence()
		if d.credit == nil {
			t.Error("no credit although the task is done")
		}
	})
}

func TestASubmissionBeyondTheCreditEndsTheSession(t *testing.T) {
	t.Parallel()
	for name, overdraw := range map[string]func(*session){
		"bytes":  func(s *session) { s.flow.grantedBytes = s.flow.receivedBytes + 10 },
		"frames": func(s *session) { s.flow.grantedCount = s.flow.receivedCount },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := open(t, func(c *Config) { c.JobBytes = 1 })
				d := w.driver()
				d.put(value("fills the budget"))
				d.silence()
				w.locked(func(n *Node) { overdraw(n.loop.sessions[1]) })
				d.put(value("too much"))
				d.cutOff()
				w.quiescent()
			})
		})
	}
}

func TestResultsBeyondTheClientsCreditAreToldAsReady(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		size := uint64(len(value("0123456789")))
		d := w.driver(func(h *mobulav1.Hello) { h.ResultCreditBytes = size + 5 })
		f := d.template(aFunction)
		a, b, c := d.submit(f), d.submit(f), d.submit(f)
		wk := w.worker()
		for _, x := range []call{a, b} {
			wk.done(wk.executes(x), "0123456789")
		}
		if got := d.result(a, 0); got != "0123456789" {
			t.Errorf("first result: %q", got)
		}
		if got := d.result(b, 0); got != "ready" {
			t.Errorf("result beyond the credit: %q", got)
		}
		d.get(b.object(0)) // what was asked for never waits for credit
		if got := d.answer(b.object(0)); got != "0123456789" {
			t.Errorf("got %q", got)
		}
		d.send(&mobulav1.Credit{Bytes: 3*size + 5})
		d.silence()
		wk.done(wk.executes(c), "0123456789")
		if got := d.result(c, 0); got != "0123456789" {
			t.Errorf("result within new credit: %q", got)
		}
	})
}

func TestWorkersHaveABoundedReserveAboveTheBudget(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, func(c *Config) { c.JobBytes = 1 << 20 })
		d := w.driver()
		f := d.template(aFunction)
		c := d.submit(f)
		wk := w.worker()
		wk.executes(c)
		queue := func(p *peer, template uint32) (calls []call) {
			for range 60 { // more than half of the window
				calls = append(calls, p.submit(template, func(m *mobulav1.Submit) { m.Args = value(large) }))
			}
			p.silence()
			return calls
		}
		queued := queue(d, f)
		for range 41 { // The last put exceeds half of the window.
			wk.release(wk.put(value(large)))
		}
		wk.silence()
		wk.silence() // Credit follows the answers to the frames of the same read.
		granted := wk.credit.GetBytes()
		if d.credit != nil || granted <= creditWindow {
			t.Fatalf("the driver has credit %v, and the worker %v", d.credit, wk.credit)
		}
		const others = 2 << 20 // With the queued calls, this fills the reserve before the worker needs credit again.
		w.locked(func(n *Node) { n.loop.sessions[1].job.charge(others) })
		queue(wk, wk.template(aFunction))
		wk.silence()
		if wk.credit.GetBytes() != granted {
			t.Fatalf("credit beyond the reserve: %v", wk.credit)
		}
		w.locked(func(n *Node) { n.loop.sessions[1].job.refund(others) })
		for _, c := range queued {
			d.cancel(c, false)
			d.failure(c, mobulav1.ErrorKind_ERROR_KIND_CANCELLED)
			d.release(c.object(0))
		}
		d.silence()
		wk.silence()
		if d.credit != nil || wk.credit.GetBytes() <= granted {
			t.Errorf("with room in the reserve, the driver has credit %v, and the worker %v", d.credit, wk.credit)
		}
	})
}

func TestCreditShrinksWithTheLimitOnTasks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for limit, window := range map[int]uint64{10: 128, 200: 200} {
			d := open(t, func(c *Config) { c.JobTasks = limit }).driver()
			if got := d.welcome.GetCreditCount(); got != window {
				t.Fatalf("a limit of %d tasks gives credit for %d frames, want %d", limit, got, window)
			}
			for range window / 2 {
				d.put(value("small"))
			}
			d.silence()
			d.silence() // Credit follows the answers to the frames of the same read.
			if got, want := d.credit.GetCount(), window/2+window; got != want {
				t.Errorf("a limit of %d tasks renews the credit to %d frames, want %d", limit, got, want)
			}
		}
	})
}
