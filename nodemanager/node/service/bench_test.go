package service_test

import (
	"testing"

	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// BenchmarkSubmitExecuteDone runs one task at a time through a node, from Submit to Release. The figures include the
// fake driver and the fake worker, which do the same work for every version of the node.
func BenchmarkSubmitExecuteDone(b *testing.B) { runTasks(b, nodetest.OpenWithCluster(b)) }

// BenchmarkEmbeddedSubmitExecuteDone does the same on a node without the cluster's components.
func BenchmarkEmbeddedSubmitExecuteDone(b *testing.B) { runTasks(b, nodetest.OpenEmbedded(b)) }

func runTasks(b *testing.B, w *nodetest.World) {
	b.Helper()
	d := w.Driver()
	f := d.Template(nodetest.AFunction)
	first := d.Submit(f)
	worker := w.Worker()
	finish := func(c nodetest.Call) {
		worker.Done(worker.Executes(c), "result")
		if got := d.Result(c, 0); got != "result" {
			b.Fatalf("the result is %q", got)
		}
		d.Release(c.Object(0))
	}
	finish(first)
	b.ReportAllocs()
	for b.Loop() {
		finish(d.Submit(f))
	}
}
