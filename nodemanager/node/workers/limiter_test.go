package workers_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/nodetest"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

func limited(o *mobulav1.Options) { o.MemoryLimit = 1 << 30 }

func TestATaskIsKilledOnlyAboveItsMemoryLimitAndIsNotRetried(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		processes := new(nodetest.FakeProcesses)
		w := nodetest.Open(t, processes.Use)
		d, _ := w.PythonDriver() // Its first worker has no limit.
		c := d.Submit(d.Template(nodetest.AFunction, nodetest.InPython, nodetest.Options(limited)))
		wk := w.PythonWorker()
		wk.Executes(c)
		processes.Set(1<<30, 0)
		time.Sleep(time.Second)
		d.Silence()
		processes.Set(3<<30, 0)
		if cause := wk.Order(); cause != string(workerpool.CauseMemoryLimit) {
			t.Errorf("the worker is killed because %s", cause)
		}
		e := d.Failure(c, mobulav1.ErrorKind_ERROR_KIND_OUT_OF_MEMORY)
		if e.GetMemoryLimitBytes() != 1<<30 || e.GetPeakMemoryBytes() != 3<<30 ||
			!strings.HasPrefix(e.GetHint(), "raise its memory_limit") {
			t.Errorf("the error is %v", e)
		}
	})
}

func TestAMemoryLimitThatCannotBeEnforcedIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := nodetest.Open(t) // This node cannot measure processes.
		const shared = mobulav1.Isolation_ISOLATION_SHARED
		for words, change := range map[string]func(*mobulav1.Options){
			"does not report the memory": func(*mobulav1.Options) {},
			"must not be below memory":   func(o *mobulav1.Options) { o.Memory = new(int64(2 << 30)) },
			"cannot be shared":           func(o *mobulav1.Options) { o.Isolation = shared },
			"from 32 MiB":                func(o *mobulav1.Options) { o.MemoryLimit = 512 },
		} {
			got := w.RefusalOf(t, nodetest.AFunction, nodetest.Options(limited), nodetest.Options(change))
			if !strings.Contains(got, words) {
				t.Errorf("the refusal %q does not say %q", got, words)
			}
		}
	})
}
