package execution_test

import (
	"strings"
	"testing"
	"testing/synctest"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/execution"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

func TestAHoldDelaysADrainUnlessItsPeerHasACopyNow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, w := nodetest.OpenTwo(t)
		p := w.DialedBy()
		nodetest.Expect[*mobulav1.Welcome](p)
		var oid id.Object
		var blocker string
		w.Locked(func(n *nodetest.Node) {
			o := execution.NewPlaceholderHandle(n.Dir, nodetest.OnlyLink(n).Job, nil)
			n.Dir.Retain(o)
			n.Dir.Resolve(o, &ownership.Value{Stored: true, Size: 1 << 20})
			oid = o.ID
			blocker = "1 value that another node needs, 1048576 bytes, not yet pulled by " + nodetest.OnlyLink(n).Name()
		})
		expectNeeded := func(want, when string) {
			t.Helper()
			p.Silence()
			if got, err := w.N.Drainer.ValueBlockers(); strings.Join(got, "; ") != want || err != nil {
				t.Errorf("%s, the drain waits for %q, with the error %v", when, got, err)
			}
		}
		copied := &mobulav1.Vacancy{Draining: mobulav1.Draining_DRAINING_COPIED, CopiedObjectIds: oid[:]}
		p.Send(copied)
		p.Hold(oid)
		expectNeeded(blocker, "after a report that precedes the hold")
		p.Send(copied)
		expectNeeded("", "after the report")
		p.Release(oid)
		p.Hold(oid)
		expectNeeded(blocker, "after the peer has freed its copy and got the ref again")
	})
}
