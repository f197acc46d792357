package service

import "testing"

// BenchmarkSubmitExecuteDone runs one task at a time through a node, from Submit to Release. The figures include the
// fake driver and the fake worker, which do the same work for every version of the node.
func BenchmarkSubmitExecuteDone(b *testing.B) {
	w := open(b)
	d := w.driver()
	f := d.template(aFunction)
	first := d.submit(f)
	worker := w.worker()
	finish := func(c call) {
		worker.done(worker.executes(c), "result")
		if got := d.result(c, 0); got != "result" {
			b.Fatalf("the result is %q", got)
		}
		d.release(c.object(0))
	}
	finish(first)
	b.ReportAllocs()
	for b.Loop() {
		finish(d.submit(f))
	}
}
