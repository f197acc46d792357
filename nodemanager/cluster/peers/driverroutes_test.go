package peers_test

import (
	"slices"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// relay is a job that has reached a third node through a task on an intermediate node.
type relay struct {
	origin, middle, third *nodetest.World
	unreached             *nodetest.World // The job has not reached this node.
	driver, outer, inner  *nodetest.Peer
	// The task that the intermediate node has sent to the third node. It is still running.
	nested *mobulav1.Execute
}

// openRelay starts the nodes. Each has a resource of its own name. beforeNesting may change the job at the intermediate
// node.
func openRelay(t *testing.T, beforeNesting func(*kernel.Job)) *relay {
	t.Helper()
	e := &nodetest.FakeNetwork{T: t, Nodes: make(map[id.Node]*nodetest.Node)}
	jobs := nodetest.NewJobRecords()
	start := func(name string) *nodetest.World {
		w := nodetest.Open(t, func(c *kernel.Config) {
			c.NodeID, c.Resources.Custom[name] = nodetest.RelayNodes[name], 4*kernel.Unit
			c.Network = nodetest.Port{FakeNetwork: e, Node: c.NodeID}
		})
		e.Nodes[w.N.ID], w.Control.Alone = w.N, nodetest.RelayNodes
		w.Control.Locked(func() { w.Control.Jobs = jobs })
		w.Knows(id.Node{1}, id.Node{2}, id.Node{3})
		return w
	}
	r := &relay{origin: start("origin"), middle: start("middle"), third: start("third"), unreached: start("unreached")}
	r.origin.Control.Lineage = r.third.Control.Lineage
	r.driver = r.origin.Driver()
	outer := r.driver.Submit(r.driver.Template(nodetest.AFunction, nodetest.Only("middle"), nodetest.NoRetries))
	r.outer = r.middle.Worker()
	r.outer.Executes(outer)
	if beforeNesting != nil {
		r.middle.Locked(func(n *nodetest.Node) {
			for j := range n.Jobs.Values() {
				beforeNesting(j)
			}
		})
	}
	inner := r.outer.Submit(r.outer.Template(nodetest.AFunction, nodetest.Only("third")))
	r.inner = r.third.Worker()
	r.nested = r.inner.Executes(inner)
	r.driver.Release(outer.Object(0))
	return r
}

// loseMiddle loses the intermediate node, and waits until the third node has a driver link to the driver's node.
func (r *relay) loseMiddle(lose func(*nodetest.World)) {
	r.third.T.Helper()
	lose(r.middle)
	wait.UntilMet(r.third.T, func() (why string) {
		r.third.Locked(func(n *nodetest.Node) {
			if len(slices.Collect(n.Jobs.Values())) == 0 {
				why = "the job has ended on the third node"
			}
			for j := range n.Jobs.Values() {
				if j.DriverLink.Node != r.origin.N.ID {
					why = "the driver link still leads to the lost node"
				}
			}
		})
		return why
	})
}

// record sets the job's record in the control plane.
func (r *relay) record(status mobulav1.JobStatus, open bool) {
	r.third.Control.Jobs.Put(&mobulav1.JobRecord{JobId: r.driver.Welcome.GetJobId(), Status: status, Open: open})
}

// resultOf returns the result of a call of the driver. It skips the outcome of the task on the lost node.
func (r *relay) resultOf(c nodetest.Call) string {
	r.driver.T.Helper()
	for {
		if got := nodetest.Expect[*mobulav1.Result](r.driver); got.GetSequence() == c.GetSequence() {
			return nodetest.Text(got.GetValue())
		}
	}
}

var waysToLoseANode = map[string]func(*nodetest.World){
	"its connections break": (*nodetest.World).Cut,
	"it shuts down":         (*nodetest.World).Close,
}

func TestWorkOfTheDriverSurvivesTheNodeThatBroughtTheJob(t *testing.T) {
	t.Parallel()
	for name, lose := range waysToLoseANode {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := openRelay(t, nil)
				d := r.driver
				actor := d.Submit(d.Template(nodetest.AnActor, nodetest.Only("third")))
				host := r.third.Worker()
				host.Done(host.Executes(actor), "made")
				r.resultOf(actor)
				task := d.Submit(d.Template(nodetest.AFunction, nodetest.Only("third"), nodetest.NoRetries))
				worker := r.inner
				running := worker.Executes(task)

				r.loseMiddle(lose)
				worker.Done(running, "finished")
				if got := r.resultOf(task); got != "finished" {
					t.Errorf("the running task gives %q", got)
				}
				called := d.Submit(d.Template(nodetest.AMethod), nodetest.On(actor))
				host.Done(host.Executes(called), "called")
				if got := r.resultOf(called); got != "called" {
					t.Errorf("the actor gives %q", got)
				}
				d.Goodbye()
				r.third.Quiescent()
				r.origin.Quiescent()
			})
		})
	}
}

