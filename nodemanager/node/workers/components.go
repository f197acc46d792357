package workers

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/system/oom"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// Components are the components of this package.
type Components struct {
	Table   *Table
	Envs    *EnvBuilder
	Output  *Output
	OOM     *oom.Monitor
	Limiter *Limiter
}

// New creates the components.
func New(k *kernel.Components) *Components {
	c := new(Components)
	c.Table = &Table{
		Shared: k.Shared, byID: make(map[id.Worker]*kernel.Worker),
		startErrors: make(map[id.Job]*mobulav1.ErrorValue),
	}
	c.Envs = &EnvBuilder{Shared: k.Shared, artifacts: k.Artifacts, workers: c.Table}
	c.Output = &Output{Shared: k.Shared, workers: c.Table}
	host := &oomHost{Shared: k.Shared, running: k.Running, workers: c.Table}
	c.OOM = oom.New(k.Config.Memory, k.Loop.Lend(), host, k.Log)
	c.Limiter = &Limiter{Shared: k.Shared, workers: c.Table}
	c.Table.envs = c.Envs
	return c
}

// startBackoffMax limits the pool's pause after a worker has failed to start. The scheduler paces such attempts itself,
// and gives up after a few. With the pool's full backoff of up to 30 s, tasks would learn only after minutes that they
// cannot run.
const startBackoffMax = 500 * time.Millisecond

// OpenPool opens the pool of real processes. It calls notify without the lock: with a nil exit when a process is ready,
// and again when it has exited.
func (c *Components) OpenPool(notify func(kernel.Process, *workerpool.ExitReason)) (Pool, error) {
	return c.Table.openPool(c.Output, notify)
}
