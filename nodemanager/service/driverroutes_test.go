package service

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// relay is a job that has reached a third node through a task on an intermediate node.
type relay struct {
	origin, middle, third *world
	unreached             *world // The job has not reached this node.
	driver, outer, inner  *peer
	// The task that the intermediate node has sent to the third node. It is still running.
	nested *mobulav1.Execute
}

var relayNodes = map[string]id.Node{"origin": {1}, "middle": {2}, "third": {3}, "unreached": {4}}

// openRelay starts the nodes. Each has a resource of its own name. beforeNesting may change the job at the intermediate
// node.
func openRelay(t *testing.T, beforeNesting func(*job)) *relay {
	t.Helper()
	e := &fakeNetwork{t: t, nodes: make(map[id.Node]*Node)}
	jobs := newJobRecords()
	start := func(name string) *world {
		w := open(t, func(c *Config) {
			c.NodeID, c.Network, c.Resources.Custom[name] = relayNodes[name], port{e, relayNodes[name]}, 4*unit
		})
		e.nodes[w.n.id], w.control.alone = w.n, relayNodes
		w.control.locked(func() { w.control.jobs = jobs })
		w.knows(id.Node{1}, id.Node{2}, id.Node{3})
		return w
	}
	r := &relay{origin: start("origin"), middle: start("middle"), third: start("third"), unreached: start("unreached")}
	r.origin.control.lineage = r.third.control.lineage
	r.driver = r.origin.driver()
	outer := r.driver.submit(r.driver.template(aFunction, only("middle"), noRetries))
	r.outer = r.middle.worker()
	r.outer.executes(outer)
	if beforeNesting != nil {
		r.middle.locked(func(n *Node) {
			for _, j := range n.jobs.byID {
				beforeNesting(j)
			}
		})
	}
	inner := r.outer.submit(r.outer.template(aFunction, only("third")))
	r.inner = r.third.worker()
	r.nested = r.inner.executes(inner)
	r.driver.release(outer.object(0))
	return r
}

var noRetries = options(func(o *mobulav1.Options) { o.MaxRetries = new(int32) })

// loseMiddle loses the intermediate node, and waits until the third node has a driver link to the driver's node.
func (r *relay) loseMiddle(lose func(*world)) {
	r.third.t.Helper()
	lose(r.middle)
	wait.UntilMet(r.third.t, func() (why string) {
		r.third.locked(func(n *Node) {
			if len(n.jobs.byID) == 0 {
				why = "the job has ended on the third node"
			}
			for _, j := range n.jobs.byID {
				if j.driverLink.node != r.origin.n.id {
					why = "the driver link still leads to the lost node"
				}
			}
		})
		return why
	})
}

// record sets the job's record in the control plane.
func (r *relay) record(status mobulav1.JobStatus, open bool) {
	r.third.control.jobs.put(&mobulav1.JobRecord{JobId: r.driver.welcome.GetJobId(), Status: status, Open: open})
}

// resultOf returns the result of a call of the driver. It skips the outcome of the task on the lost node.
func (r *relay) resultOf(c call) string {
	r.driver.t.Helper()
	for {
		if got := expect[*mobulav1.Result](r.driver); got.GetSequence() == c.GetSequence() {
			return text(got.GetValue())
		}
	}
}

var waysToLoseANode = map[string]func(*world){"its connections break": (*world).cut, "it shuts down": (*world).close}

func TestWorkOfTheDriverSurvivesTheNodeThatBroughtTheJob(t *testing.T) {
	t.Parallel()
	for name, lose := range waysToLoseANode {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := openRelay(t, nil)
				d := r.driver
				actor := d.submit(d.template(anActor, only("third")))
				host := r.third.worker()
				host.done(host.executes(actor), "made")
				r.resultOf(actor)
				task := d.submit(d.template(aFunction, only("third"), noRetries))
				worker := r.inner
				running := worker.executes(task)

				r.loseMiddle(lose)
				worker.done(running, "finished")
				if got := r.resultOf(task); got != "finished" {
					t.Errorf("the running task gives %q", got)
				}
				called := d.submit(d.template(aMethod), on(actor))
				host.done(host.executes(called), "called")
				if got := r.resultOf(called); got != "called" {
					t.Errorf("the actor gives %q", got)
				}
				d.goodbye()
				r.third.quiescent()
				r.origin.quiescent()
			})
		})
	}
}

func TestWorkOfTheLostNodeStopsThoughTheJobGoesOn(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRelay(t, nil)
		actor := r.outer.submit(r.outer.template(anActor, only("third")))
		host := r.third.worker()
		host.done(host.executes(actor), "made")
		host.executes(r.outer.submit(r.outer.template(aMethod), on(actor))) // The call keeps the actor referenced.

		r.loseMiddle((*world).cut)
		if got := expect[*mobulav1.CancelTask](r.inner); got.GetHandle() != r.nested.GetHandle() {
			t.Errorf("the nested task is not cancelled: %v", got)
		}
		host.silence() // The actor's owner is not known to be dead.
		r.driver.goodbye()
		r.third.quiescent()
	})
}

