package service

import (
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
)

func streaming(m *mobulav1.Template) {
	inPython(m)
	m.Options.Streaming = true
}

// yield sends an item of a stream.
func (p *peer) yield(e *mobulav1.Execute, index uint32, text string) {
	p.t.Helper()
	p.send(&mobulav1.Yield{Handle: e.GetHandle(), Index: index, Value: value(text)})
}

func TestItemsArriveWhileTheirTaskRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d, wk := w.pythonDriver()
		c := d.submit(d.template(aFunction, streaming))
		e := wk.executes(c)
		for i, item := range []string{"a", "b"} {
			wk.yield(e, uint32(i+1), item)
			if got := d.result(c, uint32(i+1)); got != item {
				t.Error(got)
			}
		}
		wk.done(e, "2")
		if got := d.result(c, 0); got != "2" {
			t.Error(got)
		}
		d.release(c.object(1))
		d.get(c.object(1))
		if got := d.answer(c.object(1)); got != "ERROR_KIND_OBJECT_LOST" {
			t.Error(got)
		}
		d.get(c.object(2))
		if got := d.answer(c.object(2)); got != "b" {
			t.Error(got)
		}
		d.release(c.object(0), c.object(2))
		d.has(0)
	})
}

func TestAnItemMayBeAnArgument(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, func(c *Config) { c.Resources.CPUs = 2 * unit })
		d, wk := w.pythonDriver()
		c := d.submit(d.template(aFunction, streaming))
		e := wk.executes(c)
		wk.yield(e, 1, "item")
		d.result(c, 1)
		f := d.submit(d.template(aFunction, inPython), refs(c.object(1)))
		other := w.pythonWorker()
		x := other.executes(f)
		if got := text(x.GetResolved()[0].GetValue()); got != "item" {
			t.Error(got)
		}
	})
}

func TestAStreamFailsWhenItsWorkerCrashes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d, wk := w.pythonDriver()
		none := int32(0)
		c := d.submit(d.template(aFunction, streaming, options(func(o *mobulav1.Options) { o.MaxRetries = &none })))
		e := wk.executes(c)
		wk.yield(e, 1, "a")
		d.result(c, 1)
		wk.crash()
		d.failure(c, mobulav1.ErrorKind_ERROR_KIND_WORKER_CRASHED)
		d.get(c.object(1))
		if got := d.answer(c.object(1)); got != "a" {
			t.Error(got)
		}
		d.goodbye()
		w.quiescent()
	})
}

func TestARetriedStreamKeepsItsItems(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d, wk := w.pythonDriver()
		c := d.submit(d.template(aFunction, streaming))
		e := wk.executes(c)
		wk.yield(e, 1, "a")
		wk.yield(e, 2, "b")
		d.result(c, 1)
		d.result(c, 2)
		d.release(c.object(1)) // it has been read
		wk.crash()
		wk = w.pythonWorker()
		e = wk.executes(c)
		if e.GetAttempt() != 2 {
			t.Errorf("attempt %d", e.GetAttempt())
		}
		for i, item := range []string{"other a", "other b", "c"} {
			wk.yield(e, uint32(i+1), item)
		}
		if got := d.result(c, 3); got != "c" {
			t.Error(got)
		}
		d.get(c.object(2))
		if got := d.answer(c.object(2)); got != "b" {
			t.Error(got)
		}
		wk.done(e, "3")
		d.result(c, 0)
		d.release(c.object(0), c.object(2), c.object(3))
		d.has(0)
	})
}

func TestACancelledStreamFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d, wk := w.pythonDriver()
		c := d.submit(d.template(aFunction, streaming))
		e := wk.executes(c)
		wk.yield(e, 1, "a")
		d.result(c, 1)
		o := c.object(1)
		d.send(&mobulav1.Cancel{ObjectId: o[:]}) // any ref of the stream will do
		expect[*mobulav1.CancelTask](wk)
		wk.failed(e)
		d.failure(c, cancelled)
	})
}

func TestTheProducerIsToldWhatWasRead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d, wk := w.pythonDriver()
		c := d.submit(d.template(aFunction, streaming,
			options(func(o *mobulav1.Options) { o.GeneratorBackpressure = 1 })))
		e := wk.executes(c)
		wk.yield(e, 1, "a")
		d.result(c, 1)
		o := c.object(0)
		d.send(&mobulav1.Consumed{ObjectId: o[:], Items: 1})
		if m := expect[*mobulav1.Consumed](wk); m.GetHandle() != e.GetHandle() || m.GetItems() != 1 {
			t.Error(m)
		}
		wk.crash() // the next attempt is told at once
		wk = w.pythonWorker()
		e = wk.executes(c)
		if m := expect[*mobulav1.Consumed](wk); m.GetHandle() != e.GetHandle() || m.GetItems() != 1 {
			t.Error(m)
		}
	})
}

