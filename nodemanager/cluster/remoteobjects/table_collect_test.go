package remoteobjects_test

import (
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// lendThroughMiddle lets the worker of the third node hold an object, which only the middle node has passed to it.
func lendThroughMiddle(c *nodetest.ThreeNodes, oid id.Object) {
	task, e := c.Start("middle", nodetest.Inside(oid))
	c.LendToThird(oid)
	c.Worker("middle").Done(e, "passed the ref on")
	c.D.Result(task, 0)
}

// startWideActor starts an actor whose handle the third node holds, and queues a task that needs its resources.
func startWideActor(c *nodetest.ThreeNodes) nodetest.Call {
	made := c.D.Submit(c.D.Template(nodetest.AnActor, nodetest.Options(func(o *mobulav1.Options) {
		o.Resources = map[string]int64{"origin": 3 * kernel.Unit}
	})))
	host := c.Nodes["origin"].Worker()
	host.Done(host.Executes(made), "")
	c.D.Ignore(mobulav1.FrameKind_FRAME_KIND_COLLECT)
	c.D.Result(made, 0)
	lendThroughMiddle(c, made.Object(0))
	c.D.Submit(c.D.Template(nodetest.AFunction, nodetest.Only("origin")))
	return made
}

func askHoldersToCollect(w *nodetest.World, oid id.Object, r kernel.CollectRequest) {
	w.Locked(func(n *nodetest.Node) {
		r.Awaited, r.Also = []*ownership.Object{n.Dir.Lookup(oid)}, func(*kernel.Session) bool { return false }
		r.Send(n.Loop)
	})
	synctest.Wait()
}

func TestQueuedWorkAsksADistantHolderOfAHandleToCollect(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t, func(c *kernel.Config) { c.CollectHandles = true })
		startWideActor(c)
		nodetest.Expect[*mobulav1.Collect](c.Worker("third"))
	})
}

func TestQueuedWorkAsksAGoHolderOfAPythonJobsHandleToCollect(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t, func(c *kernel.Config) { c.CollectHandles = true })
		made := startWideActor(c)
		setLanguage := func(language mobulav1.Language) {
			c.Nodes["origin"].Locked(func(n *nodetest.Node) {
				kernel.JobOf(n.Dir.Lookup(made.Object(0))).Language = language
			})
		}
		setLanguage(mobulav1.Language_LANGUAGE_PYTHON)
		defer setLanguage(mobulav1.Language_LANGUAGE_GO) // The job could not start a Python worker.
		nodetest.Expect[*mobulav1.Collect](c.Worker("third"))
	})
}

func TestRequestsForHandlesArePassedOnOnceASecond(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		x := c.D.Put(nodetest.Value("x"))
		lendThroughMiddle(c, x)
		for range 2 {
			for range 3 {
				askHoldersToCollect(c.Nodes["origin"], x, kernel.CollectRequest{ForHandles: true})
			}
			nodetest.Expect[*mobulav1.Collect](c.Worker("third"))
			c.Worker("third").Silence()
			time.Sleep(time.Second)
		}
	})
}

func TestARequestToCollectPassesALimitedNumberOfNodes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.OpenThreeNodes(t)
		x := c.D.Put(nodetest.Value("x"))
		lendThroughMiddle(c, x)
		askHoldersToCollect(c.Nodes["origin"], x, kernel.CollectRequest{Hops: 16})
		nodetest.Expect[*mobulav1.Collect](c.Worker("middle"))
		c.Worker("third").Silence()
		askHoldersToCollect(c.Nodes["origin"], x, kernel.CollectRequest{Hops: 15})
		nodetest.Expect[*mobulav1.Collect](c.Worker("third"))
		c.Worker("third").Silence()
	})
}

func TestARequestToCollectReachesAHolderInAnotherJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.OpenWithCluster(t)
		owner, inGo, inPython, stranger := w.Driver(), w.Driver(), w.Driver(nodetest.InPythonHello), w.Driver()
		x := owner.Put(nodetest.Value("x"))
		w.Locked(func(n *nodetest.Node) { n.Dir.Lookup(x).SharedAcrossJobs = true })
		inGo.Hold(x)
		inPython.Hold(x)
		askHoldersToCollect(w, x, kernel.CollectRequest{ForHandles: true})
		nodetest.Expect[*mobulav1.Collect](inGo)
		inPython.Silence()
		askHoldersToCollect(w, x, kernel.CollectRequest{})
		nodetest.Expect[*mobulav1.Collect](inPython)
		stranger.Silence()
	})
}
