package observation_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

func TestAFinishedSupervisorLeavesNoHistory(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for namespace, want := range map[string]string{
			keyspace.Supervisors + "a": "0 tasks, 0 actors, 0 workers, 0 jobs; recorded actors: false",
			"of a user":                "2 tasks, 1 actors, 1 workers, 1 jobs; recorded actors: true",
		} {
			w := nodetest.Open(t)
			d := w.Driver(func(h *mobulav1.Hello) { h.Namespace = namespace })
			actor := d.Submit(d.Template(nodetest.AnActor))
			wk := w.Worker()
			wk.Done(wk.Executes(actor), "actor")
			d.Result(actor, 0)
			call := d.Submit(d.Template(nodetest.AMethod), nodetest.On(actor))
			wk.Done(wk.Executes(call), "done")
			d.Result(call, 0)
			d.Goodbye()
			wait.UntilMet(t, func() string {
				var running int
				var finished, recorded bool
				var got string
				w.Control.Locked(func() {
					finished = slices.ContainsFunc(w.Control.Commands, func(c *mobulav1.Command) bool {
						return c.GetFinishJob() != nil
					})
					recorded = slices.ContainsFunc(w.Control.Commands, func(c *mobulav1.Command) bool {
						return c.GetCreateActor() != nil
					})
				})
				w.Locked(func(n *nodetest.Node) {
					running = n.Jobs.Count() + len(slices.Collect(n.Workers.Values()))
					got = fmt.Sprintf("%d tasks, %d actors, %d workers, %d jobs; recorded actors: %t",
						len(n.History.All()), len(n.Actors.RecentlyDead()),
						len(n.Workers.RecentExits()), len(slices.Collect(n.Activity.Records().Jobs())), recorded)
				})
				if !finished || running > 0 || got != want {
					return fmt.Sprintf("the job %q has left %s", namespace, got)
				}
				return ""
			})
		}
	})
}