func TestItemsWithoutAReaderAreDropped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d, wk := w.pythonDriver()
		parent := d.submit(d.template(aFunction, inPython))
		p := wk.executes(parent)
		child := wk.submit(wk.template(aFunction, streaming))
		wk.send(&mobulav1.Blocked{Handle: p.GetHandle()})
		other := w.pythonWorker()
		e := other.executes(child)
		wk.hungUp() // the submitter exits
		if m := expect[*mobulav1.Consumed](other); m.GetItems() != lifecycle.ReadStopped {
			t.Error(m)
		}
		other.yield(e, 1, "for nobody")
		other.done(e, "1")
		other.silence()
		w.locked(func(n *Node) {
			if n.dir.Lookup(child.object(1)) != nil {
				t.Error("an item is left")
			}
		})
	})
}

// expectAbandoned receives the frame that tells a producer that its stream has no reader.
func expectAbandoned(t *testing.T, wk *peer) {
	t.Helper()
	if m := expect[*mobulav1.Consumed](wk); m.GetItems() != lifecycle.ReadAbandoned {
		t.Errorf("%v", m)
	}
}

func TestAnInvalidItemClosesTheSession(t *testing.T) {
	t.Parallel()
	for name, send := range map[string]func(wk *peer, stream, plain *mobulav1.Execute){
		"a gap":        func(wk *peer, s, _ *mobulav1.Execute) { wk.yield(s, 2, "b") },
		"index 0":      func(wk *peer, s, _ *mobulav1.Execute) { wk.yield(s, 0, "b") },
		"not a stream": func(wk *peer, _, p *mobulav1.Execute) { wk.yield(p, 1, "b") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := open(t)
				d, wk := w.pythonDriver()
				free := int64(0)
				s := d.submit(d.template(anActor, inPython, options(func(o *mobulav1.Options) { o.NumCpus = &free })))
				wk.done(wk.executes(s), "actor")
				d.result(s, 0)
				a := d.submit(d.template(aMethod, streaming), on(s))
				b := d.submit(d.template(aMethod, inPython), on(s))
				send(wk, wk.executes(a), wk.executes(b))
				wk.cutOff()
			})
		})
	}
}

// narrow limits the items of a job to 64 KiB.
func narrow(c *Config) { c.JobBytes = 128 << 10 }

// flood yields items of 32 KiB, starting at index, until the worker's credit is spent. The job's items must then be
// over their budget. It returns the next index.
func (p *peer) flood(d *peer, c call, e *mobulav1.Execute, index uint32) uint32 {
	p.t.Helper()
	item := strings.Repeat("x", 32<<10)
	spent, granted := uint64(0), p.welcome.GetItemCreditBytes()
	for spent < granted {
		p.yield(e, index, item)
		d.result(c, index)
		index++
		spent += uint64(len(value(item))) + lifecycle.ItemOverhead
	}
	p.silence()
	if p.credit.GetItemBytes() != 0 {
		p.t.Fatalf("credit for items: %v", p.credit)
	}
	return index
}

func TestItemsWaitForRoomUntilTheyAreDropped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, narrow)
		d, wk := w.pythonDriver()
		c := d.submit(d.template(aFunction, streaming))
		e := wk.executes(c)
		next := wk.flood(d, c, e, 1)
		other := d.submit(d.template(aFunction, inPython)) // submissions have separate credit
		d.silence()
		for i := uint32(1); i < next; i++ {
			d.release(c.object(i))
		}
		d.silence()
		wk.silence()
		if got := wk.credit.GetItemBytes(); got <= wk.welcome.GetItemCreditBytes() {
			t.Errorf("credit for items is %d", got)
		}
		wk.done(e, "end")
		d.result(c, 0)
		wk.done(wk.executes(other), "other")
		d.result(other, 0)
		d.goodbye()
		w.quiescent()
	})
}

func TestTheItemThatItsReaderWaitsForNeedsNoCredit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, narrow)
		d, wk := w.pythonDriver()
		c := d.submit(d.template(aFunction, streaming))
		e := wk.executes(c)
		next := wk.flood(d, c, e, 1)
		stream := c.object(0)
		d.send(&mobulav1.Consumed{ObjectId: stream[:], Items: 7})
		d.silence()
		wk.silence() // the reader has not reached the last item
		d.send(&mobulav1.Consumed{ObjectId: stream[:], Items: uint64(next) - 1})
		if m := expect[*mobulav1.Consumed](wk); m.GetItems() != uint64(next)-1 || m.GetHandle() != e.GetHandle() {
			t.Errorf("%v", m)
		}
		wk.yield(e, next, "wanted")
		if got := d.result(c, next); got != "wanted" {
			t.Error(got)
		}
		wk.yield(e, next+1, "not yet")
		wk.cutOff()
	})
}

