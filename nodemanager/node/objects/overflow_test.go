package objects_test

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
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// openOverflowing starts a node whose jobs have a budget of 64 KiB, and whose store of 512 KiB spills.
func openOverflowing(t *testing.T) *nodetest.World {
	t.Helper()
	dir := t.TempDir()
	return nodetest.Open(t, func(c *kernel.Config) { c.JobBytes, c.StoreBytes, c.SpillDir = 64<<10, 512<<10, dir })
}

// settled waits until no value is being moved, and compares the accounts of the jobs with the directory.
func settled(w *nodetest.World) {
	w.T.Helper()
	wait.UntilMet(w.T, func() (unmet string) {
		w.Locked(func(n *nodetest.Node) {
			want, moved := make(map[*kernel.Job][2]int), 0
			for o := range n.Dir.All() {
				if v, sums := o.Value(), want[kernel.JobOf(o)]; v != nil {
					want[kernel.JobOf(o)] = [2]int{sums[0] + len(v.Encoded), sums[1] + min(1, int(v.Residence))}
					if v.Residence == ownership.Moved {
						moved++
					}
				}
			}
			places := objects.CountPlaces(n.Overflow)
			for j := range n.Jobs.Values() {
				full := j.Budget.Bytes >= j.MaxBytes || j.Budget.Tasks >= j.Budget.MaxTasks
				if objects.IsMoving(n.Overflow) || full || moved != places ||
					want[j] != [2]int{int(j.Budget.Values), j.Budget.Overflowing} {
					unmet = fmt.Sprintf(
						"budget %+v, want %v; %d places for %d values",
						j.Budget,
						want[j],
						places,
						moved,
					)
				}
			}
		})
		return unmet
	})
}

// spilledPut returns an object whose value is large, and is on disk.
func spilledPut(w *nodetest.World, d *nodetest.Peer) id.Object {
	w.T.Helper()
	first := d.Put(nodetest.Value(nodetest.Large))
	for range 12 {
		d.Put(nodetest.Value(nodetest.Large))
	}
	d.Silence()
	settled(w)
	wait.UntilMet(w.T, func() (unmet string) {
		w.Locked(func(n *nodetest.Node) {
			if !n.Overflow.OnDisk(n.Dir.Lookup(first).Value()) {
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
				d, wk := w.PythonDriver()
				f := d.Template(nodetest.AFunction, nodetest.InPython)
				model := make(map[id.Object]string)
				var held []id.Object
				keep := func(o id.Object, content string) { model[o], held = content, append(held, o) }
				for step := range 700 {
					content, at := strings.Repeat(fmt.Sprintf("%4d", step), 1<<r.IntN(15)), r.IntN(max(1, len(held)))
					switch op := r.IntN(7); {
					case op < 3 || len(held) == 0:
						keep(d.Put(nodetest.Value(content)), content)
					case op == 3:
						c := d.Submit(f, nodetest.Refs(held[at]))
						e := wk.Executes(c)
						if argument(wk, e) != model[held[at]] {
							t.Fatalf("step %d: wrong argument", step)
						}
						wk.Done(e, content)
						if got := d.Result(c, 0); got != content && got != "ready" {
							t.Fatalf("step %d: wrong result", step)
						}
						keep(c.Object(0), content)
					case op == 4:
						d.Release(held[at])
						held = append(held[:at], held[at+1:]...)
					default:
						some := held[at:min(at+5, len(held))]
						d.Get(some...)
						for _, o := range some {
							if d.Answer(o) != model[o] {
								t.Fatalf("step %d: wrong value", step)
							}
						}
					}
				}
				settled(w)
				w.Locked(func(n *nodetest.Node) {
					if n.Store.Stats().DiskBytes == 0 {
						t.Error("nothing was spilled")
					}
				})
				d.Goodbye()
				w.Quiescent()
			})
		})
	}
}

// argument returns the first ref argument of a task, and asks for it if the node has left it out.
func argument(p *nodetest.Peer, e *mobulav1.Execute) string {
	p.T.Helper()
	arg := e.GetResolved()[0]
	if len(arg.GetValue()) > 0 {
		return nodetest.Text(arg.GetValue())
	}
	p.Get(id.Object(arg.GetObjectId()))
	return p.Answer(id.Object(arg.GetObjectId()))
}

func TestAClientIsToldNotToKeepOverflowingValues(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := openOverflowing(t)
		d := w.Driver()
		var last id.Object
		for range 45 {
			last = d.Put(nodetest.Value(nodetest.Large))
		}
		d.Silence()
		settled(w)
		d.Get(last)
		if r := nodetest.Expect[*mobulav1.Result](d); !r.GetOverflowing() || !d.Credit.GetOverflowing() {
			t.Errorf("the answer says %t, and the credit is %v", r.GetOverflowing(), d.Credit)
		}
	})
}

func TestACorruptOverflowingValueIsLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := openOverflowing(t)
		d := w.Driver()
		o := spilledPut(w, d)
		var file *os.File
		w.Locked(func(n *nodetest.Node) { file = objects.PinBatch(n.Overflow, n.Dir.Lookup(o)) })
		number, err := descriptor.Publish(file)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(fmt.Sprintf("/proc/self/fd/%d", number), make([]byte, 1<<20), 0o600); err != nil {
			t.Fatal(err)
		}
		d.Get(o)
		e := errorvalue.Decode(nodetest.Expect[*mobulav1.Result](d).GetValue())
		if e.GetKind() != mobulav1.ErrorKind_ERROR_KIND_OBJECT_LOST {
			t.Errorf("got %v", e)
		}
	})
}

func TestADriverMayExitWhileItsValuesAreReadBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := openOverflowing(t)
		d := w.Driver()
		d.Get(spilledPut(w, d))
		d.HangUp()
		w.Quiescent()
	})
}

func TestOnlyASenderThatOutrunsTheStoreIsThrottled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := openOverflowing(t)
		d := w.Driver()
		w.Locked(func(n *nodetest.Node) {
			j := d.SessionAt(n).Job
			for size, want := range map[int]bool{60 << 10: false, 70 << 10: true} {
				v := &ownership.Value{Encoded: make([]byte, size), Size: uint64(size)}
				objects.AddInline(n.Overflow, j, v)
				if got := n.Overflow.Throttle() != nil; got != want {
					t.Errorf("after %d bytes: throttled %t", size, got)
				}
				n.Overflow.Remove(j, v)
			}
		})
	})
}
