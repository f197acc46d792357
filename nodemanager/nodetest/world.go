package nodetest

import (
	"fmt"
	"log/slog"
	"os"
	"testing"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/service"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/system/oom"
	"github.com/mobula-dev/mobula/nodemanager/system/stateapi"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
	"github.com/mobula-dev/mobula/tests/framework/memdisk"
	"github.com/mobula-dev/mobula/tests/framework/wait"
)

// WaitTimeout is how long a test waits for an event that must happen.
const WaitTimeout = time.Minute

// ClusterVariable names an environment variable. If it is not empty, Open gives every node the cluster's components.
const ClusterVariable = "MOBULA_TEST_WITH_CLUSTER"

// Secret is the secret of every node.
var Secret = []byte("the node's secret")

// World is a real node with a fake control plane and fake workers, which the test drives frame by frame.
type World struct {
	T       testing.TB
	N       *Node
	Control *Control
	Procs   *Procs
}

// Open starts a node with one CPU, and closes it when the test ends. If the node has no network, no heartbeats and no
// persistence, it is embedded: it has none of the cluster's components.
func Open(t testing.TB, change ...func(*kernel.Config)) *World {
	t.Helper()
	return open(t, os.Getenv(ClusterVariable) != "", change)
}

// OpenWithCluster is like Open, but the node always has the cluster's components.
func OpenWithCluster(t testing.TB, change ...func(*kernel.Config)) *World {
	t.Helper()
	return open(t, true, change)
}

// OpenEmbedded is like Open, but the node never has the cluster's components.
func OpenEmbedded(t testing.TB, change ...func(*kernel.Config)) *World {
	t.Helper()
	return open(t, false, change)
}

func open(t testing.TB, withCluster bool, change []func(*kernel.Config)) *World {
	t.Helper()
	w := &World{T: t, Control: newControl(), Procs: newProcs(t)}
	cfg := kernel.Config{
		NodeID: id.Node{1}, Epoch: 1, Hostname: "here", Build: "test", Secret: Secret, CPUs: 1,
		Resources: resource.Request{
			CPUs: kernel.Unit, GPUs: kernel.Unit, Memory: 1 << 30, Custom: map[string]int64{"pump": 2 * kernel.Unit},
		},
		Scheduler: scheduler.Config{
			RevokeAfterNs: int64(time.Hour), OverdueCheckNs: int64(time.Hour), WarmWorkers: -1, PipelineTargetNs: 1,
		},
		StoreBytes: 64 << 20, ControlPlane: w.Control, Logger: slog.New(slog.DiscardHandler),
		CheckpointDisk: new(memdisk.Disk),
		Memory:         oom.Config{Source: new(FakeMemory)}, AdjustLimits: patient, InMemory: inVirtualTime(),
	}
	for _, c := range change {
		c(&cfg)
	}
	w.N = new(Node)
	sim := &service.Simulation{
		Held: checkAfterEvents(t, w.N),
		OpenPool: func(notify func(kernel.Process, *workerpool.ExitReason)) workers.Pool {
			w.Procs.serve(notify)
			return w.Procs
		},
	}
	start := w.N.startEmbedded
	if withCluster || service.NeedsCluster(cfg) {
		start = w.N.startWithCluster
	}
	if err := start(cfg, sim); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(w.Close)
	return w
}

// patient keeps the node's timers from firing, because a test may be stalled at any point. A test of a timer shortens
// that timer.
func patient(l *kernel.Limits) {
	const never = time.Hour
	l.WaitCheck = never
	l.Claim, l.Answer, l.Peer, l.Refusal = WaitTimeout, WaitTimeout, WaitTimeout, kernel.RefusalLifetimeMax
	l.Cancel, l.Interrupt, l.Barrier, l.Transfer, l.Reserve, l.Spread = never, never, never, never, never, never
	l.Settle = 0 // These nodes send no heartbeats.
}

// WithLimits changes some limits of a patient node.
func WithLimits(change func(*kernel.Limits)) func(*kernel.Config) {
	return func(c *kernel.Config) {
		c.AdjustLimits = func(l *kernel.Limits) {
			patient(l)
			change(l)
		}
	}
}

// Impatient makes a node abandon an interrupted task as soon as it can.
var Impatient = WithLimits(func(l *kernel.Limits) { l.Cancel = time.Millisecond })

