package lifecycle

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// flow is a stream with its producer and its reader.
type flow struct {
	w        *world
	task     *submission
	size     uint64
	length   uint32
	pressure uint32 // generator_backpressure; 0 is none
	given    uint32 // items, by the present attempt
	there    uint32 // items that the reader has been told of
	taken    uint32 // items that the reader has read
	gone     bool
}

// give has the producer give its next item, if it may as far as it knows.
func (f *flow) give() bool {
	t := f.task
	if t.Executor() == nil || f.given == f.length {
		return false
	}
	p := processOf(t.Executor().Record)
	r := p.at[t.Run]
	next := f.given + 1
	if !r.began || p.given >= p.may && uint64(next) > r.read+1 ||
		f.pressure > 0 && uint64(next) > r.read+uint64(f.pressure) {
		return false
	}
	f.given++
	p.given += f.size + ItemOverhead
	wanted, err := f.w.l.Item(&p.Executor, &t.Task, next, f.size)
	if err != nil {
		f.w.t.Fatalf("item %d: %v", next, err)
	}
	if wanted != (next > f.there && !f.gone) {
		f.w.t.Fatalf("item %d of %d is wanted: %v", next, f.there, wanted)
	}
	if wanted {
		f.there++
		f.w.l.ItemAdded(&f.w.job, f.size, false)
	}
	f.w.l.Replenish(&p.Executor)
	f.w.applyEffects()
	return true
}

// take has the reader read the next item and drop it.
func (f *flow) take() bool {
	if f.gone || f.taken == f.there {
		return false
	}
	f.taken++
	f.w.l.Read(&f.task.Task, uint64(f.taken))
	f.w.l.ItemFreed(&f.w.job, f.size, false)
	f.w.applyEffects()
	return true
}

// leave ends the reader.
func (f *flow) leave() {
	f.gone = true
	for _, p := range f.w.processes {
		f.w.l.ReaderGone(&p.Executor, f.task.Stream().Reader, ReaderInternal)
	}
	for ; f.taken < f.there; f.taken++ {
		f.w.l.ItemFreed(&f.w.job, f.size, false)
	}
	f.w.applyEffects()
}

// However large items are, however slow readers: whoever reads gets every item once, also when the producer runs again,
// and what waits to be read stays within the budget, but for what was on its way and one item for each stream.
func TestEveryItemArrivesOnceWithinTheBudget(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		w := newWorld(t, scheduler.Isolated)
		w.job.MaxBytes = 4 * ItemWindow
		flows := make([]*flow, rapid.IntRange(1, 2).Draw(t, "streams"))
		for i := range flows {
			f := &flow{
				w:      w,
				size:   rapid.Uint64Range(0, ItemWindow).Draw(t, "size"),
				length: rapid.Uint32Range(0, 30).Draw(t, "length"),
			}
			f.pressure = rapid.Uint32Range(0, 2).Draw(t, "backpressure")
			spec := w.function
			spec.Backpressure = f.pressure > 0
			f.task = w.newTask(&spec)
			w.l.extra(&f.task.Task).Stream = &Stream{Reader: Caller{Session: uint32(i)}}
			w.l.Schedule(&f.task.Task, w.now)
			w.applyEffects()
			flows[i] = f
		}
		work := func() bool {
			busy := false
			for _, p := range w.processes {
				busy = all(p.read)+all(func() bool { return w.begin(p) != nil }) > 0 || busy
			}
			return busy
		}
		some := func(t *rapid.T) *flow { return rapid.SampledFrom(flows).Draw(t, "stream") }
		t.Repeat(map[string]func(*rapid.T){
			"give":     func(t *rapid.T) { some(t).give() },
			"give all": func(t *rapid.T) { all(some(t).give) },
			"take":     func(t *rapid.T) { some(t).take() },
			"work":     func(*rapid.T) { work() },
			"leave": func(t *rapid.T) {
				if f := some(t); rapid.IntRange(0, 9).Draw(t, "really") == 0 {
					f.leave()
				}
			},
			"crash": func(t *rapid.T) {
				if f := some(t); f.task.MayRunAgain() && f.task.Executor() != nil &&
					rapid.IntRange(0, 9).Draw(t, "really") == 0 {
					p := processOf(f.task.Executor().Record)
					w.die(p, "killed")
					all(func() bool { return w.receiveFrames(p) })
					f.given = 0
				}
			},
			"": func(t *rapid.T) {
				if most := w.job.MaxBytes/inlineShare +
					2*uint64(len(flows))*(ItemWindow+ItemOverhead); w.job.items.inline > most {
					t.Fatalf("%d bytes wait to be read, and %d may", w.job.items.inline, most)
				}
			},
		})
		for busy := true; busy; {
			busy = work()
			for _, f := range flows {
				busy = f.give() || busy
				busy = f.take() || busy
			}
		}
		for i, f := range flows {
			if f.given < f.length || !f.gone && f.taken < f.length {
				t.Fatalf("stream %d stands still: %d of %d items were given, %d read", i, f.given, f.length, f.taken)
			}
		}
		if w.job.items.inline != 0 {
			t.Fatalf("%d bytes are left", w.job.items.inline)
		}
	})
}
