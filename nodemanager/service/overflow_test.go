package service

import (
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/descriptor"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// openOverflowing starts a node whose jobs have a budget of 64 KiB, and whose store of 512 KiB spills.
func openOverflowing(t *testing.T) *world {
	t.Helper()
	dir := t.TempDir()
	return open(t, func(c *Config) { c.JobBytes, c.StoreBytes, c.SpillDir = 64<<10, 512<<10, dir })
}

// settled waits until no value is being moved, and compares the accounts of the jobs with the directory.
func (w *world) settled() {
	w.t.Helper()
	wait.UntilMet(w.t, func() (unmet string) {
		w.locked(func(n *Node) {
			want, moved := make(map[*job][2]int), 0
			for o := range n.dir.All() {
				if v, sums := o.Value(), want[jobOf(o)]; v != nil {
					want[jobOf(o)] = [2]int{sums[0] + len(v.Encoded), sums[1] + min(1, int(v.Residence))}
					if v.Residence == ownership.Moved {
						moved++
					}
				}
			}
			for j := range n.jobs.values() {
				if n.overflow.moving || j.full() || want[j] != [2]int{int(j.budget.values), j.budget.overflowing} ||
					moved != len(n.overflow.places) {
					unmet = fmt.Sprintf("budget %+v, want %v; %d places for %d values", j.budget, want[j],
						len(n.overflow.places), moved)
				}
			}
		})
		return unmet
	})
}

// spilledPut returns an object whose value is large, and is on disk.
func (w *world) spilledPut(d *peer) id.Object {
	w.t.Helper()
	first := d.put(value(large))
	for range 12 {
		d.put(value(large))
	}
	d.silence()
	w.settled()
	wait.UntilMet(w.t, func() (unmet string) {
		w.locked(func(n *Node) {
			if !n.overflow.onDisk(n.dir.Lookup(first).Value()) {
				unmet = "the first value is not on disk"
			}
		})
		return unmet
	})
	return first
}

func TestOverflowingValuesAgreeWithAMap(t *testing.T) {
	t.Parallel()
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w, r := openOverflowing(t), rand.New(rand.NewPCG(seed, 0))
				d, wk := w.pythonDriver()
				f := d.template(aFunction, inPython)
				model := make(map[id.Object]string)
				var held []id.Object
				keep := func(o id.Object, content string) { model[o], held = content, append(held, o) }
				for step := range 700 {
					content, at := strings.Repeat(fmt.Sprintf("%4d", step), 1<<r.IntN(15)), r.IntN(max(1, len(held)))
					switch op := r.IntN(7); {
					case op < 3 || len(held) == 0:
						keep(d.put(value(content)), content)
					case op == 3:
						c := d.submit(f, refs(held[at]))
						e := wk.executes(c)
						if wk.argument(e) != model[held[at]] {
							t.Fatalf("step %d: wrong argument", step)
						}
						wk.done(e, content)
						if got := d.result(c, 0); got != content && got != "ready" {
							t.Fatalf("step %d: wrong result", step)
						}
						keep(c.object(0), content)
					case op == 4:
						d.release(held[at])
						held = append(held[:at], held[at+1:]...)
					default:
						some := held[at:min(at+5, len(held))]
						d.get(some...)
						for _, o := range some {
							if d.answer(o) != model[o] {
								t.Fatalf("step %d: wrong value", step)
							}
						}
					}
				}
				w.settled()
				w.locked(func(n *Node) {
					if n.store.Stats().DiskBytes == 0 {
						t.Error("nothing was spilled")
					}
				})
				d.goodbye()
				w.quiescent()
			})
		})
	}
}

// argument returns the first ref argument of a task, and asks for it if the node has left it out.
func (p *peer) argument(e *mobulav1.Execute) string {
	p.t.Helper()
	arg := e.GetResolved()[0]
	if len(arg.GetValue()) > 0 {
		return text(arg.GetValue())
	}
	p.get(id.Object(arg.GetObjectId()))
	return p.answer(id.Object(arg.GetObjectId()))
}

func TestAClientIsToldNotToKeepOverflowingValues(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := openOverflowing(t)
		d := w.driver()
		var last id.Object
		for range 45 {
			last = d.put(value(large))
		}
		d.silence()
		w.settled()
		d.get(last)
		if r := expect[*mobulav1.Result](d); !r.GetOverflowing() || !d.credit.GetOverflowing() {
			t.Errorf("the answer says %t, and the credit is %v", r.GetOverflowing(), d.credit)
		}
	})
}

func TestACorruptOverflowingValueIsLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := openOverflowing(t)
		d := w.driver()
		o := w.spilledPut(d)
		var r batchRead
		w.locked(func(n *Node) { r = n.overflow.pin(n.dir.Lookup(o)) })
		number, err := descriptor.Publish(r.file)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(fmt.Sprintf("/proc/self/fd/%d", number), make([]byte, 1<<20), 0o600); err != nil {
			t.Fatal(err)
		}
		d.get(o)
		if e := errorvalue.Decode(
			expect[*mobulav1.Result](d).GetValue(),
		); e.GetKind() != mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST {
			t.Errorf("got %v", e)
		}
	})
}

func TestADriverMayExitWhileItsValuesAreReadBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := openOverflowing(t)
		d := w.driver()
		d.get(w.spilledPut(d))
		d.hangUp()
		w.quiescent()
	})
}

func TestOnlyASenderThatOutrunsTheStoreIsThrottled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := openOverflowing(t)
		w.driver()
		w.locked(func(n *Node) {
			j := n.loop.sessions[1].job
			for size, want := range map[int]bool{60 << 10: false, 70 << 10: true} {
				v := &ownership.Value{Encoded: make([]byte, size), Size: uint64(size)}
				n.overflow.add(j, v)
				if got := n.overflow.throttle() != nil; got != want {
					t.Errorf("after %d bytes: throttled %t", size, got)
				}
				n.overflow.remove(j, v)
			}
		})
	})
}
