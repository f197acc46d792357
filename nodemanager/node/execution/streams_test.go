package execution_test

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
)

func TestItemsArriveWhileTheirTaskRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, wk := w.PythonDriver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Streaming))
		e := wk.Executes(c)
		for i, item := range []string{"a", "b"} {
			wk.Yield(e, uint32(i+1), item)
			if got := d.Result(c, uint32(i+1)); got != item {
				t.Error(got)
			}
		}
		wk.Done(e, "2")
		if got := d.Result(c, 0); got != "2" {
			t.Error(got)
		}
		d.Release(c.Object(1))
		d.Get(c.Object(1))
		if got := d.Answer(c.Object(1)); got != "ERROR_KIND_OBJECT_LOST" {
			t.Error(got)
		}
		d.Get(c.Object(2))
		if got := d.Answer(c.Object(2)); got != "b" {
			t.Error(got)
		}
		d.Release(c.Object(0), c.Object(2))
		d.Has(0)
	})
}

func TestAnItemMayBeAnArgument(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.Resources.CPUs = 2 * kernel.Unit })
		d, wk := w.PythonDriver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Streaming))
		e := wk.Executes(c)
		wk.Yield(e, 1, "item")
		d.Result(c, 1)
		f := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython), nodetest.Refs(c.Object(1)))
		other := w.PythonWorker()
		x := other.Executes(f)
		if got := nodetest.Text(x.GetResolved()[0].GetValue()); got != "item" {
			t.Error(got)
		}
	})
}

func TestAStreamFailsWhenItsWorkerCrashes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, wk := w.PythonDriver()
		none := int32(0)
		c := d.Submit(
			d.Template(nodetest.AFunction, nodetest.Streaming,
				nodetest.Options(func(o *mobulav1.Options) { o.MaxRetries = &none })),
		)
		e := wk.Executes(c)
		wk.Yield(e, 1, "a")
		d.Result(c, 1)
		wk.Crash()
		d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED)
		d.Get(c.Object(1))
		if got := d.Answer(c.Object(1)); got != "a" {
			t.Error(got)
		}
		d.Goodbye()
		w.Quiescent()
	})
}

func TestARetriedStreamKeepsItsItems(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, wk := w.PythonDriver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Streaming))
		e := wk.Executes(c)
		wk.Yield(e, 1, "a")
		wk.Yield(e, 2, "b")
		d.Result(c, 1)
		d.Result(c, 2)
		d.Release(c.Object(1)) // it has been read
		wk.Crash()
		wk = w.PythonWorker()
		e = wk.Executes(c)
		if e.GetAttempt() != 2 {
			t.Errorf("attempt %d", e.GetAttempt())
		}
		for i, item := range []string{"other a", "other b", "c"} {
			wk.Yield(e, uint32(i+1), item)
		}
		if got := d.Result(c, 3); got != "c" {
			t.Error(got)
		}
		d.Get(c.Object(2))
		if got := d.Answer(c.Object(2)); got != "b" {
			t.Error(got)
		}
		wk.Done(e, "3")
		d.Result(c, 0)
		d.Release(c.Object(0), c.Object(2), c.Object(3))
		d.Has(0)
	})
}

func TestACancelledStreamFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, wk := w.PythonDriver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Streaming))
		e := wk.Executes(c)
		wk.Yield(e, 1, "a")
		d.Result(c, 1)
		o := c.Object(1)
		d.Send(&mobulav1.Cancel{ObjectId: o[:]}) // any ref of the stream will do
		nodetest.Expect[*mobulav1.CancelTask](wk)
		wk.Failed(e)
		d.Failure(c, nodetest.Cancelled)
	})
}

func TestTheProducerIsToldWhatWasRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, wk := w.PythonDriver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Streaming,
			nodetest.Options(func(o *mobulav1.Options) { o.GeneratorBackpressure = 1 })))
		e := wk.Executes(c)
		wk.Yield(e, 1, "a")
		d.Result(c, 1)
		o := c.Object(0)
		d.Send(&mobulav1.Consumed{ObjectId: o[:], Items: 1})
		if m := nodetest.Expect[*mobulav1.Consumed](wk); m.GetHandle() != e.GetHandle() || m.GetItems() != 1 {
			t.Error(m)
		}
		wk.Crash() // the next attempt is told at once
		wk = w.PythonWorker()
		e = wk.Executes(c)
		if m := nodetest.Expect[*mobulav1.Consumed](wk); m.GetHandle() != e.GetHandle() || m.GetItems() != 1 {
			t.Error(m)
		}
	})
}

func TestItemsWithoutAReaderAreDropped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, wk := w.PythonDriver()
		parent := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython))
		p := wk.Executes(parent)
		child := wk.Submit(wk.Template(nodetest.AFunction, nodetest.Streaming))
		wk.Send(&mobulav1.Blocked{Handle: p.GetHandle()})
		other := w.PythonWorker()
		e := other.Executes(child)
		wk.HungUp() // the submitter exits
		if m := nodetest.Expect[*mobulav1.Consumed](other); m.GetItems() != lifecycle.ReadStopped {
			t.Error(m)
		}
		other.Yield(e, 1, "for nobody")
		other.Done(e, "1")
		other.Silence()
		w.Locked(func(n *nodetest.Node) {
			if n.Dir.Lookup(child.Object(1)) != nil {
				t.Error("an item is left")
			}
		})
	})
}

// expectAbandoned receives the frame that tells a producer that its stream has no reader.
func expectAbandoned(t *testing.T, wk *nodetest.Peer) {
	t.Helper()
	if m := nodetest.Expect[*mobulav1.Consumed](wk); m.GetItems() != lifecycle.ReadAbandoned {
		t.Errorf("%v", m)
	}
}

func TestAnInvalidItemClosesTheSession(t *testing.T) {
	t.Parallel()
	for name, send := range map[string]func(wk *nodetest.Peer, stream, plain *mobulav1.Execute){
		"a gap":        func(wk *nodetest.Peer, s, _ *mobulav1.Execute) { wk.Yield(s, 2, "b") },
		"index 0":      func(wk *nodetest.Peer, s, _ *mobulav1.Execute) { wk.Yield(s, 0, "b") },
		"not a stream": func(wk *nodetest.Peer, _, p *mobulav1.Execute) { wk.Yield(p, 1, "b") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t)
				d, wk := w.PythonDriver()
				free := int64(0)
				s := d.Submit(
					d.Template(nodetest.AnActor, nodetest.InPython,
						nodetest.Options(func(o *mobulav1.Options) { o.NumCpus = &free })),
				)
				wk.Done(wk.Executes(s), "actor")
				d.Result(s, 0)
				a := d.Submit(d.Template(nodetest.AMethod, nodetest.Streaming), nodetest.On(s))
				b := d.Submit(d.Template(nodetest.AMethod, nodetest.InPython), nodetest.On(s))
				send(wk, wk.Executes(a), wk.Executes(b))
				wk.CutOff()
			})
		})
	}
}

func TestItemsWaitForRoomUntilTheyAreDropped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, nodetest.Narrow)
		d, wk := w.PythonDriver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Streaming))
		e := wk.Executes(c)
		next := wk.Flood(d, c, e, 1)
		other := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython)) // submissions have separate credit
		d.Silence()
		for i := uint32(1); i < next; i++ {
			d.Release(c.Object(i))
		}
		d.Silence()
		wk.Silence()
		if got := wk.Credit.GetItemBytes(); got <= wk.Welcome.GetItemCreditBytes() {
			t.Errorf("credit for items is %d", got)
		}
		wk.Done(e, "end")
		d.Result(c, 0)
		wk.Done(wk.Executes(other), "other")
		d.Result(other, 0)
		d.Goodbye()
		w.Quiescent()
	})
}

