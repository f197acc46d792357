package service

import (
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
)

// The functions in this file clean up after a job, a session, a link, an object or a worker. Each one calls several
// components, and the order of the calls matters.

// stopUndetached is called when the driver of a job has exited, and detached actors may keep the job open.
// It stops all work that does not outlive the driver.
func (n *Node) stopUndetached(j *job) {
	unfinished := j.unfinished(func(*scheduler.Class) bool { return true })
	slices.SortFunc(unfinished, byID)
	tasks := make([]*lifecycle.Task, 0, len(unfinished))
	for _, t := range unfinished {
		tasks = append(tasks, &t.Task)
	}
	n.lifecycle.JobDetached(&j.Job, n.actors.ofJob(j), tasks, n.loop.now())
	n.groups.removeWithDriver(j)
}

// endJob stops and frees everything that a job has on this node.
func (n *Node) endJob(j *job) {
	if len(j.links) > 0 {
		n.peering.handOver(n.ownerTransfers, j)
	}
	n.lifecycle.JobEnding(&j.Job, n.actors.ofJob(j), n.loop.now())
	if n.router.inUse() {
		n.peering.endRoutes(n.router, j)
	}
	// An owner that read the Goodbye first would restart the actor whose death has ended the job.
	n.remoteActors.sendDeathNotices()
	n.spillback.endJob(j)
	n.groups.removeAllOf(j)
	n.envs.endJob(j)
	n.lifecycle.JobGone(&j.Job, n.loop.now())
	for _, t := range j.sortedTemplates() {
		n.templates.dropCode(t)
	}
	n.workers.forgetJob(j)
	n.jobs.remove(j)
	n.follower.onJobEnded(j)
	n.activity.onJobEnded(j)
	n.history.onJobEnded(j)
}

// sessionEnded drops what a closed session held. If it was a driver's session, the job ends. The caller must not hold
// the lock.
func (n *Node) sessionEnded(s *session, err error) {
	n.loop.locked(func() {
		n.loop.removeSession(s)
		if err != nil && !n.loop.closing() {
			n.log.Info("session ended", "session", s.String(), "error", err)
		}
		if s.job.driver == s && s.job.ownsNode && n.cfg.OwnerGone != nil {
			n.jobs.ownerGone(s.job, err)
			n.cfg.OwnerGone() // The whole node exits, so nothing needs to be freed.
			return
		}
		if s.worker != nil {
			n.orphans.onProcessLost(s)
			n.orphanedGroups.onProcessLost(s)
		}
		n.adopter.sessionGone(s)
		n.answers.sessionGone(s)
		if s.link != nil {
			n.peering.keepHolds(n.keeper, s)
		} else {
			n.templates.sessionGone(s)
			n.dir.SessionGone(s.id)
		}
		n.applyEffects() // The session's objects must be freed before the store forgets the session.
		n.store.SessionGone(objectstore.Session(s.id))
		for _, a := range n.actors.all() {
			a.CallerGone(s.caller())
		}
		switch w := s.worker; {
		case s.link != nil:
			n.cluster.linkEnded(s.link, err)
			n.streams.readerGone(s)
		case w == nil:
			n.streams.readerGone(s) // Peers must be told before the end of the job closes its links.
			if n.jobs.driverGone(s.job, err); s.job.Open() {
				n.cluster.followJob(s.job)
			}
		default:
			w.onSessionClosed(err)
			if !s.goodbye && !s.conn.ReadToEnd() {
				w.FramesLost()
			}
			if w.exit != nil {
				n.workerEnded(w.id, *w.exit)
			} else if n.workers.get(w.id) == w {
				n.lifecycle.Disconnected(&w.Executor, n.loop.now())
				n.workers.killSoon(w)
			}
			n.streams.readerGone(s)
		}
		n.objects.collectCycles(s.job)
	})
}

