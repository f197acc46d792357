package service_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/service"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/tests/framework/leakcheck"
)

func TestMain(m *testing.M) { leakcheck.Main(m) }

func TestAnEmbeddedNodeRefusesWhatNeedsACluster(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]kernel.Config{
		"a network":   {Network: nodetest.Unreachable{}},
		"persistence": {Persistent: true},
		"heartbeats":  {HeartbeatInterval: time.Second},
	} {
		if _, err := service.NewEmbedded(cfg); err == nil || !strings.Contains(err.Error(), "an embedded node") {
			t.Errorf("with %s, the error is %v", name, err)
		}
	}
}

func TestATaskRunsAndItsResultComesBack(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t)
		d := w.Driver()
		f := d.Template(nodetest.AFunction)
		c := d.Submit(f)
		wk := w.Worker()
		e := wk.Executes(c)
		if string(e.GetArgs()) != string(nodetest.Value("args")) || e.GetAttempt() != 1 || !e.GetMayRunAgain() {
			t.Errorf("executed with %v", e)
		}
		wk.Done(e, "hello")
		if got := d.Result(c, 0); got != "hello" {
			t.Errorf("result is %q", got)
		}
		if got := w.Objects(); got != 1 {
			t.Errorf("%d objects", got)
		}
		d.Release(c.Object(0))
		d.Silence()
		if got := w.Objects(); got != 0 {
			t.Errorf("%d objects after release", got)
		}
		d.Goodbye()
		w.Quiescent()
	})
}
