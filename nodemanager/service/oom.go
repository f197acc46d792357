package service

import (
	"slices"
	"strings"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/oom"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
)

// oomHost implements oom.Host: it describes the node's workers to the memory monitor, and kills the worker that the
// monitor chooses. It has no state of its own, and all of its methods need the node's lock.
type oomHost struct {
	*shared
	loop    *eventLoop
	running *runningTasks
	workers *workerTable

	remote cacheEvicter
}

// cacheEvicter frees memory that the node can do without. It is called under the node's lock.
type cacheEvicter interface {
	// evictCache evicts cached copies of remote objects, and reports whether there were any.
	evictCache() bool
}

// Busy implements oom.Host.
func (h *oomHost) Busy() bool {
	for _, w := range h.workers.all() {
		if w.Tasks() > 0 || len(w.Actors()) > 0 {
			return true
		}
	}
	return false
}

// BusyWorkers implements oom.Host.
func (h *oomHost) BusyWorkers() []oom.Worker {
	tasks := make(map[*worker][]*task)
	for _, slot := range h.running.slots() {
		if t := slot.task; t != nil {
			tasks[t.worker()] = append(tasks[t.worker()], t)
		}
	}
	var busy []oom.Worker
	for _, wid := range h.workers.sortedIDs() {
		if w := h.workers.get(wid); w.ready && w.process != nil && (w.Tasks() > 0 || len(w.Actors()) > 0) {
			busy = append(busy, oomWorker(w, tasks[w]))
		}
	}
	return busy
}

// HasWorker implements oom.Host.
func (h *oomHost) HasWorker(wid id.Worker) bool { return h.workers.get(wid) != nil }

// EvictCache implements oom.Host.
func (h *oomHost) EvictCache() bool { return h.remote.evictCache() }

// Kill implements oom.Host.
func (h *oomHost) Kill(wid id.Worker, reason string) bool {
	w := h.workers.get(wid)
	if w == nil || w.killed != "" {
		return false
	}
	w.noteKilled(reason)
	w.oomKilled = true
	h.sched.Retire(w.sched, h.loop.now())
	if err := h.workers.killProcess(wid, workerpool.CauseMemory); err != nil {
		h.log.Error("cannot kill a worker", "pid", w.pid(), "error", err)
	}
	return true
}

// oomWorker describes a worker that runs these tasks.
func oomWorker(w *worker, tasks []*task) oom.Worker {
	m := oom.Worker{ID: w.id, Job: w.job.id, PID: w.process.PID(), Started: w.lastDispatch, Retriable: true}
	var names []string
	for _, a := range w.Actors() {
		m.Retriable = m.Retriable && a.MayRestart()
		names = append(names, actorOf(a).tmpl.name)
	}
	const namesMax = 3
	for _, t := range tasks {
		if len(names) <= namesMax && t.tmpl.kind != mobulav1.TemplateKind_TEMPLATE_KIND_METHOD &&
			!slices.Contains(names, t.tmpl.name) {
			names = append(names, t.tmpl.name)
		}
		switch {
		case t.actor() == nil:
			m.Retriable = m.Retriable && t.MayRunAgain()
		case t.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
			m.Retriable = m.Retriable && t.Actor().MayRestart()
		}
	}
	if len(names) > namesMax {
		names = append(names[:namesMax], "…")
	}
	m.Running = strings.Join(names, ", ")
	return m
}

// oomRetryPolicy returns the retry budget of a task that was killed for lack of memory.
func oomRetryPolicy(cfg oom.Config) lifecycle.OOMRetryPolicy {
	return lifecycle.OOMRetryPolicy{Retries: int32(cfg.Retries), Backoff: int64(cfg.RetryDelay)}
}
