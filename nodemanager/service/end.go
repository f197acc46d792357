package service

import (
	"bytes"
	"slices"

	"github.com/mobula-dev/mobula/nodemanager/life"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
	"github.com/mobula-dev/mobula/nodemanager/scheduler"
	"github.com/mobula-dev/mobula/nodemanager/workerpool"
)

// driverGone takes note that the driver of a job has ended. What it has on this node ends, but for what outlives it.
func (n *Node) driverGone(j *job, cause error) {
	j.driver = nil
	if j.home == nil {
		n.recordJobEnd(j, cause)
	}
	n.life.DriverGone(&j.Job)
	n.carry()
}

// orphaned ends what does not outlive the driver of a job that has detached actors.
func (n *Node) orphaned(j *job) {
	doomed := j.unfinished(func(*scheduler.Class) bool { return true })
	slices.SortFunc(doomed, byID)
	tasks := make([]*life.Task, 0, len(doomed))
	for _, t := range doomed {
		tasks = append(tasks, &t.Task)
	}
	n.life.Orphaned(&j.Job, n.actorsOf(j), tasks, n.now)
}

// unfinished returns the tasks of a job, of some classes, that have not ended. Whoever keeps tasks for a job must be asked here: the scheduler, the list
// of those that pause, and the links to other nodes. Calls of actors are not among them, nor constructors that run again, which have no result: they end with their actors.
func (j *job) unfinished(of func(*scheduler.Class) bool) []*task {
	var tasks []*task
	add := func(t *task) {
		if !t.Done() && (t.object().Live() || t.owner() != t) {
			tasks = append(tasks, t)
		}
	}
	for _, s := range j.sched.Tasks(of) {
		if t, ok := s.Record.(*task); ok { // else it is a placement group
			add(t)
		}
	}
	for _, t := range j.Pausing() {
		if of(t.Sched.Class) {
			add(taskBehind(t))
		}
	}
	for _, l := range j.links {
		for _, t := range l.tasks() {
			if t.Spec.Kind == life.Function && of(t.Sched.Class) {
				add(taskBehind(t))
			}
		}
	}
	return tasks
}

func byID(a, b *task) int { return bytes.Compare(a.idBytes(), b.idBytes()) }

// actorsOf returns the actors of a job, in the order of their ids.
func (n *Node) actorsOf(j *job) []*life.Actor {
	var actors []*life.Actor
	for _, aid := range sortedIDs(n.actors) {
		if a := n.actors[aid]; a.job == j && a.id == aid { // else it is another handle's name for the actor
			actors = append(actors, &a.Actor)
		}
	}
	return actors
}

// endJob ends everything that a job has on this node.
func (n *Node) endJob(j *job) {
	n.life.JobEnds(&j.Job, n.actorsOf(j), n.now)
	n.endLinks(j)
	n.endPlacements(j)
	n.endEnvironments(j)
	n.life.JobGone(&j.Job, n.now)
	for _, t := range j.sortedTemplates() {
		if t.code != nil {
			n.dir.Drop(t.code)
			t.code = nil
		}
	}
	delete(n.jobs, j.id)
	delete(n.startErrors, j.id)
	n.pool.Forget(j.id)
	if j.executable != nil {
		_ = j.executable.Close() // it was only read
	}
}

// collectCircles frees what only holds itself when nobody is left of a job: of its objects, and of those of all jobs that have ended, for a
// circle may go through several.
func (n *Node) collectCircles(j *job) {
	if !j.Ended() || !n.dir.MayCircle() {
		return
	}
	inhabited := make(map[*job]bool)
	for _, s := range n.sessions {
		inhabited[s.job] = true
	}
	if inhabited[j] {
		return
	}
	n.dir.CollectCircles(func(o *ownership.Object) bool {
		owner := n.jobOf(o)
		return owner != nil && owner.Ended() && !inhabited[owner]
	})
}

// workerpoolCause is why a worker whose session has ended is stopped.
func workerpoolCause(w *worker) workerpool.Cause {
	if w.job.Ended() {
		return workerpool.CauseShutdown
	}
	return workerpool.CauseRetired
}
