package observation_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestKillsSpillingAndDrainsAreEvents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := nodetest.OpenWithFakeMemory(t, 0)
		d, k := w.PythonDriver()
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython,
			nodetest.Options(func(o *mobulav1.Options) { o.MaxRetries = new(int32(0)) })))
		k.Execute()
		m.Set(96 << 30)
		d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY)
		w.Locked(func(n *nodetest.Node) {
			n.Usage.ReportSpilling(1 << 20)
			n.Usage.ReportSpilling(2 << 20) // It is too soon for another event.
			n.Drainer.Begin("a test")
		})
		wait.UntilMet(t, func() string {
			r, err := w.State().ListEvents(t.Context(), &mobulav1.ListEventsRequest{ProblemsOnly: true})
			var kinds []mobulav1.EventKind
			for _, e := range r.GetEvents() {
				kinds = append(kinds, e.GetKind())
			}
			slices.Sort(kinds)
			want := []mobulav1.EventKind{ // The first is that of the failed task.
				mobulav1.EventKind_EVENT_KIND_UNSPECIFIED, mobulav1.EventKind_EVENT_KIND_OUT_OF_MEMORY,
				mobulav1.EventKind_EVENT_KIND_SPILLING, mobulav1.EventKind_EVENT_KIND_DRAINING,
			}
			if err != nil || !slices.Equal(kinds, want) {
				return fmt.Sprintf("the events are %v, %v", r, err)
			}
			return ""
		})
	})
}
