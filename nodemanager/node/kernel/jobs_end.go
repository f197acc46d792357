package kernel

import (
	"context"
	"errors"
	"io"
	"syscall"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// DriverGone is called when the driver of a job has exited on this node.
func (jt *JobTable) DriverGone(j *Job, cause error) {
	jt.RecordEnd(j, cause)
	if jt.Loop.Closing() {
		jt.Lifecycle.JobRecorded(&j.Job, false) // The node does not wait for the record.
	}
	jt.StopDriversWork(j)
}

// StopDriversWork stops a job's work on this node, except for what outlives the driver. It first tells the peers, which
// tell theirs. So the work also stops on all nodes while the control plane has no majority.
func (jt *JobTable) StopDriversWork(j *Job) {
	if j.Driverless() || j.Ended() {
		return
	}
	for _, l := range j.Links {
		jt.Loop.Send(l.Session, mobulav1.FrameKind_FRAME_KIND_NOTICE, DriverExitNotice())
	}
	j.detachDriver()
	jt.Lifecycle.DriverGone(&j.Job)
	jt.Loop.ApplyLifecycleEffects()
}

// DriverExitNotice returns the notice that tells a peer that the job's driver has exited.
func DriverExitNotice() *mobulav1.Notice { return &mobulav1.Notice{DriverExited: true} }

// Leave ends a remote job on this node alone, or else when its detached actors on this node have died.
func (jt *JobTable) Leave(j *Job) {
	j.detachDriver()
	jt.Lifecycle.JobRecorded(&j.Job, false)
	jt.Loop.ApplyLifecycleEffects()
	jt.Lifecycle.DriverGone(&j.Job)
	jt.Loop.ApplyLifecycleEffects()
}

// OwnerGone is called when the driver that owns the node has exited. The job stays in the table as it is until the node
// stops, so that the job's final record can show what was left.
func (jt *JobTable) OwnerGone(j *Job, cause error) {
	end := jt.endOf(j, cause)
	jt.ownerEnd = &mobulav1.JobRecord{
		Status: end.GetStatus(), Cause: end.GetCause(), EndedUnixNs: time.Now().UnixNano(),
	}
}

// EndOfOwner returns what OwnerGone has noted about a job, or nil.
func (jt *JobTable) EndOfOwner(j *Job) *mobulav1.JobRecord {
	if !j.OwnsNode {
		return nil
	}
	return jt.ownerEnd
}

// RecordEnd records how a job ended. The control plane then marks the job's actors dead.
func (jt *JobTable) RecordEnd(j *Job, cause error) {
	jt.recorder.Record(&mobulav1.Command{Kind: &mobulav1.Command_FinishJob{FinishJob: jt.endOf(j, cause)}}, nil)
	if !jt.Loop.Closing() {
		jt.lastEnd = jt.recorder.Queued()
	}
}

// endFlushTimeout is how long a closing node waits for the control plane to record the ends of jobs.
const endFlushTimeout = 2 * time.Second

// FlushEnds waits until the control plane knows how the jobs have ended whose drivers exited before the node began to
// close. It would otherwise record them as failed together with the node. FlushEnds is called without the lock.
func (jt *JobTable) FlushEnds() {
	jt.Loop.Lock()
	pending := jt.recorder.Committed() < jt.lastEnd && jt.recorder.Available()
	jt.Loop.Unlock()
	if pending {
		ctx, cancel := context.WithTimeout(jt.Ctx, endFlushTimeout)
		defer cancel()
		_ = jt.recorder.Flush(ctx) // The node closes in any case.
	}
}

// endOf describes how a job ended. cause is nil if the driver has closed its session gracefully. The job must still
// have that session.
func (jt *JobTable) endOf(j *Job, cause error) *mobulav1.FinishJob {
	m := &mobulav1.FinishJob{JobId: j.ID[:], Status: mobulav1.JobStatus_JOB_STATUS_FAILED}
	switch s := j.Driver; {
	case s != nil && s.Stopped != nil:
		m.Status, m.Cause = mobulav1.JobStatus_JOB_STATUS_STOPPED,
			&mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_KILLED, Message: s.Stopped.Error()}
	case s != nil && s.failure != "":
		m.Cause = &mobulav1.Cause{Kind: mobulav1.CauseKind_CAUSE_KIND_FAILED, Message: s.failure}
	case cause != nil:
		why := cause.Error()
		if errors.Is(cause, io.EOF) || errors.Is(cause, syscall.ECONNRESET) {
			why = "its process exited or was killed without closing its session"
		}
		m.Cause = &mobulav1.Cause{
			Kind: mobulav1.CauseKind_CAUSE_KIND_CRASHED, Message: "driver lost: " + why, Node: jt.NodeRef(),
		}
	default:
		m.Status, m.Cause = mobulav1.JobStatus_JOB_STATUS_SUCCEEDED, &mobulav1.Cause{
			Kind: mobulav1.CauseKind_CAUSE_KIND_EXITED, Message: "the driver closed its session without an error",
		}
		if s != nil && s.exitStatusUnknown {
			m.Cause.ExitStatusUnknown, m.Cause.Message = true,
				"the driver's exit status is not known, so it may have failed"
		}
	}
	return m
}