// Narrow limits the items of a job to 64 KiB.
func Narrow(c *kernel.Config) { c.JobBytes = 128 << 10 }

// FourCPUs gives the node four CPUs.
func FourCPUs(c *kernel.Config) { c.Resources.CPUs = 4 * kernel.Unit }

// Close closes the node, and tells the other nodes that it is dead.
func (w *World) Close() {
	if err := w.N.Close(); err != nil {
		w.T.Error(err)
	}
	w.Procs.wait()
	w.declareDead()
	settle()
}

// Locked calls f under the node's lock, as an event.
func (w *World) Locked(f func(n *Node)) {
	w.N.Loop.Locked(func() { f(w.N) })
	settle()
}

// Quiescent waits until nothing is left in the node.
func (w *World) Quiescent() {
	w.T.Helper()
	wait.UntilMet(w.T, func() string { return w.N.Leftovers() })
}

// Objects returns how many objects the node has.
func (w *World) Objects() int {
	w.N.Loop.Lock()
	defer w.N.Loop.Unlock()
	return w.N.Dir.Len()
}

// AwaitObjects waits until the node has that many objects.
func (w *World) AwaitObjects(count int) {
	w.T.Helper()
	wait.UntilMet(w.T, func() string {
		if got := w.Objects(); got != count {
			return fmt.Sprintf("the node has %d objects, not %d", got, count)
		}
		return ""
	})
}

// AwaitCalls waits until that many calls are queued at an actor.
func (w *World) AwaitCalls(actor Call, count int) {
	w.T.Helper()
	wait.UntilMet(w.T, func() (why string) {
		w.Locked(func(n *Node) {
			if a := n.Actors.Get(actor.ID); a == nil || a.Waiting() != count {
				why = "the calls have not arrived"
			}
		})
		return why
	})
}

// AwaitHandleFreed waits until the node has neither the handle nor a record of it.
func (w *World) AwaitHandleFreed(handle id.Object) {
	w.T.Helper()
	wait.UntilMet(w.T, func() (why string) {
		w.Locked(func(n *Node) {
			if n.Dir.Lookup(handle) != nil || n.Remote.Get(handle) != nil {
				why = "the handle is still held"
			}
		})
		return why
	})
}

// returnEmptySegments gives the store the empty segments that the node keeps for later pulls.
func (w *World) returnEmptySegments() {
	if err := w.N.Locations.ReturnEmptySegments(); err != nil {
		w.T.Error(err)
	}
}

// WholeCluster is the scope of a listing that asks all nodes.
const WholeCluster = mobulav1.Scope_SCOPE_CLUSTER

// State returns a state API of the world's node.
func (w *World) State() *stateapi.Server {
	s := stateapi.New(stateapi.Config{})
	w.N.AttachState(s)
	return s
}

// RefusalOf returns why the node refuses a template in a job of Go, or "" if it accepts the template.
func (w *World) RefusalOf(t *testing.T, kind mobulav1.TemplateKind, change ...func(*mobulav1.Template)) string {
	t.Helper()
	return w.RefusalIn(t, mobulav1.Language_LANGUAGE_GO, kind, change...)
}

// RefusalIn is RefusalOf in a job of the given language.
func (w *World) RefusalIn(
	t *testing.T, language mobulav1.Language, kind mobulav1.TemplateKind, change ...func(*mobulav1.Template),
) string {
	t.Helper()
	m := &mobulav1.Template{
		Kind:        kind,
		Name:        "f",
		Language:    mobulav1.Language_LANGUAGE_GO,
		Fingerprint: 7,
		NumReturns:  1,
		Options:     new(mobulav1.Options),
	}
	for _, c := range change {
		c(m)
	}
	refused := ""
	w.Locked(func(n *Node) {
		j := &kernel.Job{
			Language: language,
			Sched:    n.Sched.NewJob(nil),
			Code:     kernel.JobCode{Functions: map[string]uint64{"f": 7}},
			Workers:  kernel.JobWorkers{Envs: make(map[string]map[string]string)},
		}
		if e := n.Templates.Intern(&kernel.Session{Job: j}, m, nil).Refused; e != nil {
			if e.GetKind() != mobulav1.ErrorKind_ERROR_KIND_INVALID_ARGUMENT || e.GetExecution() != NotExecuted {
				t.Errorf("%v", e)
			}
			refused = e.GetMessage() + " " + e.GetHint()
		}
	})
	return refused
}
