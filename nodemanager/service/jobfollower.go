package service

import (
	"context"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/backoff"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/recorder"
)

// jobReadsMax is how many records of jobs one request reads.
const jobReadsMax = 256

// jobFollower ends the jobs that this node shares with other nodes, as their records in the control plane say (ADR 53).
//
// While a driver runs and the driver link is open, the node needs no record, because it hears of the driver's exit over
// that link. The node follows a job from the moment at which the driver has exited or the driver link has closed.
//
// Invariants:
//   - The watch is open only while some job is followed.
//   - Only linearizable reads decide, one after the other. The watch merely says which records to read again.
//   - A read begins after this node's earlier commands have been committed.
//
// watch and read run without the lock.
type jobFollower struct {
	*shared
	loop     *eventLoop
	recorder *recorder.Recorder
	jobs     *jobTable

	followed  map[id.Job]*job
	unread    map[id.Job]*job // the followed jobs whose records may have changed
	reading   bool
	stopWatch context.CancelFunc
}

// onLinkOpened notes that a job is no longer on this node alone, and tells the peer if the driver has exited.
func (jf *jobFollower) onLinkOpened(l *link) {
	j := l.job
	if jf.followed[j.id] != j {
		j.Share()
	}
	if j.Driverless() {
		jf.loop.send(l.session, mobulav1.FrameKind_FRAME_KIND_NOTICE, driverExitNotice())
		jf.follow(j)
	}
}

// onDriverExited handles a peer's report that the driver of a job has exited.
func (jf *jobFollower) onDriverExited(j *job) {
	if j.driverLink != nil { // Otherwise this is the driver's node, which knows better.
		jf.jobs.stopDriversWork(j)
		jf.follow(j)
	}
}

// follow makes the record of a job decide about the job. A job that has only calls on this node has nothing to lose
// here, so it needs no record.
func (jf *jobFollower) follow(j *job) {
	if j.Ended() || j.spillback.onlyCalls || jf.followed[j.id] == j {
		return
	}
	if len(jf.followed) == 0 {
		ctx, cancel := context.WithCancel(jf.ctx)
		jf.followed, jf.unread, jf.stopWatch = make(map[id.Job]*job), make(map[id.Job]*job), cancel
		jf.loop.goBackground(func() { jf.watch(ctx) })
	}
	jf.followed[j.id] = j
	jf.jobs.recordRemoteStart(j) // A missing record then means that the job is over.
	jf.markUnread(j.id)
}

// onJobEnded stops following a job.
func (jf *jobFollower) onJobEnded(j *job) {
	if jf.followed[j.id] != j {
		return
	}
	delete(jf.unread, j.id)
	if delete(jf.followed, j.id); len(jf.followed) == 0 {
		jf.stopWatch()
	}
}

// markUnread has the record of a job read again, if the job is followed.
func (jf *jobFollower) markUnread(jid id.Job) {
	j := jf.followed[jid]
	if j == nil {
		return
	}
	if jf.unread[jid] = j; !jf.reading {
		jf.reading = jf.loop.goBackground(jf.read)
	}
}

// watch marks the jobs whose records change, until ctx ends. One stream serves all jobs, because a server allows only a
// few for each node.
func (jf *jobFollower) watch(ctx context.Context) {
	for retry := backoff.New(recordRetry, recordRetryMax); ; {
		attempt, cancel := context.WithCancel(ctx)
		stream, err := jf.cfg.ControlPlane.WatchRecords(attempt,
			&mobulav1.WatchRecordsRequest{Prefix: &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_JOBS}})
		for err == nil {
			var m *mobulav1.WatchRecordsResponse
			if m, err = stream.Recv(); err != nil || m.GetCut() {
				break
			}
			retry.Reset()
			jf.loop.locked(func() { jf.onChanges(m) })
		}
		cancel()
		if !retry.Wait(ctx) {
			return
		}
	}
}

// onChanges handles a message of the watch.
func (jf *jobFollower) onChanges(m *mobulav1.WatchRecordsResponse) {
	if m.GetSynced() { // Any record may have changed before the watch began.
		for jid := range jf.followed {
			jf.markUnread(jid)
		}
	}
	for _, e := range m.GetEvents() {
		if jid, err := id.FromBytes[id.Job](e.GetKey().GetId()); err == nil {
			jf.markUnread(jid)
		}
	}
}

// read reads and applies the unread records, until none is left or the node closes.
func (jf *jobFollower) read() {
	for retry := backoff.New(recordRetry, recordRetryMax); ; {
		var jobs []*job
		if jf.loop.locked(func() { jobs = jf.takeUnread() }); len(jobs) == 0 {
			return
		}
		records, err := jf.fetch(jobs)
		jf.loop.locked(func() {
			for i, j := range jobs {
				if err != nil {
					jf.markUnread(j.id)
				} else if jf.followed[j.id] == j {
					jf.apply(j, records[i].GetJob())
				}
			}
		})
		if err == nil {
			retry.Reset()
		} else if !retry.Wait(jf.ctx) {
			return
		}
	}
}

// takeUnread returns the jobs for the next read. If there are none, the reader must return.
func (jf *jobFollower) takeUnread() (jobs []*job) {
	for _, jid := range sortedIDs(jf.unread)[:min(len(jf.unread), jobReadsMax)] {
		jobs = append(jobs, jf.unread[jid])
		delete(jf.unread, jid)
	}
	jf.reading = len(jobs) > 0
	return jobs
}

// fetch returns the record of each job.
func (jf *jobFollower) fetch(jobs []*job) ([]*mobulav1.Record, error) {
	if err := jf.recorder.Flush(jf.ctx); err != nil {
		return nil, err
	}
	request := new(mobulav1.GetRecordsRequest)
	for _, j := range jobs {
		request.Keys = append(request.Keys, &mobulav1.RecordKey{Table: mobulav1.Table_TABLE_JOBS, Id: j.id[:]})
	}
	ctx, cancel := context.WithTimeout(jf.ctx, dialTimeout)
	defer cancel()
	response, err := jf.cfg.ControlPlane.GetRecords(ctx, request)
	return response.GetRecords(), err
}

// apply acts on the record of a job. It is nil if the job was closed long ago, or if the driver's node has died before
// it could record the job.
func (jf *jobFollower) apply(j *job, record *mobulav1.JobRecord) {
	if record.GetStatus() == mobulav1.JobStatus_JOB_STATUS_RUNNING {
		return
	}
	jf.jobs.stopDriversWork(j)
	jf.lifecycle.JobRecorded(&j.Job, record.GetOpen())
	jf.loop.applyLifecycleEffects()
}
