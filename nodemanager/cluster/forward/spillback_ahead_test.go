package forward_test

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

// retriesUsed returns how many retries the first node has counted for a task.
func retriesUsed(w *nodetest.World, c nodetest.Call) (used int32) {
	w.Locked(func(n *nodetest.Node) { used = kernel.TaskOfObject(n.Dir.Lookup(c.Object(0))).RetriesUsed() })
	return used
}

func TestOnlyTheTaskThatRanOnALostPeerUsesARetry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := nodetest.OpenOverloaded(t, false, nodetest.Retries(1))
		p.There.Lose()
		p.Here.Alone()
		if ran, waited := retriesUsed(p.Here, p.Long), retriesUsed(p.Here, p.Queued); ran != 1 || waited != 0 {
			t.Errorf("the task that ran has used %d retries, and the task behind it %d", ran, waited)
		}
	})
}

func TestATaskThatHasMovedUpOnALostPeerUsesARetry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := nodetest.OpenOverloaded(t, false, nodetest.Retries(1))
		p.Far.Done(p.RunningThere, "done")
		p.D.Result(p.Long, 0)
		p.Far.Executes(p.Queued)
		p.There.Lose()
		p.Here.Alone()
		if used := retriesUsed(p.Here, p.Queued); used != 1 {
			t.Errorf("the task has used %d retries", used)
		}
	})
}

func TestATaskThatADrainingPeerStopsUsesNoRetry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := nodetest.OpenOverloaded(t, false, nodetest.Retries(1))
		p.There.Locked(func(n *nodetest.Node) { n.Drainer.Begin("its machine is preempted") })
		synctest.Wait()
		p.There.Lose()
		p.Here.Alone()
		if used := retriesUsed(p.Here, p.Long); used != 0 {
			t.Errorf("the task has used %d retries", used)
		}
	})
}

func TestATaskWithoutRetriesIsSentOnlyWhenItCanStart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
		d := here.Driver()
		function := d.Template(nodetest.AFunction, nodetest.Options(nodetest.FarActor), nodetest.NoRetries)
		short := d.Submit(function)
		far := there.Worker()
		far.Done(far.Executes(short), "short")
		d.Result(short, 0)
		first := d.Submit(function)
		for range 50 {
			d.Submit(function)
		}
		far.Executes(first)
		time.Sleep(time.Second)
		here.Locked(func(n *nodetest.Node) {
			if sent := len(forward.TasksAt(nodetest.OnlyLink(n))); sent != 1 {
				t.Errorf("a peer that runs one task at a time has %d", sent)
			}
		})
	})
}

func TestTasksWithoutRetriesShareTheFreeResourcesOfAPeer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
		d := here.Driver()
		for at := range 20 {
			named := func(m *mobulav1.Template) { m.Options.Name = strconv.Itoa(at) }
			d.Submit(d.Template(nodetest.AFunction, nodetest.Options(nodetest.FarActor), nodetest.NoRetries, named))
		}
		there.Worker()
		time.Sleep(time.Second)
		here.Locked(func(n *nodetest.Node) {
			if sent := len(forward.TasksAt(nodetest.OnlyLink(n))); sent != 1 {
				t.Errorf("a peer that runs one task at a time has %d", sent)
			}
		})
	})
}

func TestAPeerThatHasBeenSilentMustReportAgainBeforeItGetsATask(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
		d := here.Driver()
		function := d.Template(nodetest.AFunction, nodetest.Options(nodetest.FarActor))
		first := d.Submit(function)
		far := there.Worker()
		far.Done(far.Executes(first), "first")
		d.Result(first, 0)
		time.Sleep(2 * time.Second)
		far.Executes(d.Submit(function))
		here.Locked(func(n *nodetest.Node) {
			if age := time.Duration(n.Loop.Now() - forward.HeardAt(nodetest.OnlyLink(n))); age > time.Second {
				t.Errorf("the peer has got a task %v after its last report", age)
			}
		})
	})
}
