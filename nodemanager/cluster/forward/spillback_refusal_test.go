package forward_test

import (
	"errors"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// failStarts makes every start of a worker fail with err. If err is nil, workers start again.
func failStarts(w *nodetest.World, err error) {
	w.Procs.Mu.Lock()
	defer w.Procs.Mu.Unlock()
	w.Procs.Refuse = err
}

func TestATaskRunsElsewhereIfItsNodeCannotStartAWorker(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t)
		failStarts(here, errors.New("no interpreter here"))
		d := here.Driver()
		c := d.Submit(d.Template(nodetest.AFunction))
		w := there.Worker()
		w.Done(w.Executes(c), "there")
		if got := d.Result(c, 0); got != "there" {
			t.Errorf("the result is %q", got)
		}
	})
}

func TestATaskThatNoNodeCanStartFailsAndNamesTheNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenBoth(t)
		failStarts(here, errors.New("no interpreter here"))
		failStarts(there, errors.New("no interpreter there"))
		d := here.Driver()
		message := d.Failure(d.Submit(d.Template(nodetest.AFunction)), mobulav1.ErrorKind_ERROR_KIND_WORKER_START).
			GetMessage()
		for _, want := range []string{
			here.N.ID.String(), "no interpreter here", there.N.ID.String(), "no interpreter there",
		} {
			if !strings.Contains(message, want) {
				t.Errorf("%q does not say %q", message, want)
			}
		}

		far := d.Template(nodetest.AFunction, nodetest.Only("far"))
		if e := d.Failure(d.Submit(far),
			mobulav1.ErrorKind_ERROR_KIND_WORKER_START); e.GetNode() != there.N.ID.String() {
			t.Errorf("the error is %v", e)
		}
		failStarts(there, nil)
		again := d.Submit(far)
		there.Worker().Executes(again)
	})
}

// The other node has the resource but never has room, so only the node that has refused can run the task.
func TestANodeIsTriedAgainAfterItCouldNotStartAWorker(t *testing.T) {
	t.Parallel()
	for _, failing := range []string{"origin", "middle"} {
		t.Run(failing, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := nodetest.OpenThreeNodes(t)
				origin := c.Nodes["origin"]
				holder := c.D.Submit(c.D.Template(nodetest.AnActor, nodetest.Options(func(o *mobulav1.Options) {
					o.NumCpus, o.Resources = new(int64),
						map[string]int64{"third": kernel.Unit, "member": kernel.Unit, "pump": 2 * kernel.Unit}
				})))
				c.Worker("third").Done(c.Worker("third").Executes(holder), "created")
				c.D.Result(holder, 0)
				origin.Knows(nodetest.RelayNodes[failing], nodetest.RelayNodes["third"])
				origin.Locked(func(n *nodetest.Node) { n.Limits.Refusal = 10 * time.Millisecond })

				failStarts(c.Nodes[failing], errors.New("too many open files"))
				resource := map[string]string{"origin": "pump", "middle": "member"}[failing]
				task := c.D.Submit(c.D.Template(nodetest.AFunction, nodetest.Only(resource),
					nodetest.Options(func(o *mobulav1.Options) { o.Isolation = mobulav1.Isolation_ISOLATION_PROCESS })))
				wait.UntilMet(t, func() (why string) {
					why = "no refusal has expired"
					origin.Locked(func(n *nodetest.Node) {
						if o := n.Dir.Lookup(task.Object(0)); o != nil &&
							forward.RefusalsExpired(kernel.TaskOfObject(o).Template) > 0 {
							why = ""
						}
					})
					return why
				})
				failStarts(c.Nodes[failing], nil)
				c.Nodes[failing].Worker().Executes(task)
			})
		})
	}
}

func TestANestedTaskGoesToAThirdNodeWhenAnActorHoldsItsResource(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := &nodetest.FakeNetwork{T: t, Nodes: make(map[id.Node]*nodetest.Node)}
		var worlds []*nodetest.World
		for i, custom := range []map[string]int64{
			nil, {"far": kernel.Unit, "second": kernel.Unit}, {"far": kernel.Unit},
		} {
			w := nodetest.Open(t, func(c *kernel.Config) {
				c.NodeID = id.Node{byte(i + 1)}
				c.Network = nodetest.Port{FakeNetwork: network, Node: c.NodeID}
				maps.Copy(c.Resources.Custom, custom)
			})
			network.Nodes[w.N.ID], worlds = w.N, append(worlds, w)
		}
		first, second, third := worlds[0], worlds[1], worlds[2]
		first.Knows(second.N.ID)
		second.Knows(third.N.ID)
		third.Knows(second.N.ID)
		d := first.Driver()
		holder := d.Submit(d.Template(nodetest.AnActor, nodetest.Only("far")))
		w := second.Worker()
		w.Done(w.Executes(holder), "created")
		d.Result(holder, 0)
		outer := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("second")))
		w = second.Worker()
		w.Executes(outer)
		inner := w.Submit(w.Template(nodetest.AFunction, nodetest.Only("far")))
		third.Worker().Executes(inner)
	})
}
