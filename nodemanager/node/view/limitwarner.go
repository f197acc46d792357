package view

import (
	"errors"
	"fmt"
	"time"

	"github.com/mobula-dev/mobula/internal/bytesize"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/objects"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/system/objectstore"
	"github.com/mobula-dev/mobula/nodemanager/system/workerpool"
)

// waitChecks is how many consecutive looks must find a wait. The warning therefore comes after six to eight
// seconds.
const waitChecks = 4

// LimitWarner warns a driver whose work waits for one of the node's limits. It samples the waits, and so adds nothing
// to the path of a task.
//
// Invariant: a job is warned once about each limit of this node, however many other warnings it has had.
type LimitWarner struct {
	*kernel.Shared
	jobs     *kernel.JobTable
	envs     *workers.EnvBuilder
	overflow *objects.Overflow

	waits map[limitWait]waitSample // the waits that the latest look has found, and those that were reported
}

// limitKind is a limit for which work can wait.
type limitKind uint8

const (
	limitJobBytes limitKind = iota
	limitJobTasks
	limitStore
	limitItems
	limitWorkers
	limitProcesses
	limitBuilds
	limitStarts
)

// limitWait says that a job waits for a limit.
type limitWait struct {
	job  *kernel.Job
	kind limitKind
}

// waitSample is the history of a wait.
type waitSample struct {
	checks   int
	progress uint64 // a number that changes when one short wait has followed another
}

// Run looks for waits until the node closes.
func (lw *LimitWarner) Run() {
	ticker := time.NewTicker(lw.Limits.WaitCheck)
	defer ticker.Stop()
	for {
		select {
		case <-lw.Ctx.Done():
			return
		case <-ticker.C:
			lw.Loop.Locked(lw.check)
		}
	}
}

// check takes one look, and sends the warnings that are due.
func (lw *LimitWarner) check() {
	found := lw.find()
	for j := range lw.jobs.Values() {
		j.Workers.ForgetWaitingPeers()
	}
	for w, sample := range lw.waits {
		if progress, waits := found[w]; w.job.Ended() ||
			sample.checks < waitChecks && (!waits || progress != sample.progress) {
			delete(lw.waits, w)
		}
	}
	for w, progress := range found {
		if w.job.Ended() {
			continue
		}
		lw.waits[w] = waitSample{checks: lw.waits[w].checks + 1, progress: progress}
		if lw.waits[w].checks == waitChecks {
			what, advice := lw.describe(w)
			if lw.Config.Network != nil {
				advice += fmt.Sprintf(" This concerns node %v on %s.", lw.ID, lw.Config.Hostname)
			}
			lw.jobs.Warn(w.job, what, advice)
		}
	}
}

// find returns the current waits, each with its waitSample.progress.
func (lw *LimitWarner) find() map[limitWait]uint64 {
	found := make(map[limitWait]uint64)
	for _, s := range lw.Loop.AllSessions() {
		if s.Job != nil && lw.Store.Waiting(objectstore.Session(s.ID)) > 0 {
			found[limitWait{s.Job, limitStore}] = s.Job.Budget.Progress.Grants
		}
		switch f := &s.Flow; {
		case !f.Starved || f.ReceivedBytes+wire.MaxPayload <= f.GrantedBytes && f.ReceivedCount < f.GrantedCount:
		case s.Worker == nil && s.Job.Budget.Tasks >= s.Job.Budget.MaxTasks,
			s.Job.Budget.Tasks >= s.Job.Budget.MaxTasksWithReserve():
			found[limitWait{s.Job, limitJobTasks}] = 0
		default:
			found[limitWait{s.Job, limitJobBytes}] = s.Job.Budget.Progress.Moved
		}
	}
	for _, j := range lw.Cluster.Objects.Transfers().AwaitingRoom {
		if j != nil {
			found[limitWait{j, limitStore}] = j.Budget.Progress.Grants
		}
	}
	for j, since := range lw.envs.QueuedSince() {
		found[limitWait{j, limitBuilds}] = uint64(since)
	}
	for j := range lw.jobs.Values() {
		if yielded, stalled := j.ItemsStalled(); stalled {
			found[limitWait{j, limitItems}] = yielded
		}
		if finished, waits := j.Sched.AtStartLimit(lw.Sched); waits {
			found[limitWait{j, limitStarts}] = finished
		}
		switch lacks, atLimit := lw.Sched.LacksWorker(j.Sched); {
		case atLimit || j.Workers.PeerWaits:
			found[limitWait{j, limitWorkers}] = 0
		case lacks && workers.LaunchErrorOf(j) != nil:
			found[limitWait{j, limitProcesses}] = 0
		}
	}
	return found
}

