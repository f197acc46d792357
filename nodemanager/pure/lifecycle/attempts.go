package lifecycle

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// The owner of a function task retries the task when the node that has it is lost, so the owner must know every
// attempt. The counts therefore travel with a forwarded task, and a node that has the task from a peer starts a retry
// only after that peer has counted it. The task stays paused meanwhile. The retry runs on the same node as the failed
// attempt, where a Go task can join the children of that attempt.

// announcesRetries reports whether a retry of a task may start only after it has been counted outside this node.
func (c *Config) announcesRetries(t *Task) bool {
	return c.FromPeer(t) || c.Recorded != nil && c.Recorded(t)
}

// Attempts returns the counts of a function task for another node.
func (r Routing) Attempts(t *Task) *mobulav1.TaskAttempts {
	m := &mobulav1.TaskAttempts{Attempt: t.attempt, Retries: t.retries}
	if t.Extra != nil {
		m.SharedCrashes, m.OomKills = t.Extra.suspected, t.Extra.oomKills
	}
	return m
}

// Arrived gives a function task that a peer has forwarded the counts of its earlier attempts. It must be called before
// Schedule.
func (r Routing) Arrived(t *Task, m *mobulav1.TaskAttempts) {
	r.RetryAnnounced(t, m)
	t.Extra.earlierAttempts = t.attempt - 1
}

// RetryAnnounced counts the attempt that the remote executor of a function task is about to start.
func (r Routing) RetryAnnounced(t *Task, m *mobulav1.TaskAttempts) {
	x := r.m.extra(t)
	t.attempt, x.suspected, x.oomKills = max(t.attempt, m.GetAttempt()), max(0, m.GetSharedCrashes()),
		max(0, m.GetOomKills())
	if t.retries > 0 {
		t.retries = max(0, min(t.retries, m.GetRetries()))
	}
}

// RetryCounted answers the effect AnnounceRetry: the task's owner has counted the retry, so it may start.
func (r Routing) RetryCounted(t *Task, now int64) {
	r.m.now = now
	if t.PausedUntil() != 0 {
		r.m.endPause(t)
	}
}

// HasRunHere is like HasRun, but leaves out the attempts that a forwarded task had before it arrived.
func (t *Task) HasRunHere() bool {
	if t.Extra == nil {
		return t.attempt > 1
	}
	return t.attempt > 1+t.Extra.earlierAttempts || t.Extra.begun
}

// SetRetries sets the retries that a reconstruction or a replay has left. It must be called after Init.
func (t *Task) SetRetries(left int32) { t.retries = left }

// RunBeside makes a new task the next attempt of one that is still running. That uses no retry. It must be called after
// Init.
func (t *Task) RunBeside(first *Task) { t.attempt, t.retries = first.attempt+1, first.retries }

// InheritRetries limits the retries of an extra attempt to those that the attempt which it replaces has left.
func (t *Task) InheritRetries(replaced *Task) {
	if t.retries > 0 {
		t.retries = min(t.retries, replaced.retries)
	}
}

// AwaitsCommit records that a returned task waits for its owner to accept the results. Finished follows, unless the
// task is stopped meanwhile. It then counts as executed.
func (r Routing) AwaitsCommit(t *Task) { r.m.extra(t).begun = true }

// RetriesUsed returns how many of its retries a task has used. It is 0 if they have no limit, or if the task was
// stopped.
func (t *Task) RetriesUsed() int32 {
	if t.Stopped() != nil {
		return 0
	}
	return max(0, t.MaxRetries()-t.retries)
}

// grantRetry gives a task one more retry, which the caller is about to use up. A task that must not run twice gets
// none.
func (t *Task) grantRetry() {
	if t.MaxRetries() > 0 && t.Stopped() == nil {
		t.retries++
	}
}
