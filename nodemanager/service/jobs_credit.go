package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/wire"
)

const (
	// creditWindow is how many bytes of Submit and Put frames a client may send before the node has granted more.
	creditWindow = 8 << 20
	// creditCount is the same limit for the number of those frames.
	creditCount = 128 << 10
	// creditCountMin is the smallest window of frames. Puts spend frames too, and should not each need a round trip.
	creditCountMin = 128
)

// frameWindow returns how many frames a client of the job may send ahead, and so by how many tasks it can exceed the
// job's limit.
func (b *jobBudget) frameWindow() int { return min(max(b.maxTasks, creditCountMin), creditCount) }

// frameWindow returns how many frames the session may send ahead. A peer assumes creditCount without being told.
func (s *session) frameWindow() uint64 {
	if s.link != nil {
		return creditCount
	}
	return uint64(s.job.budget.frameWindow())
}

// replenish grants new credit once half of the window is used, if the job's budget has room. The same frame
// acknowledges submissions.
func (jt *jobTable) replenish(s *session) {
	f, frames := &s.flow, s.frameWindow()
	if f.grantedBytes-f.receivedBytes > creditWindow/2 && f.grantedCount-f.receivedCount > frames/2 {
		return
	}
	full, starved := s.job.full(), &s.job.budget.starved
	if s.worker != nil {
		full, starved = s.job.reserveFull(), &s.job.budget.starvedWorkers
	}
	if full {
		if !f.starved {
			f.starved = true
			*starved = append(*starved, s)
		}
		return
	}
	f.starved = false
	f.grant(frames)
	f.ackedSequence = s.sequence
	jt.loop.send(s, mobulav1.FrameKind_FRAME_KIND_CREDIT, &mobulav1.Credit{
		Acked: f.ackedSequence, Bytes: f.grantedBytes, Count: f.grantedCount, Overflowing: s.job.budget.overflowing > 0,
	})
}

// spend charges a Submit or Put frame to the session's credit. A client that exceeds its credit violates the protocol.
func (s *session) spend(size int) error {
	f := &s.flow
	f.receivedBytes += uint64(size)
	f.receivedCount++
	if f.receivedBytes > f.grantedBytes || f.receivedCount > f.grantedCount {
		return &wire.ProtocolError{Reason: "credit overdrawn"}
	}
	return nil
}

// onCredit receives a client's credit for pushed results.
func (jt *jobTable) onCredit(s *session, c *mobulav1.Credit) error {
	s.raisePushCredit(c.GetBytes())
	return nil
}

// resumeCredit grants credit to sessions that waited for room in the job's budget.
func (jt *jobTable) resumeCredit(j *job) {
	if len(j.budget.starved) > 0 && !j.full() {
		jt.replenishAll(&j.budget.starved)
	}
	if len(j.budget.starvedWorkers) > 0 && !j.reserveFull() {
		jt.replenishAll(&j.budget.starvedWorkers)
	}
}

// replenishAll empties a list of waiting sessions, and grants them credit.
func (jt *jobTable) replenishAll(starved *[]*session) {
	sessions := *starved
	*starved = nil
	for _, s := range sessions {
		jt.replenish(s)
	}
}