func TestTheItemThatItsReaderWaitsForNeedsNoCredit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, nodetest.Narrow)
		d, wk := w.PythonDriver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Streaming))
		e := wk.Executes(c)
		next := wk.Flood(d, c, e, 1)
		stream := c.Object(0)
		d.Send(&mobulav1.Consumed{ObjectId: stream[:], Items: 7})
		d.Silence()
		wk.Silence() // the reader has not reached the last item
		d.Send(&mobulav1.Consumed{ObjectId: stream[:], Items: uint64(next) - 1})
		if m := nodetest.Expect[*mobulav1.Consumed](wk); m.GetItems() != uint64(next)-1 ||
			m.GetHandle() != e.GetHandle() {
			t.Errorf("%v", m)
		}
		wk.Yield(e, next, "wanted")
		if got := d.Result(c, next); got != "wanted" {
			t.Error(got)
		}
		wk.Yield(e, next+1, "not yet")
		wk.CutOff()
	})
}

func TestAFinishedStreamUnblocksTheOtherStreamsOfItsWorker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, other, made := nodetest.Crossing(t)
		m, theirs := d.Template(nodetest.AMethod, nodetest.Streaming),
			other.Template(nodetest.AMethod, nodetest.Streaming)
		w.Locked(func(n *nodetest.Node) { d.SessionAt(n).Job.MaxBytes = 128 << 10 })
		a := d.Submit(m, nodetest.On(made))
		ea := wk.Executes(a)
		b := other.Submit(theirs, nodetest.On(made))
		eb := wk.Executes(b)
		wk.Flood(d, a, ea, 1)
		wk.Yield(eb, 1, "theirs") // the first item needs no credit
		other.Result(b, 1)
		wk.Done(ea, "end")
		d.Result(a, 0)
		wk.Silence()
		if wk.Credit.GetItemBytes() == 0 {
			t.Error("a stream of another job waits for room that it does not need")
		}
	})
}

func TestTheItemsOfAnAbandonedTaskAreFreed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t, func(c *kernel.Config) { c.Resources.CPUs = 2 * kernel.Unit })
		d, wk := w.PythonDriver()
		actor := d.Submit(
			d.Template(nodetest.AnActor, nodetest.InPython,
				nodetest.Options(func(o *mobulav1.Options) { o.NumCpus = new(int64) })),
		)
		wk.Done(wk.Executes(actor), "actor")
		d.Result(actor, 0)
		d.Submit(d.Template(nodetest.AMethod, nodetest.Streaming), nodetest.On(actor),
			func(m *mobulav1.Submit) { m.TimeoutNs = 1 })
		e := wk.Execute()
		nodetest.Expect[*mobulav1.CancelTask](wk)
		w.Locked(func(n *nodetest.Node) { n.Tasks.Abandon(n.Running.Get(e.GetHandle())) })
		g := wk.Room(1 << 20)
		wk.Send(&mobulav1.Yield{Handle: e.GetHandle(), Index: 1, Value: nodetest.Stored(g, 0)})
		if f := nodetest.Expect[*mobulav1.Freed](wk); len(f.GetBlocks()) != 1 {
			t.Errorf("%v", f)
		}
		wk.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Stored(g, 8192)}})
		if f := nodetest.Expect[*mobulav1.Freed](wk); len(f.GetBlocks()) != 1 {
			t.Errorf("%v", f)
		}
	})
}

func TestAReaderThatWaitsForTheEndLiftsCreditButNotBackpressure(t *testing.T) {
	t.Parallel()
	for name, most := range map[string]int32{"credit": 0, "backpressure": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t, nodetest.Narrow)
				d, wk := w.PythonDriver()
				c := d.Submit(d.Template(nodetest.AFunction, nodetest.Streaming,
					nodetest.Options(func(o *mobulav1.Options) { o.GeneratorBackpressure = most })))
				e := wk.Executes(c)
				next := wk.Flood(d, c, e, 1)
				stream := c.Object(0)
				d.Send(&mobulav1.Consumed{ObjectId: stream[:], Items: 1 << 32})
				d.Silence()
				if most > 0 {
					wk.Silence()
					return
				}
				if m := nodetest.Expect[*mobulav1.Consumed](wk); m.GetItems() != 1<<32 {
					t.Errorf("%v", m)
				}
				for i := range uint32(3) {
					wk.Yield(e, next+i, "more")
					d.Result(c, next+i)
				}
			})
		})
	}
}