func TestJobEndsOnTheThirdNodeWithItsDriver(t *testing.T) {
	t.Parallel()
	for ending, end := range map[string]func(*relay){
		"the driver exits": func(r *relay) { r.driver.goodbye() },
		"the driver's node is lost": func(r *relay) {
			r.origin.close()
			r.record(mobulav1.JobStatus_JOB_STATUS_FAILED, false)
		},
	} {
		for state, prepare := range map[string]func(*relay){
			"through the intermediate node": func(*relay) {},
			"after that node was lost":      func(r *relay) { r.loseMiddle((*world).cut) },
			"with a direct link too": func(r *relay) {
				task := r.driver.submit(r.driver.template(aFunction, only("third")))
				r.inner.executes(task)
			},
		} {
			t.Run(ending+" "+state, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					r := openRelay(t, nil)
					prepare(r)
					end(r)
					r.third.quiescent()
					r.middle.quiescent()
					if ending == "the driver exits" {
						r.origin.quiescent()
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
		for _, w := range []*world{r.origin, r.middle, r.third} {
			releases = append(releases, w.control.hold())
			t.Cleanup(releases[len(releases)-1])
		}
		r.driver.goodbye()
		if got := expect[*mobulav1.CancelTask](r.inner); got.GetHandle() != r.nested.GetHandle() {
			t.Errorf("the nested task is not cancelled: %v", got)
		}
		for _, release := range releases {
			release()
		}
		for _, w := range []*world{r.origin, r.middle, r.third} {
			w.quiescent()
		}
	})
}

func TestJobStaysOnANodeForAsLongAsItsRecordIsOpen(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRelay(t, nil)
		r.record(mobulav1.JobStatus_JOB_STATUS_FAILED, true)
		r.middle.cut()
		wait.UntilMet(t, func() (why string) {
			r.third.locked(func(n *Node) {
				if j := n.jobs.get(id.Job(r.driver.welcome.GetJobId())); j == nil || !j.Driverless() ||
					n.follower.reading {
					why = "the node has not kept the job without its driver"
				}
			})
			return why
		})
		r.record(mobulav1.JobStatus_JOB_STATUS_FAILED, false)
		r.third.quiescent()
	})
}

// Other nodes may bring a job back to its driver's node before they hear that the driver has exited. The job is then a
// remote job there too.
func TestJobEndsOnAllNodesIfItComesBackToTheNodeOfItsDriver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		former := relayNodes["unreached"]
		r := openRelay(t, func(j *job) { j.driverNode = driverNode{node: former} })
		r.third.locked(func(n *Node) {
			for _, j := range n.jobs.byID {
				n.peers.connect(j, former, "", 0)
			}
		})
		if got := expect[*mobulav1.CancelTask](r.inner); got.GetHandle() != r.nested.GetHandle() {
			t.Errorf("the nested task is not cancelled: %v", got)
		}
		r.record(mobulav1.JobStatus_JOB_STATUS_SUCCEEDED, false)
		for _, w := range []*world{r.middle, r.third, r.unreached} {
			w.quiescent()
		}
	})
}

func TestJobEndsWithItsDriverLinkIfTheNodeOfTheDriverIsUnknown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRelay(t, func(j *job) { j.driverNode = driverNode{} })
		r.middle.cut()
		r.third.quiescent()
	})
}

func TestTaskOnTheThirdNodeCanUseTheNodeOfTheDriver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRelay(t, nil)
		back := r.inner.submit(r.inner.template(aFunction, only("origin")))
		worker := r.origin.worker()
		worker.done(worker.executes(back), "from the driver's node")
		if got := r.inner.result(back, 0); got != "from the driver's node" {
			t.Errorf("the result is %q", got)
		}
	})
}

func TestNodeOfTheDriverTakesOverFromTheThirdNodeOverANewDriverLink(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := openRelay(t, nil)
		task := r.driver.submit(r.driver.template(aFunction, only("third")))
		worker := r.inner
		running := worker.executes(task)
		put := worker.put(value("kept"))
		wait.UntilMet(t, func() (why string) { // The lineage record is first written for the intermediate node.
			r.third.locked(func(n *Node) {
				if o := n.dir.Lookup(put); o == nil {
					why = "the value has not arrived"
				} else {
					n.lineageRecords.persist(jobOf(o).driverLink, []*ownership.Object{o})
				}
			})
			return why
		})
		r.loseMiddle((*world).cut)
		worker.send(&mobulav1.Done{Handle: running.GetHandle(), RunNs: 1, Results: [][]byte{value("refs", put)}})
		r.resultOf(task)
		r.third.cut()
		r.driver.get(put)
		for {
			if got := expect[*mobulav1.Result](r.driver); string(got.GetObjectId()) == string(put[:]) {
				if text(got.GetValue()) != "kept" {
					t.Errorf("the value is %q", text(got.GetValue()))
				}
				return
			}
		}
	})
}

func TestATaskOfAClosedLinkStopsUnlessSomebodyElseHoldsIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openThreeNodes(t)
		c.start("third") // The driver link leads to the driver's node.
		c.start("middle")
		middle, third := c.worker("middle"), c.worker("third")
		held := middle.submit(middle.template(aFunction, only("third")))
		third.executes(held)
		c.lendToThird(held.object(0))
		running := third.executes(middle.submit(middle.template(aFunction, only("third"))))

		c.nodes["middle"].cut()
		if got := expect[*mobulav1.CancelTask](third); got.GetHandle() != running.GetHandle() {
			t.Errorf("the wrong task is cancelled: %v", got)
		}
		third.silence()
	})
}
