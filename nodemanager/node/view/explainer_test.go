package view_test

import (
	"strings"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
)

func TestTheExplanationOfALostResultFollowsItsReconstruction(t *testing.T) {
	t.Parallel()
	here, there := nodetest.OpenTwo(t, nodetest.OnlyThere)
	d := here.Driver()
	c := d.Submit(d.Template(nodetest.AFunction, nodetest.Options(nodetest.FarActor)))
	far := there.Worker()
	far.Send(&mobulav1.Done{
		Handle: far.Executes(c).GetHandle(), RunNs: 1, Results: [][]byte{nodetest.Stored(far.Room(1<<20), 0)},
	})
	d.Result(c, 0)
	there.LoseJobs()
	there.Worker().Executes(c)
	here.Locked(func(n *nodetest.Node) {
		o := n.Dir.Lookup(c.Object(0))
		if got := n.Explainer.ExplainObject(o); !strings.Contains(got, "attempt 2 is at node") ||
			n.Explainer.ProducingPeer(o) == nil {
			t.Errorf("the explanation is %q", got)
		}
	})
}