func TestAStreamContinuesAfterItsReaderExits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, _, wk, other, made := nodetest.Crossing(t)
		w.Locked(func(n *nodetest.Node) { other.SessionAt(n).Job.MaxBytes = 128 << 10 })
		c := other.Submit(other.Template(nodetest.AMethod, nodetest.Streaming), nodetest.On(made))
		e := wk.Executes(c)
		next := wk.Flood(other, c, e, 1)
		var all []id.Object
		for i := uint32(1); i < next; i++ {
			all = append(all, c.Object(i))
		}
		given := other.Submit(other.Template(nodetest.AMethod), nodetest.On(made), nodetest.Inside(all...))
		g := wk.Executes(given)
		wk.Hold(all...) // so that they stay
		wk.Done(g, "kept")
		other.Result(given, 0)
		other.Goodbye()
		other.HungUp()
		w.Locked(func(n *nodetest.Node) { // the blocked worker sends nothing
			if f := n.Workers.Get(wk.Process.Spec.Worker); f.Granted() <= wk.Welcome.GetItemCreditBytes() {
				t.Error("a stream that nobody reads waits for room")
			}
		})
		expectAbandoned(t, wk)
		wk.Yield(e, next, "for nobody")
		wk.Silence()
	})
}

func TestAnAbandonedStreamContinuesAndItsItemsAreDropped(t *testing.T) {
	t.Parallel()
	for name, most := range map[string]int32{"credit": 0, "backpressure": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := nodetest.Open(t, nodetest.Narrow)
				d, wk := w.PythonDriver()
				c := d.Submit(d.Template(nodetest.AFunction, nodetest.Streaming,
					nodetest.Options(func(o *mobulav1.Options) { o.GeneratorBackpressure = most })))
				e := wk.Executes(c)
				next := wk.Flood(d, c, e, 1)
				stream := c.Object(0)
				d.Send(&mobulav1.Consumed{ObjectId: stream[:], Items: lifecycle.ReadAbandoned + 7})
				if m := nodetest.Expect[*mobulav1.Consumed](wk); m.GetHandle() != e.GetHandle() ||
					m.GetItems() != lifecycle.ReadAbandoned {
					t.Errorf("%v", m)
				}
				for i := range uint32(3) {
					wk.Yield(e, next+i, "for nobody")
				}
				wk.Done(e, "end")
				if got := d.Result(c, 0); got != "end" { // and nothing before it
					t.Error(got)
				}
			})
		})
	}
}

func TestBackpressureEndsWithTheReader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, _, wk, other, made := nodetest.Crossing(t)
		c := other.Submit(other.Template(nodetest.AMethod, nodetest.Streaming,
			nodetest.Options(func(o *mobulav1.Options) { o.GeneratorBackpressure = 1 })), nodetest.On(made))
		e := wk.Executes(c)
		wk.Yield(e, 1, "a")
		other.Result(c, 1)
		other.Goodbye()
		if m := nodetest.Expect[*mobulav1.Consumed](wk); m.GetHandle() != e.GetHandle() ||
			m.GetItems() != lifecycle.ReadAbandoned {
			t.Errorf("%v", m)
		}
	})
}

func TestAStreamMayBeReadWhileItsWorkerExits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d, wk := w.PythonDriver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.Streaming))
		wk.Yield(wk.Executes(c), 1, "a")
		d.Result(c, 1)
		wk.HungUp()
		stream := c.Object(0)
		d.Send(&mobulav1.Consumed{ObjectId: stream[:], Items: 1})
		d.Silence()
	})
}

