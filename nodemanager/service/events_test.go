package service

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestKillsSpillingAndDrainsAreEvents(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, m := openWithFakeMemory(t, 0)
		d, k := w.pythonDriver()
		c := d.submit(d.template(aFunction, inPython,
			options(func(o *mobulav1.Options) { o.MaxRetries = new(int32(0)) })))
		k.execute()
		m.set(96 << 30)
		d.failure(c, mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY)
		w.locked(func(n *Node) {
			n.usage.reportSpilling(1 << 20)
			n.usage.reportSpilling(2 << 20) // It is too soon for another event.
			n.drainer.begin("a test")
		})
		wait.UntilMet(t, func() string {
			r, err := w.state().ListEvents(t.Context(), &mobulav1.ListEventsRequest{ProblemsOnly: true})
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