// linkEnded handles the loss of the link to a peer. The renewal of this node's holds there begins first. Then the
// forwarded tasks are retried, and the results that were stored on the peer are reconstructed.
func (n *Node) linkEnded(l *link, err error) {
	j, s := l.job, l.session
	l.onClosed()
	n.peers.backOff(j, l.node)
	for _, answer := range l.queries.waiting {
		close(answer)
	}
	cause := l.lost(err)
	if l.saidGoodbye, l.jobEnded = s.goodbye, s.jobEnded; s.goodbye {
		l.SetShutDown()
	}
	n.hosts.linkEnded(l, cause)
	n.handover.linkEnded(l)
	n.renewer.linkEnded(l, cause)
	n.locator.linkEnded(l)
	n.specs.linkEnded(l)
	n.router.linkEnded(l, cause)
	if !l.saidGoodbye {
		n.remoteActors.dropCallsOf(l)
	}
	n.spillback.nodeLost(l, cause)
	n.remote.nodeLost(l, cause)
	n.orphans.onLinkEnded(l)
	n.loop.goBackground(func() { _ = l.bytes.Close() }) // Close fails the running pulls and waits for them.
	if j.driverLink == l {
		n.driverRoutes.onLinkClosed(j, cause)
	}
}

// objectFreed releases the memory, the budget and the records of an object that nobody holds any more.
func (n *Node) objectFreed(o *ownership.Object) {
	j := jobOf(o)
	if j != nil && j.lineage.records.Len() > 0 {
		n.peering.dropRecords(n.lineageRecords, j, o.ID)
	}
	if v := o.Value(); v != nil {
		n.objects.chargeItem(o, v, false)
		if v.Stored {
			n.remote.storedValueFreed(o)
		} else if j != nil {
			n.overflow.remove(j, v)
		}
	}
	if x := n.remote.get(o.ID); x != nil && x.object == o {
		n.remote.release(o.ID)
		n.reconstruction.becameLocal(o)
	}
	if n.lenders.linkOf(o) != nil {
		n.lenders.release(o)
	}
	n.router.handleFreed(o)
	n.actors.forgetAlias(o)
	switch m := o.Producer.(type) {
	case *task:
		if m.tmpl.kind == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR && o == m.object() {
			n.actors.handleDropped(m.actor())
			if m.actor() == nil { // A constructor that was refused may have adopted the handle of a remote actor.
				n.remoteActors.handleFreed(o)
			}
		}
	case *borrowedObject:
		n.remoteActors.handleFreed(o)
	case *put: // A takeover may have restored the handle of a remote actor from the record of a value that contains it.
		if n.remoteActors.ofHandle(o) != nil {
			n.remoteActors.handleFreed(o)
		}
	}
}

// processEvent is called by the worker pool when a process is ready, with a nil exit, and when it has exited. The
// caller must not hold the lock.
func (n *Node) processEvent(p process, exit *workerpool.ExitReason) {
	n.loop.locked(func() {
		e, w := n.envs.builtBy(p.Worker()), n.workers.get(p.Worker())
		switch {
		case exit == nil && e == nil:
			n.loop.goBackground(func() { n.sessions.welcomeWorker(p) })
		case exit == nil: // A process that sets up an environment opens no session.
		case e != nil:
			_ = p.Conn().Close() // Nothing was sent on it.
			n.envs.onBuilderExit(e, *exit)
		case w != nil && w.session != nil:
			w.exit = exit // The worker's last frames are read first. sessionEnded then calls workerEnded.
		default:
			n.workerEnded(p.Worker(), *exit)
		}
	})
}

// workerEnded handles the exit of a worker process. Its tasks are retried or fail, and its actors restart or die.
func (n *Node) workerEnded(wid id.Worker, exit workerpool.ExitReason) {
	w := n.workers.get(wid)
	if w == nil {
		return
	}
	n.workers.remove(w, exit)
	n.output.deliver() // The output goes before the tasks' errors, because many programs exit at the first error.
	if !w.ready {
		if !w.refused {
			n.workers.startFailed(w.job, &startExitError{exit})
		}
		n.sched.WorkerStartFailed(w.sched, n.loop.now())
		return
	}
	if exit.Cause == workerpool.CauseZygote {
		w.noteKilled(string(exit.Cause)) // The worker's tasks are not to blame.
		n.workers.retireOrphans()
	}
	if w.Tasks() == 0 && len(w.Actors()) == 0 {
		// This explains the failure if every worker exits before it gets a task.
		n.workers.startFailed(w.job, &startExitError{exit})
	}
	n.activity.onWorkerExited(w)
	n.lifecycle.ExecutorGone(&w.Executor, n.workers.crashError(w, exit), w.killed != "", n.loop.now())
	n.loop.applyLifecycleEffects()
	for _, handle := range slices.Sorted(maps.Keys(w.abandonedRefs)) {
		n.dispatcher.releaseAbandoned(w, handle)
	}
	n.objects.collectCycles(w.job)
}