// The reader of a stream with backpressure may be ahead of a retry, which starts again at item 1 on a node that has
// seen none of the items. The producer must still be told after each item that it may continue.
func TestAStreamWithBackpressureResumesAfterItsNodeIsLost(t *testing.T) {
	t.Parallel()
	backpressure := func(m *mobulav1.Template) { m.Options.Streaming, m.Options.GeneratorBackpressure = true, 1 }
	expectRead := func(p *nodetest.Peer, items uint32) {
		p.T.Helper()
		if m := nodetest.Expect[*mobulav1.Consumed](p); m.GetItems() != uint64(items) {
			p.T.Fatalf("the producer is told %v, want %d items", m, items)
		}
	}
	for _, kind := range []string{"task", "actor call", "reconstruction"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
			d := here.Driver()
			var actor, c nodetest.Call
			if kind == "actor call" {
				actor = d.Submit(d.Template(nodetest.AnActor, nodetest.Options(nodetest.FarActor),
					nodetest.Restarts(-1)))
				c = d.Submit(d.Template(
					nodetest.AMethod,
					backpressure,
					nodetest.Options(func(o *mobulav1.Options) { o.MaxTaskRetries = new(int32(-1)) }),
				), nodetest.On(actor))
			} else {
				c = d.Submit(d.Template(nodetest.AFunction, nodetest.Options(nodetest.FarActor), backpressure))
			}
			var far *nodetest.Peer
			var e *mobulav1.Execute
			start := func() {
				if far = there.Worker(); kind == "actor call" {
					far.Done(far.Executes(actor), "created")
				}
				e = far.Executes(c)
			}
			start()
			if kind == "actor call" {
				d.Result(actor, 0)
			}
			stream := c.Object(0)
			for index := uint32(1); index <= 2; index++ {
				far.Yield(e, index, "first run")
				d.Result(c, index)
				d.Send(&mobulav1.Consumed{ObjectId: stream[:], Items: uint64(index)})
				expectRead(far, index)
			}
			repeat := func() {
				there.LoseJobs()
				start()
				for index := uint32(1); index <= 2; index++ {
					far.Yield(e, index, "later run")
					expectRead(far, index)
				}
			}
			if kind == "reconstruction" { // the stream finishes with a remote item, and its reconstruction is lost too
				far.Send(&mobulav1.Yield{Handle: e.GetHandle(), Index: 3, Value: nodetest.Stored(far.Room(1<<20), 0)})
				d.Result(c, 3)
				far.Done(e, "3")
				d.Result(c, 0)
				repeat()
				d.Get(c.Object(3))
			}
			repeat()
			far.Yield(e, 3, "last item")
			if m := nodetest.Expect[*mobulav1.Result](d); nodetest.Text(m.GetValue()) != "last item" {
				t.Errorf("the reader gets %v", m)
			}
		})
	}
}

func TestTheStreamOfADetachedActorStopsWhenItsReadersNodeIsLost(t *testing.T) {
	t.Parallel()
	for awaited, want := range map[string]uint64{
		"never": lifecycle.ReadStopped, "queued": lifecycle.ReadAbandoned, "running": lifecycle.ReadAbandoned,
	} {
		t.Run(awaited, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
				d, _ := here.PythonDriver()
				actor := d.Submit(d.Template(nodetest.AnActor, nodetest.DetachedActor,
					nodetest.Options(nodetest.FarActor)))
				c := d.Submit(d.Template(nodetest.AMethod, nodetest.Streaming,
					nodetest.Options(func(o *mobulav1.Options) { o.GeneratorBackpressure = 1 })), nodetest.On(actor))
				stream := c.Object(0)
				awaitEnd := func(when string) {
					if when == awaited {
						d.Send(&mobulav1.Consumed{ObjectId: stream[:], Items: 1 << 32})
						d.Silence()
					}
				}
				awaitEnd("queued")
				host := there.PythonWorker()
				host.Done(host.Executes(actor), "made")
				d.Result(actor, 0)
				host.Yield(host.Executes(c), 1, "first")
				d.Result(c, 1)
				awaitEnd("running")
				d.Send(&mobulav1.Consumed{ObjectId: stream[:], Items: 1})
				nodetest.Expect[*mobulav1.Consumed](host)
				there.Cut()
				if m := nodetest.Expect[*mobulav1.Consumed](host); m.GetItems() != want {
					t.Errorf("the producer is told %v, want %d", m, want)
				}
			})
		})
	}
}