func TestAFinishedStreamUnblocksTheOtherStreamsOfItsWorker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, d, wk, other, made := crossing(t)
		m, theirs := d.template(aMethod, streaming), other.template(aMethod, streaming)
		w.locked(func(n *Node) { n.loop.sessions[1].job.MaxBytes = 128 << 10 })
		a := d.submit(m, on(made))
		ea := wk.executes(a)
		b := other.submit(theirs, on(made))
		eb := wk.executes(b)
		wk.flood(d, a, ea, 1)
		wk.yield(eb, 1, "theirs") // the first item needs no credit
		other.result(b, 1)
		wk.done(ea, "end")
		d.result(a, 0)
		wk.silence()
		if wk.credit.GetItemBytes() == 0 {
			t.Error("a stream of another job waits for room that it does not need")
		}
	})
}

func TestTheItemsOfAnAbandonedTaskAreFreed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t, func(c *Config) { c.Resources.CPUs = 2 * unit })
		d, wk := w.pythonDriver()
		actor := d.submit(d.template(anActor, inPython, options(func(o *mobulav1.Options) { o.NumCpus = new(int64) })))
		wk.done(wk.executes(actor), "actor")
		d.result(actor, 0)
		d.submit(d.template(aMethod, streaming), on(actor), func(m *mobulav1.Submit) { m.TimeoutNs = 1 })
		e := wk.execute()
		expect[*mobulav1.CancelTask](wk)
		w.locked(func(n *Node) { n.tasks.abandon(n.running.get(e.GetHandle())) })
		g := wk.room(1 << 20)
		wk.send(&mobulav1.Yield{Handle: e.GetHandle(), Index: 1, Value: stored(g, 0)})
		if f := expect[*mobulav1.Freed](wk); len(f.GetBlocks()) != 1 {
			t.Errorf("%v", f)
		}
		wk.send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{stored(g, 8192)}})
		if f := expect[*mobulav1.Freed](wk); len(f.GetBlocks()) != 1 {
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
				w := open(t, narrow)
				d, wk := w.pythonDriver()
				c := d.submit(d.template(aFunction, streaming,
					options(func(o *mobulav1.Options) { o.GeneratorBackpressure = most })))
				e := wk.executes(c)
				next := wk.flood(d, c, e, 1)
				stream := c.object(0)
				d.send(&mobulav1.Consumed{ObjectId: stream[:], Items: 1 << 32})
				d.silence()
				if most > 0 {
					wk.silence()
					return
				}
				if m := expect[*mobulav1.Consumed](wk); m.GetItems() != 1<<32 {
					t.Errorf("%v", m)
				}
				for i := range uint32(3) {
					wk.yield(e, next+i, "more")
					d.result(c, next+i)
				}
			})
		})
	}
}

func TestAStreamContinuesAfterItsReaderExits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, _, wk, other, made := crossing(t)
		w.locked(func(n *Node) { n.loop.sessions[3].job.MaxBytes = 128 << 10 })
		c := other.submit(other.template(aMethod, streaming), on(made))
		e := wk.executes(c)
		next := wk.flood(other, c, e, 1)
		var all []id.Object
		for i := uint32(1); i < next; i++ {
			all = append(all, c.object(i))
		}
		given := other.submit(other.template(aMethod), on(made), inside(all...))
		g := wk.executes(given)
		wk.hold(all...) // so that they stay
		wk.done(g, "kept")
		other.result(given, 0)
		other.goodbye()
		other.hungUp()
		w.locked(func(n *Node) { // the blocked worker sends nothing
			if f := n.workers.byID[wk.process.spec.Worker]; f.Granted() <= wk.welcome.GetItemCreditBytes() {
				t.Error("a stream that nobody reads waits for room")
			}
		})
		expectAbandoned(t, wk)
		wk.yield(e, next, "for nobody")
		wk.silence()
	})
}

func TestAnAbandonedStreamContinuesAndItsItemsAreDropped(t *testing.T) {
	t.Parallel()
	for name, most := range map[string]int32{"credit": 0, "backpressure": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := open(t, narrow)
				d, wk := w.pythonDriver()
				c := d.submit(d.template(aFunction, streaming,
					options(func(o *mobulav1.Options) { o.GeneratorBackpressure = most })))
				e := wk.executes(c)
				next := wk.flood(d, c, e, 1)
				stream := c.object(0)
				d.send(&mobulav1.Consumed{ObjectId: stream[:], Items: lifecycle.ReadAbandoned + 7})
				if m := expect[*mobulav1.Consumed](wk); m.GetHandle() != e.GetHandle() ||
					m.GetItems() != lifecycle.ReadAbandoned {
					t.Errorf("%v", m)
				}
				for i := range uint32(3) {
					wk.yield(e, next+i, "for nobody")
				}
				wk.done(e, "end")
				if got := d.result(c, 0); got != "end" { // and nothing before it
					t.Error(got)
				}
			})
		})
	}
}

