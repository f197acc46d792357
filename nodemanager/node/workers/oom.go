package workers

import (
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/victim"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// oomHost implements oom.Host: it describes the node's workers to the memory monitor, and kills the worker that the
// monitor chooses. It has no state of its own, and all of its methods need the node's lock.
type oomHost struct {
	*kernel.Shared
	running *kernel.RunningTasks
	workers *Table
}

// HasWorkers implements oom.Host.
func (h *oomHost) HasWorkers() bool {
	for w := range h.workers.Values() {
		if w.Ready {
			return true
		}
	}
	return false
}

// Workers implements oom.Host.
func (h *oomHost) Workers() []*victim.Worker {
	tasks := make(map[*kernel.Worker][]*kernel.Task)
	for _, slot := range h.running.Slots() {
		if t := slot.Task; t != nil {
			tasks[t.Worker()] = append(tasks[t.Worker()], t)
		}
	}
	var ready []*victim.Worker
	for _, wid := range h.workers.SortedIDs() {
		if w := h.workers.Get(wid); w.Ready && w.Process != nil {
			ready = append(ready, describe(w, tasks[w]))
		}
	}
	return ready
}

// StoreBytes implements oom.Host.
func (h *oomHost) StoreBytes() uint64 { return h.Store.Stats().ObjectBytes }

// Now implements oom.Host.
func (h *oomHost) Now() int64 { return h.Loop.Now() }

// HasWorker implements oom.Host.
func (h *oomHost) HasWorker(wid id.Worker) bool { return h.workers.Get(wid) != nil }

// EvictCache implements oom.Host.
func (h *oomHost) EvictCache() bool { return h.Cluster.Objects.EvictCache() }

// Kill implements oom.Host.
func (h *oomHost) Kill(v *victim.Worker, reason string) bool {
	w := h.workers.Get(v.ID)
	if w == nil || w.Killed != "" || v.Idle && w.Busy() {
		return false
	}
	w.NoteKilled(reason)
	w.OOMKilled = true
	h.Sched.Retire(w.Sched, h.Loop.Now())
	if err := h.workers.killProcess(w.ID, workerpool.CauseMemory); err != nil {
		h.Log.Error("cannot kill a worker", "pid", w.PID(), "error", err)
	}
	return true
}

// describe describes a worker that has these tasks.
func describe(w *kernel.Worker, tasks []*kernel.Task) *victim.Worker {
	m := &victim.Worker{
		ID: w.ID, Job: w.Job.ID, PID: w.Process.PID(), Started: w.LastDispatch, Idle: !w.Busy(), Retriable: true,
		Requested: w.Requested().Bytes,
	}
	var names []string
	for _, a := range w.Actors() {
		m.Actor, m.Retriable = true, m.Retriable && a.MayRestart()
		m.Essential = m.Essential || victim.IsEssential(kernel.ActorOf(a).Template.Frame.GetClass())
		names = append(names, kernel.ActorOf(a).Template.Name)
	}
	const namesMax = 3
	for _, t := range tasks {
		if len(names) <= namesMax && t.Template.Kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD &&
			!slices.Contains(names, t.Template.Name) {
			names = append(names, t.Template.Name)
		}
		switch {
		case t.Target() == nil:
			m.Retriable = m.Retriable && t.MayRunAgain()
		case t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
			m.Actor, m.Retriable = true, m.Retriable && t.Actor().MayRestart()
		}
	}
	if len(names) > namesMax {
		names = append(names[:namesMax], "…")
	}
	m.Running = strings.Join(names, ", ")
	return m
}
