package service

import (
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// The functions in this file clean up after a job, a session, an object or a worker. Each one calls several
// components, and the order of the calls matters.

// stopUndetached is called when the driver of a job has exited, and detached actors may keep the job open.
// It stops all work that does not outlive the driver.
func (rt *router) stopUndetached(j *kernel.Job) {
	unfinished := rt.Kernel.Jobs.Unfinished(j, func(*scheduler.Class) bool { return true })
	slices.SortFunc(unfinished, kernel.CompareTasks)
	tasks := make([]*lifecycle.Task, 0, len(unfinished))
	for _, t := range unfinished {
		tasks = append(tasks, &t.Task)
	}
	rt.Lifecycle.JobDetached(&j.Job, rt.Execution.Actors.OfJob(j), tasks, rt.Loop.Now())
	rt.Execution.Groups.RemoveWithDriver(j)
}

// endJob stops and frees everything that a job has on this node.
func (rt *router) endJob(j *kernel.Job) {
	rt.Cluster.Jobs.Ending(j)
	rt.Lifecycle.JobEnding(&j.Job, rt.Execution.Actors.OfJob(j), rt.Loop.Now())
	rt.Cluster.Jobs.Ended(j)
	rt.Execution.Groups.RemoveAllOf(j)
	rt.Workers.Envs.EndJob(j)
	rt.Lifecycle.JobGone(&j.Job, rt.Loop.Now())
	for _, t := range j.SortedTemplates() {
		rt.Execution.Templates.DropCode(t)
	}
	rt.Workers.Table.ForgetJob(j)
	rt.Kernel.Jobs.Remove(j)
	rt.Observation.Activity.OnJobEnded(j)
	rt.Observation.History.OnJobEnded(j)
}

// SessionEnded drops what a closed session held. If it was a driver's session, the job ends. The caller must not hold
// the lock.
func (rt *router) SessionEnded(s *kernel.Session, err error) {
	rt.Loop.Locked(func() {
		rt.Loop.RemoveSession(s)
		if err != nil && !rt.Loop.Closing() {
			rt.Log.Info("session ended", "session", s.String(), "error", err)
		}
		if s.Job.Driver == s && s.Job.OwnsNode && rt.Config.OwnerGone != nil {
			rt.Kernel.Jobs.OwnerGone(s.Job, err)
			rt.Config.OwnerGone() // The whole node exits, so nothing needs to be freed.
			return
		}
		if s.Worker != nil {
			rt.Execution.Orphans.OnProcessLost(s)
			rt.Execution.OrphanedGroups.OnProcessLost(s)
		}
		rt.Execution.Reconnector.SessionGone(s)
		rt.Objects.Answers.SessionGone(s)
		if s.Link != nil {
			rt.Cluster.Events.LinkClosing(s)
		} else {
			rt.Execution.Templates.SessionGone(s)
			rt.Dir.SessionGone(s.ID)
		}
		rt.ApplyEffects() // The session's objects must be freed before the store forgets the session.
		rt.Store.SessionGone(objectstore.Session(s.ID))
		for _, a := range rt.Execution.Actors.All() {
			a.CallerGone(s.Caller())
		}
		switch w := s.Worker; {
		case s.Link != nil:
			rt.Cluster.Events.LinkClosed(s.Link, err)
			rt.Execution.Streams.ReaderGone(s)
		case w == nil:
			rt.Execution.Streams.ReaderGone(s) // Peers must be told before the end of the job closes its links.
			if rt.Kernel.Jobs.DriverGone(s.Job, err); s.Job.Open() {
				rt.Cluster.Jobs.DriverGone(s.Job)
			}
		default:
			w.OnSessionClosed(err)
			if !s.Goodbye && !s.Conn.ReadToEnd() {
				w.FramesLost()
			}
			if w.Exit != nil {
				rt.workerEnded(w.ID, *w.Exit)
			} else if rt.Workers.Table.Get(w.ID) == w {
				rt.Lifecycle.Disconnected(&w.Executor, rt.Loop.Now())
				rt.Workers.Table.KillSoon(w)
			}
			rt.Execution.Streams.ReaderGone(s)
		}
		rt.Objects.Table.CollectCycles(s.Job)
	})
}

// objectFreed releases what an object had that nobody holds any more. If it was the handle of an actor, the actor dies.
func (rt *router) objectFreed(o *ownership.Object) {
	rt.Objects.Table.Freed(o)
	if t, ok := o.Producer.(*kernel.Task); ok && t.Template.Kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR &&
		o == t.Object() {
		rt.Execution.Actors.HandleDropped(t.Target())
	}
}

// processEvent is called by the worker pool when a process is ready, with a nil exit, and when it has exited. The
// caller must not hold the lock.
func (rt *router) processEvent(p kernel.Process, exit *workerpool.ExitReason) {
	rt.Loop.Locked(func() {
		e, w := rt.Workers.Envs.BuiltBy(p.Worker()), rt.Workers.Table.Get(p.Worker())
		switch {
		case exit == nil && e == nil:
			rt.Loop.GoBackground(func() { rt.Execution.Sessions.WelcomeWorker(p) })
		case exit == nil: // A process that sets up an environment opens no session.
		case e != nil:
			_ = p.Conn().Close() // Nothing was sent on it.
			rt.Workers.Envs.OnBuilderExit(e, *exit)
		case w != nil && w.Session != nil:
			w.Exit = exit // The worker's last frames are read first. SessionEnded then calls workerEnded.
		default:
			rt.workerEnded(p.Worker(), *exit)
		}
	})
}

// workerEnded handles the exit of a worker process. Its tasks are retried or fail, and its actors restart or die.
func (rt *router) workerEnded(wid id.Worker, exit workerpool.ExitReason) {
	w := rt.Workers.Table.Get(wid)
	if w == nil {
		return
	}
	rt.Workers.Table.Remove(w, exit)
	// The output goes before the tasks' errors, because many programs exit at the first error.
	rt.Workers.Output.Deliver()
	if !w.Ready {
		if !w.Refused {
			rt.Workers.Table.StartFailed(w.Job, &workers.StartExitError{Reason: exit})
		}
		rt.Sched.WorkerStartFailed(w.Sched, rt.Loop.Now())
		return
	}
	if exit.Cause == workerpool.CauseZygote {
		w.NoteKilled(string(exit.Cause)) // The worker's tasks are not to blame.
		rt.Workers.Table.RetireOrphans()
	}
	if w.Tasks() == 0 && len(w.Actors()) == 0 {
		// This explains the failure if every worker exits before it gets a task.
		rt.Workers.Table.StartFailed(w.Job, &workers.StartExitError{Reason: exit})
	}
	rt.Observation.Activity.OnWorkerExited(w)
	cause := rt.Workers.Table.CrashError(w, exit)
	rt.Observation.Use.OnWorkerExited(w, cause)
	rt.Lifecycle.ExecutorGone(&w.Executor, cause, w.Killed != "", rt.Loop.Now())
	rt.Loop.ApplyLifecycleEffects()
	for _, handle := range slices.Sorted(maps.Keys(w.AbandonedRefs)) {
		rt.Execution.Dispatcher.ReleaseAbandoned(w, handle)
	}
	rt.Objects.Table.CollectCycles(w.Job)
}
