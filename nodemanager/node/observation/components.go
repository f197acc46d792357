// Package observation records what the tasks and the workers of one node do and use, for listings, reports and traces.
//
// Package execution tells [ActivityRecorder], [TaskHistory] and [TaskTracer] about each step of a task. [UseMeter] and
// [UsageSampler] read the use of memory, CPUs and GPUs at intervals. Package view answers operators from these records.
//
// # Invariants
//
//   - Nothing here decides whether, when or where a task runs. UseMeter only passes its readings to workers.Limiter.
//   - The history of finished work is bounded.
package observation

import (
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
)

// Components has the components that observe the work of one node.
type Components struct {
	History  *TaskHistory
	Activity *ActivityRecorder
	Tracing  *TaskTracer
	Usage    *UsageSampler
	Use      *UseMeter
}

// New creates the components.
func New(k *kernel.Components, w *workers.Components) *Components {
	c := new(Components)
	c.History = newTaskHistory(k.Loop, k.Running)
	c.Activity = newActivityRecorder(k.Shared, k.Running, c.History)
	c.Tracing = &TaskTracer{Shared: k.Shared, running: k.Running}
	c.Usage = &UsageSampler{
		Shared: k.Shared, activity: c.Activity, events: k.Events, workers: w.Table,
		series: activity.NewSeries(),
	}
	c.Use = &UseMeter{Shared: k.Shared, running: k.Running, activity: c.Activity, workers: w.Table, limiter: w.Limiter}
	return c
}