func TestWorkOfTheLostNodeStopsThoughTheJobGoesOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRelay(t, nil)
		actor := r.outer.Submit(r.outer.Template(nodetest.AnActor, nodetest.Only("third")))
		host := r.third.Worker()
		host.Done(host.Executes(actor), "made")
		// The call keeps the actor referenced.
		host.Executes(r.outer.Submit(r.outer.Template(nodetest.AMethod), nodetest.On(actor)))

		r.loseMiddle((*nodetest.World).Cut)
		if got := nodetest.Expect[*mobulav1.CancelTask](r.inner); got.GetHandle() != r.nested.GetHandle() {
			t.Errorf("the nested task is not cancelled: %v", got)
		}
		host.Silence() // The actor's owner is not known to be dead.
		r.driver.Goodbye()
		r.third.Quiescent()
	})
}

func TestJobEndsOnTheThirdNodeWithItsDriver(t *testing.T) {
	t.Parallel()
	for ending, end := range map[string]func(*relay){
		"the driver exits": func(r *relay) { r.driver.Goodbye() },
		"the driver's node is lost": func(r *relay) {
			r.origin.Close()
			r.record(mobulav1.JobStatus_JOB_STATUS_FAILED, false)
		},
	} {
		for state, prepare := range map[string]func(*relay){
			"through the intermediate node": func(*relay) {},
			"after that node was lost":      func(r *relay) { r.loseMiddle((*nodetest.World).Cut) },
			"with a direct link too": func(r *relay) {
				task := r.driver.Submit(r.driver.Template(nodetest.AFunction, nodetest.Only("third")))
				r.inner.Executes(task)
			},
		} {
			t.Run(ending+" "+state, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					r := openRelay(t, nil)
					prepare(r)
					end(r)
					r.third.Quiescent()
					r.middle.Quiescent()
					if ending == "the driver exits" {
						r.origin.Quiescent()
					}
				})
			})
		}
	}
}

func TestWorkOfTheDriverStopsOnAllNodesWithoutTheControlPlane(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRelay(t, nil)
		var releases []func()
		for _, w := range []*nodetest.World{r.origin, r.middle, r.third} {
			releases = append(releases, w.Control.Hold())
			t.Cleanup(releases[len(releases)-1])
		}
		r.driver.Goodbye()
		if got := nodetest.Expect[*mobulav1.CancelTask](r.inner); got.GetHandle() != r.nested.GetHandle() {
			t.Errorf("the nested task is not cancelled: %v", got)
		}
		for _, release := range releases {
			release()
		}
		for _, w := range []*nodetest.World{r.origin, r.middle, r.third} {
			w.Quiescent()
		}
	})
}

func TestJobStaysOnANodeForAsLongAsItsRecordIsOpen(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRelay(t, nil)
		r.record(mobulav1.JobStatus_JOB_STATUS_FAILED, true)
		r.middle.Cut()
		wait.UntilMet(t, func() (why string) {
			r.third.Locked(func(n *nodetest.Node) {
				if j := n.Jobs.Get(id.Job(r.driver.Welcome.GetJobId())); j == nil || !j.Driverless() ||
					n.Follower.Reading() {
					why = "the node has not kept the job without its driver"
				}
			})
			return why
		})
		r.record(mobulav1.JobStatus_JOB_STATUS_FAILED, false)
		r.third.Quiescent()
	})
}

