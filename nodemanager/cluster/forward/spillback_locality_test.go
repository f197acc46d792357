package forward_test

import (
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/cluster/forward"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func TestATaskThatPrefersThisNodeDoesNotFollowItsArguments(t *testing.T) {
	t.Parallel()
	for name, prefer := range map[string]func(*nodetest.Node) *mobulav1.SchedulingStrategy{
		"affinity": func(n *nodetest.Node) *mobulav1.SchedulingStrategy {
			return &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_NodeAffinity_{
				NodeAffinity: &mobulav1.SchedulingStrategy_NodeAffinity{NodeId: n.ID[:], Soft: true},
			}}
		},
		"labels": func(n *nodetest.Node) *mobulav1.SchedulingStrategy {
			return &mobulav1.SchedulingStrategy{Kind: &mobulav1.SchedulingStrategy_NodeLabels_{
				NodeLabels: &mobulav1.SchedulingStrategy_NodeLabels{
					Soft: map[string]string{kernel.NodeIDLabel: n.Labels[kernel.NodeIDLabel]},
				},
			}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				p := nodetest.OpenPair(t)
				made, far := p.D.Submit(p.Function), p.There.Worker()
				e := far.Executes(made)
				p.Near.Done(p.Running, "there is room here now")
				p.D.Result(p.Busy, 0)
				large := far.Write(make([]byte, 2*forward.LocalityMinBytes))
				far.Send(&mobulav1.Done{Handle: e.GetHandle(), RunNs: 1, Results: [][]byte{large}})
				p.D.Result(made, 0)

				here := p.D.Template(nodetest.AFunction, nodetest.Options(func(o *mobulav1.Options) {
					o.SchedulingStrategy = prefer(p.Here.N)
				}))
				reading := p.D.Submit(here, nodetest.Refs(made.Object(0)))
				nodetest.Expect[*mobulav1.Segment](p.Near)
				p.Near.Conn.DropFiles()
				p.Near.Done(p.Near.Executes(reading), "its argument was pulled")
				p.D.Result(reading, 0)
			})
		})
	}
}
