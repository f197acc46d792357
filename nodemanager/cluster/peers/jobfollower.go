package peers

import (
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/topic"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/watch"
	"github.com/mobula-dev/mobula/nodemanager/system/recorder"
)

// jobReadsMax is how many records of jobs one request reads.
const jobReadsMax = 256

// JobFollower ends the jobs that this node shares with other nodes, as their records in the control plane say (ADR 53).
//
// While a driver runs and the driver link is open, the node needs no record, because it hears of the driver's exit over
// that link. The node follows a job from the moment at which the driver has exited or the driver link has closed.
//
// Invariants:
//   - The watch is open only while some job is followed.
//   - Only linearizable reads decide, one after the other. The watch merely says which records to read again.
//   - A read begins after this node's earlier commands have been committed.
//
// read and fetch run without the lock.
type JobFollower struct {
	*kernel.Shared
	recorder *recorder.Recorder
	jobs     *kernel.JobTable

	followed  map[id.Job]*kernel.Job
	unread    map[id.Job]*kernel.Job // the followed jobs whose records may have changed
	reading   bool
	watch     *kernel.Watch
	stopWatch context.CancelFunc
}

// onLinkOpened notes that a job is no longer on this node alone, and tells the peer if the driver has exited.
func (jf *JobFollower) onLinkOpened(l *kernel.Link) {
	j := l.Job
	if jf.followed[j.ID] != j {
		j.Share()
	}
	if j.Driverless() {
		jf.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_NOTICE, kernel.DriverExitNotice())
		jf.Follow(j)
	}
}

// OnDriverExited handles a peer's report that the driver of a job has exited.
func (jf *JobFollower) OnDriverExited(j *kernel.Job) {
	if j.DriverLink != nil { // Otherwise this is the driver's node, which knows better.
		jf.jobs.StopDriversWork(j)
		jf.Follow(j)
	}
}

// Follow makes the record of a job decide about the job. A job that has only calls on this node has nothing to lose
// here, so it needs no record.
func (jf *JobFollower) Follow(j *kernel.Job) {
	if j.Ended() || j.OnlyCalls || jf.followed[j.ID] == j {
		return
	}
	if len(jf.followed) == 0 {
		ctx, cancel := context.WithCancel(jf.Ctx)
		jf.followed, jf.unread, jf.stopWatch = make(map[id.Job]*kernel.Job), make(map[id.Job]*kernel.Job), cancel
		w := kernel.NewWatch(jf.Shared, topic.Jobs)
		jf.watch = w
		jf.Loop.GoBackground(func() { w.Run(ctx, jf.onUpdate) })
	}
	jf.followed[j.ID] = j
	jf.watch.Need(topic.Record(topic.Jobs, j.ID))
	jf.jobs.RecordRemoteStart(j) // A missing record then means that the job is over.
	jf.markUnread(j.ID)
}

// FollowAgain is Follow for a job that was just shared again. The record is read even if it has not changed.
func (jf *JobFollower) FollowAgain(j *kernel.Job) {
	jf.Follow(j)
	jf.markUnread(j.ID)
}

// OnJobEnded stops following a job.
func (jf *JobFollower) OnJobEnded(j *kernel.Job) {
	if jf.followed[j.ID] != j {
		return
	}
	delete(jf.unread, j.ID)
	jf.watch.Drop(topic.Record(topic.Jobs, j.ID))
	if delete(jf.followed, j.ID); len(jf.followed) == 0 {
		jf.stopWatch()
	}
}

// markUnread has the record of a job read again, if the job is followed.
func (jf *JobFollower) markUnread(jid id.Job) {
	j := jf.followed[jid]
	if j == nil {
		return
	}
	if jf.unread[jid] = j; !jf.reading {
		jf.reading = jf.Loop.GoBackground(jf.read)
	}
}

// onUpdate marks the jobs whose records have changed, or may have changed before their topics were read.
func (jf *JobFollower) onUpdate(u watch.Update) {
	for _, t := range u.Read {
		jf.markUnread(t.ID)
	}
	for _, e := range u.Events {
		if jid, err := id.FromBytes[id.Job](e.GetKey().GetId()); err == nil {
			jf.markUnread(jid)
		}
	}
}

// read reads and applies the unread records, until none is left or the node closes.
func (jf *JobFollower) read() {
	for retry := backoff.New(kernel.RecordRetry, kernel.RecordRetryMax); ; {
		var jobs []*kernel.Job
		if jf.Loop.Locked(func() { jobs = jf.takeUnread() }); len(jobs) == 0 {
			return
		}
		records, err := jf.fetch(jobs)
		jf.Loop.Locked(func() {
			for i, j := range jobs {
				if err != nil {
					jf.markUnread(j.ID)
				} else if jf.followed[j.ID] == j {
					jf.apply(j, records[i].GetJob())
				}
			}
		})
		if err == nil {
			retry.Reset()
		} else if !retry.Wait(jf.Ctx) {
			return
		}
	}
}

// takeUnread returns the jobs for the next read. If there are none, the reader must return.
func (jf *JobFollower) takeUnread() (jobs []*kernel.Job) {
	for _, jid := range kernel.SortedIDs(jf.unread)[:min(len(jf.unread), jobReadsMax)] {
		jobs = append(jobs, jf.unread[jid])
		delete(jf.unread, jid)
	}
	jf.reading = len(jobs) > 0
	return jobs
}

// fetch returns the record of each job.
func (jf *JobFollower) fetch(jobs []*kernel.Job) ([]*mobulav1.Record, error) {
	if err := jf.recorder.Flush(jf.Ctx); err != nil {
		return nil, err
	}
	request := new(mobulav1.GetRecordsRequest)
	for _, j := range jobs {
		request.Keys = append(request.Keys, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_JOBS, Id: j.ID[:]})
	}
	ctx, cancel := context.WithTimeout(jf.Ctx, DialTimeout)
	defer cancel()
	response, err := jf.Config.ControlPlane.GetRecords(ctx, request)
	return response.GetRecords(), err
}

// apply acts on the record of a job. It is nil if the job was closed long ago, or if the driver's node has died before
// it could record the job.
func (jf *JobFollower) apply(j *kernel.Job, record *mobulav1.JobRecord) {
	if record.GetStatus() == mobulav1.JobStatus_JOB_STATUS_RUNNING {
		return
	}
	jf.jobs.StopDriversWork(j)
	jf.Lifecycle.JobRecorded(&j.Job, record.GetOpen())
	jf.Loop.ApplyLifecycleEffects()
}