// describe returns the two lines of a warning.
func (lw *LimitWarner) describe(w limitWait) (what, advice string) {
	budget, store := bytesize.Format(lw.Config.JobBytes), bytesize.Format(lw.Config.StoreBytes)
	raiseBytes, raiseWorkers := raiseLimit("--job-bytes", "MOBULA_JOB_BYTES"),
		raiseLimit("--max-workers", "MOBULA_MAX_WORKERS")
	const raiseStore = "Release refs that are not needed, or raise the node's --store-bytes or --spill-bytes, " +
		"for which init has options too."
	switch w.kind {
	case limitJobBytes:
		what = fmt.Sprintf(
			"Calls and puts wait, because unfinished tasks and small values fill the job's budget of %s.", budget,
		)
		if lw.overflow.Refused() {
			return what + fmt.Sprintf(" The object store of %s has no room for the values.", store), raiseStore + " " +
				raiseBytes
		}
		return what, raiseBytes
	case limitJobTasks:
		return fmt.Sprintf("Calls and puts wait, because the job has reached its limit of %d unfinished tasks.",
				lw.Config.JobTasks),
			raiseLimit("--job-tasks", "MOBULA_JOB_TASKS")
	case limitStore:
		return fmt.Sprintf("A value waits for room, because the object store of %s is full.", store), raiseStore
	case limitItems:
		return fmt.Sprintf("A stream waits for its reader, because the job's items fill half of its budget of %s, "+
			"or a quarter of the object store of %s.",
			budget,
			store), "Read and release the items, or raise the node's --job-bytes (MOBULA_JOB_BYTES) or --store-bytes."
	case limitWorkers:
		return fmt.Sprintf("Tasks or actors wait, because the node has reached its limit of %d workers.",
			lw.Config.Scheduler.MaxWorkers), raiseWorkers
	case limitProcesses:
		err := workers.LaunchErrorOf(w.job)
		what = fmt.Sprintf("Tasks or actors wait, because no further worker can be started: %v.", err)
		if _, ok := errors.AsType[*workerpool.LimitError](err); ok {
			return what, "Many workers are blocked in a get. " + raiseWorkers
		}
		return what, "Check the node's limits on open files and on processes (ulimit -n and ulimit -u)."
	case limitBuilds:
		return fmt.Sprintf("Tasks or actors wait, because the node has reached its limit of %d runtime environments "+
			"that are built at a time.",
			lw.envs.BuildersMax()), "They continue when a build finishes. The limit grows with the machine's cores."
	case limitStarts:
		return fmt.Sprintf("Tasks or actors wait, because the node has reached its limit of %d workers that start "+
				"at a time.",
				lw.Config.Scheduler.MaxStarting),
			"Check for slow imports or downloads in starting workers. The limit grows with the machine's cores."
	default:
		panic(fmt.Sprintf("invariant: limit %d", w.kind))
	}
}

// raiseLimit says how to raise a limit.
func raiseLimit(flag, variable string) string {
	return fmt.Sprintf("To raise the limit, start the node with %s, or set %s for the node that init starts.", flag,
		variable)
}