// Other nodes may bring a job back to its driver's node before they hear that the driver has exited. The job is then a
// remote job there too.
func TestJobEndsOnAllNodesIfItComesBackToTheNodeOfItsDriver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		former := nodetest.RelayNodes["unreached"]
		r := openRelay(t, func(j *kernel.Job) { j.DriverNode = kernel.DriverNode{Node: former} })
		r.third.Locked(func(n *nodetest.Node) {
			for j := range n.Jobs.Values() {
				n.Peers.Connect(j, former, "")
			}
		})
		if got := nodetest.Expect[*mobulav1.CancelTask](r.inner); got.GetHandle() != r.nested.GetHandle() {
			t.Errorf("the nested task is not cancelled: %v", got)
		}
		r.record(mobulav1.JobStatus_JOB_STATUS_SUCCEEDED, false)
		for _, w := range []*nodetest.World{r.middle, r.third, r.unreached} {
			w.Quiescent()
		}
	})
}

func TestJobEndsWithItsDriverLinkIfTheNodeOfTheDriverIsUnknown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRelay(t, func(j *kernel.Job) { j.DriverNode = kernel.DriverNode{} })
		r.middle.Cut()
		r.third.Quiescent()
	})
}

func TestTaskOnTheThirdNodeCanUseTheNodeOfTheDriver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRelay(t, nil)
		back := r.inner.Submit(r.inner.Template(nodetest.AFunction, nodetest.Only("origin")))
		worker := r.origin.Worker()
		worker.Done(worker.Executes(back), "from the driver's node")
		if got := r.inner.Result(back, 0); got != "from the driver's node" {
			t.Errorf("the result is %q", got)
		}
	})
}

func TestNodeOfTheDriverTakesOverFromTheThirdNodeOverANewDriverLink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRelay(t, nil)
		task := r.driver.Submit(r.driver.Template(nodetest.AFunction, nodetest.Only("third")))
		worker := r.inner
		running := worker.Executes(task)
		put := worker.Put(nodetest.Value("kept"))
		wait.UntilMet(t, func() (why string) { // The lineage record is first written for the intermediate node.
			r.third.Locked(func(n *nodetest.Node) {
				if o := n.Dir.Lookup(put); o == nil {
					why = "the value has not arrived"
				} else {
					n.LineageRecords.Write(o)
					n.Barrier.Hold(kernel.JobOf(o).DriverLink.Session)
				}
			})
			return why
		})
		r.loseMiddle((*nodetest.World).Cut)
		worker.Send(
			&mobulav1.Done{Handle: running.GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Value("refs", put)}},
		)
		r.resultOf(task)
		r.third.Cut()
		r.driver.Get(put)
		for {
			if got := nodetest.Expect[*mobulav1.Result](r.driver); string(got.GetObjectId()) == string(put[:]) {
				if nodetest.Text(got.GetValue()) != "kept" {
					t.Errorf("the value is %q", nodetest.Text(got.GetValue()))
				}
				return
			}
		}
	})
}

func TestATaskOfAClosedLinkStopsUnlessSomebodyElseHoldsIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		c.Start("third") // The driver link leads to the driver's node.
		c.Start("middle")
		middle, third := c.Worker("middle"), c.Worker("third")
		held := middle.Submit(middle.Template(nodetest.AFunction, nodetest.Only("third")))
		third.Executes(held)
		c.LendToThird(held.Object(0))
		running := third.Executes(middle.Submit(middle.Template(nodetest.AFunction, nodetest.Only("third"))))

		c.Nodes["middle"].Cut()
		if got := nodetest.Expect[*mobulav1.CancelTask](third); got.GetHandle() != running.GetHandle() {
			t.Errorf("the wrong task is cancelled: %v", got)
		}
		third.Silence()
	})
}
