package nodetest

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/tests/framework/leakcheck"
)

func TestMain(m *testing.M) { leakcheck.Main(m) }

func TestASingleNodeIsEmbeddedUnlessTheVariableIsSet(t *testing.T) {
	t.Setenv(ClusterVariable, "")
	if Open(t).N.All != nil {
		t.Error("a single node has the cluster's components")
	}
	t.Setenv(ClusterVariable, "1")
	if Open(t).N.All == nil {
		t.Errorf("%s has no effect", ClusterVariable)
	}
}

// errorRecorder is a test that keeps what is reported with Error, instead of failing.
type errorRecorder struct {
	testing.TB
	reported string
}

// Error implements testing.TB.
func (r *errorRecorder) Error(args ...any) { r.reported += fmt.Sprint(args...) }

func TestAnEventThatBreaksAnInvariantFailsTheTest(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(testing.TB, ...func(*kernel.Config)) *World{
		"embedded": OpenEmbedded, "with the cluster": OpenWithCluster,
	} {
		synctest.Test(t, func(t *testing.T) {
			r := &errorRecorder{TB: t}
			w := start(r)
			w.Driver()
			w.Locked(func(n *Node) {
				for j := range n.Jobs.Values() {
					j.Lineage.ChargeRecord(1)
				}
			})
			if !strings.Contains(r.reported, "1 bytes are charged for lineage records") {
				t.Errorf("%s: the harness reports %q", name, r.reported)
			}
		})
	}
}