func TestBackpressureEndsWithTheReader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, _, wk, other, made := crossing(t)
		c := other.submit(other.template(aMethod, streaming,
			options(func(o *mobulav1.Options) { o.GeneratorBackpressure = 1 })), on(made))
		e := wk.executes(c)
		wk.yield(e, 1, "a")
		other.result(c, 1)
		other.goodbye()
		if m := expect[*mobulav1.Consumed](wk); m.GetHandle() != e.GetHandle() ||
			m.GetItems() != lifecycle.ReadAbandoned {
			t.Errorf("%v", m)
		}
	})
}

func TestAStreamMayBeReadWhileItsWorkerExits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := open(t)
		d, wk := w.pythonDriver()
		c := d.submit(d.template(aFunction, streaming))
		wk.yield(wk.executes(c), 1, "a")
		d.result(c, 1)
		wk.hungUp()
		stream := c.object(0)
		d.send(&mobulav1.Consumed{ObjectId: stream[:], Items: 1})
		d.silence()
	})
}

// The reader of a stream with backpressure may be ahead of a retry, which starts again at item 1 on a node that has
// seen none of the items. The producer must still be told after each item that it may continue.
func TestAStreamWithBackpressureResumesAfterItsNodeIsLost(t *testing.T) {
	t.Parallel()
	backpressure := func(m *mobulav1.Template) { m.Options.Streaming, m.Options.GeneratorBackpressure = true, 1 }
	expectRead := func(p *peer, items uint32) {
		p.t.Helper()
		if m := expect[*mobulav1.Consumed](p); m.GetItems() != uint64(items) {
			p.t.Fatalf("the producer is told %v, want %d items", m, items)
		}
	}
	for _, kind := range []string{"task", "actor call", "reconstruction"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			here, there := openTwo(t, onlyThere)
			d := here.driver()
			var actor, c call
			if kind == "actor call" {
				actor = d.submit(d.template(anActor, options(farActor), restarts(-1)))
				c = d.submit(d.template(aMethod, backpressure,
					options(func(o *mobulav1.Options) { o.MaxTaskRetries = new(int32(-1)) })), on(actor))
			} else {
				c = d.submit(d.template(aFunction, options(farActor), backpressure))
			}
			var far *peer
			var e *mobulav1.Execute
			start := func() {
				if far = there.worker(); kind == "actor call" {
					far.done(far.executes(actor), "created")
				}
				e = far.executes(c)
			}
			start()
			if kind == "actor call" {
				d.result(actor, 0)
			}
			stream := c.object(0)
			for index := uint32(1); index <= 2; index++ {
				far.yield(e, index, "first run")
				d.result(c, index)
				d.send(&mobulav1.Consumed{ObjectId: stream[:], Items: uint64(index)})
				expectRead(far, index)
			}
			repeat := func() {
				there.loseJobs()
				start()
				for index := uint32(1); index <= 2; index++ {
					far.yield(e, index, "later run")
					expectRead(far, index)
				}
			}
			if kind == "reconstruction" { // the stream finishes with a remote item, and its reconstruction is lost too
				far.send(&mobulav1.Yield{Handle: e.GetHandle(), Index: 3, Value: stored(far.room(1<<20), 0)})
				d.result(c, 3)
				far.done(e, "3")
				d.result(c, 0)
				repeat()
				d.get(c.object(3))
			}
			repeat()
			far.yield(e, 3, "last item")
			if m := expect[*mobulav1.Result](d); text(m.GetValue()) != "last item" {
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
				here, there := openTwo(t, onlyThere)
				d, _ := here.pythonDriver()
				actor := d.submit(d.template(anActor, detachedActor, options(farActor)))
				c := d.submit(d.template(aMethod, streaming,
					options(func(o *mobulav1.Options) { o.GeneratorBackpressure = 1 })), on(actor))
				stream := c.object(0)
				awaitEnd := func(when string) {
					if when == awaited {
						d.send(&mobulav1.Consumed{ObjectId: stream[:], Items: 1 << 32})
						d.silence()
					}
				}
				awaitEnd("queued")
				host := there.pythonWorker()
				host.done(host.executes(actor), "made")
				d.result(actor, 0)
				host.yield(host.executes(c), 1, "first")
				d.result(c, 1)
				awaitEnd("running")
				d.send(&mobulav1.Consumed{ObjectId: stream[:], Items: 1})
				expect[*mobulav1.Consumed](host)
				there.cut()
				if m := expect[*mobulav1.Consumed](host); m.GetItems() != want {
					t.Errorf("the producer is told %v, want %d", m, want)
				}
			})
		})
	}
}
