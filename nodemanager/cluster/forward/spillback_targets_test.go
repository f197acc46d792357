package forward_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

const unschedulable = mobulav1.ErrorKind_ERROR_KIND_UNSCHEDULABLE

// bringBack makes the control plane of a node list another node as alive.
func bringBack(here *nodetest.World, node id.Node) {
	here.Knows(node)
	here.Control.Returns <- node
	synctest.Wait()
}

// runsOn submits a task, and lets a worker finish it.
func runsOn(d *nodetest.Peer, template uint32, worker func() *nodetest.Peer) {
	c := d.Submit(template)
	d.ExpectCallRuns(c, worker())
}

func TestWorkThatIsBoundToANodeRunsThereOnceTheNodeIsBack(t *testing.T) {
	t.Parallel()
	for name, kind := range map[string]mobulav1.TemplateKind{"task": nodetest.AFunction, "actor": nodetest.AnActor} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				here, there := nodetest.OpenTwo(t)
				here.Knows()
				d := here.Driver()
				bound := d.Template(kind, at(there.N.ID, false))
				for range 3 {
					if d.Outcome(d.Submit(bound)) == nil {
						t.Fatal("the work has run without its node")
					}
				}
				here.Knows(there.N.ID) // The watch of the nodes may be late.
				runsOn(d, bound, there.Worker)
			})
		})
	}
}

func TestATaskThatSelectsAnUnknownIDRunsOnceANodeHasThatID(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t)
		here.Knows()
		d := here.Driver()
		f := d.Template(nodetest.AFunction, nodetest.Options(func(o *mobulav1.Options) {
			o.LabelSelector = map[string]string{kernel.NodeIDLabel: there.N.Labels[kernel.NodeIDLabel]}
		}))
		d.Failure(d.Submit(f), unschedulable)
		here.Knows(there.N.ID)
		runsOn(d, f, there.Worker)
	})
}

func TestTasksForANodeThatIsGoneFailWithoutAPause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, _ := nodetest.OpenTwo(t)
		d, start := here.Driver(), time.Now()
		for retries := range int32(3) {
			f := d.Template(nodetest.AFunction, at(id.Node{9}, false), nodetest.Retries(retries))
			for range 10 {
				d.Failure(d.Submit(f), unschedulable)
			}
		}
		if took := time.Since(start); took >= time.Second {
			t.Errorf("30 tasks needed %v to fail", took)
		}
	})
}

func TestATaskDoesNotFailOnAnAnswerThatIsOlderThanTheTask(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t)
		d := here.Driver()
		f := d.Template(nodetest.AFunction, at(there.N.ID, false))
		release := here.Control.Hold()
		early := d.Submit(f)
		synctest.Wait()
		var asked int64
		here.Locked(func(n *nodetest.Node) { asked = n.Loop.Now() })
		time.Sleep(time.Millisecond)
		late := d.Submit(f)
		synctest.Wait()
		here.Locked(func(n *nodetest.Node) {
			n.Spillback.TargetGone(n.Jobs.Get(id.Job(d.Welcome.GetJobId())), there.N.ID, asked)
		})
		d.Failure(early, unschedulable)
		release()
		d.ExpectCallRuns(late, there.Worker())
	})
}

func TestASoftAffinityCountsAgainOnceItsNodeIsBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t)
		here.Knows()
		d := here.Driver()
		f := d.Template(nodetest.AFunction, at(there.N.ID, true))
		runsOn(d, f, here.Worker)
		bringBack(here, there.N.ID)
		runsOn(d, f, there.Worker)
	})
}

func TestASoftAffinityCountsAgainOnceItsNodeCanStartWorkers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		here, there := nodetest.OpenTwo(t)
		here.Locked(func(n *nodetest.Node) { n.Limits.Refusal = 10 * time.Second })
		failStarts(there, errors.New("too many open files"))
		d := here.Driver()
		f := d.Template(nodetest.AFunction, at(there.N.ID, true))
		runsOn(d, f, here.Worker)
		failStarts(there, nil)
		time.Sleep(time.Minute)
		runsOn(d, f, there.Worker)
	})
}

func TestASoftAffinityCountsAgainOnceItsNodeCanBeReached(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		network := &switchedNetwork{}
		here, there := nodetest.OpenTwo(t)
		here.Locked(func(n *nodetest.Node) {
			n.Limits.Refusal = 10 * time.Second
			network.Network, n.Config.Network = n.Config.Network, network
		})
		network.broken.Store(true)
		d := here.Driver()
		f := d.Template(nodetest.AFunction, at(there.N.ID, true))
		first := d.Submit(f)
		time.Sleep(30 * time.Second)
		near := here.Worker()
		d.ExpectCallRuns(first, near)
		time.Sleep(time.Minute) // Some attempts to connect fail meanwhile.
		network.broken.Store(false)
		time.Sleep(5 * time.Minute)
		runsOn(d, f, there.Worker)
	})
}

// switchedNetwork is a network in which no connection can be opened while broken is set.
type switchedNetwork struct {
	kernel.Network
	broken atomic.Bool
}

func (n *switchedNetwork) Dial(ctx context.Context, node id.Node, address, protocol string) (net.Conn, error) {
	if n.broken.Load() {
		return nil, errors.New("no route to the node")
	}
	return n.Network.Dial(ctx, node, address, protocol)
}
