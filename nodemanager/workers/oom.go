package workers

import (
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/kernel"
	"github.com/mobula-dev/mobula/nodemanager/oom"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
)

// oomHost implements oom.Host: it describes the node's workers to the memory monitor, and kills the worker that the
// monitor chooses. It has no state of its own, and all of its methods need the node's lock.
type oomHost struct {
	*kernel.Shared
	running *kernel.RunningTasks
	workers *Table
}

// Busy implements oom.Host.
func (h *oomHost) Busy() bool {
	for _, w := range h.workers.All() {
		if w.Tasks() > 0 || len(w.Actors()) > 0 {
			return true
		}
	}
	return false
}

// BusyWorkers implements oom.Host.
func (h *oomHost) BusyWorkers() []oom.Worker {
	tasks := make(map[*kernel.Worker][]*kernel.Task)
	for _, slot := range h.running.Slots() {
		if t := slot.Task; t != nil {
			tasks[t.Worker()] = append(tasks[t.Worker()], t)
		}
	}
	var busy []oom.Worker
	for _, wid := range h.workers.SortedIDs() {
		if w := h.workers.Get(wid); w.Ready && w.Process != nil && (w.Tasks() > 0 || len(w.Actors()) > 0) {
			busy = append(busy, oomWorker(w, tasks[w]))
		}
	}
	return busy
}

// HasWorker implements oom.Host.
func (h *oomHost) HasWorker(wid id.Worker) bool { return h.workers.Get(wid) != nil }

// EvictCache implements oom.Host.
func (h *oomHost) EvictCache() bool { return h.Cluster.Objects.EvictCache() }

// Kill implements oom.Host.
func (h *oomHost) Kill(wid id.Worker, reason string) bool {
	w := h.workers.Get(wid)
	if w == nil || w.Killed != "" {
		return false
	}
	w.NoteKilled(reason)
	w.OOMKilled = true
	h.Sched.Retire(w.Sched, h.Loop.Now())
	if err := h.workers.killProcess(wid, workerpool.CauseMemory); err != nil {
		h.Log.Error("cannot kill a worker", "pid", w.PID(), "error", err)
	}
	return true
}

// oomWorker describes a worker that runs these tasks.
func oomWorker(w *kernel.Worker, tasks []*kernel.Task) oom.Worker {
	m := oom.Worker{ID: w.ID, Job: w.Job.ID, PID: w.Process.PID(), Started: w.LastDispatch, Retriable: true}
	var names []string
	for _, a := range w.Actors() {
		m.Retriable = m.Retriable && a.MayRestart()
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
			m.Retriable = m.Retriable && t.Actor().MayRestart()
		}
	}
	if len(names) > namesMax {
		names = append(names[:namesMax], "…")
	}
	m.Running = strings.Join(names, ", ")
	return m
}
