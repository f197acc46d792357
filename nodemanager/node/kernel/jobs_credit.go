package kernel

import mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

// Replenish grants new credit once half of the window is used, if the job's budget has room. The same frame
// acknowledges submissions.
func (jt *JobTable) Replenish(s *Session) {
	f, frames := &s.Flow, s.FrameWindow()
	if f.GrantedBytes-f.ReceivedBytes > CreditWindow/2 && f.GrantedCount-f.ReceivedCount > frames/2 {
		return
	}
	full, starved := s.Job.full(), &s.Job.Budget.starved
	if s.Worker != nil {
		full, starved = s.Job.reserveFull(), &s.Job.Budget.starvedWorkers
	}
	if full {
		if !f.Starved {
			f.Starved = true
			*starved = append(*starved, s)
		}
		return
	}
	f.Starved = false
	f.Grant(frames)
	f.ackedSequence = s.Sequence
	jt.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_CREDIT, &mobulav1.Credit{
		Acked: f.ackedSequence, Bytes: f.GrantedBytes, Count: f.GrantedCount, Overflowing: s.Job.Budget.Overflowing > 0,
	})
}

// OnCredit receives a client's credit for pushed results.
func (jt *JobTable) OnCredit(s *Session, c *mobulav1.Credit) error {
	s.raisePushCredit(c.GetBytes())
	return nil
}

// ResumeCredit grants credit to sessions that waited for room in the job's budget.
func (jt *JobTable) ResumeCredit(j *Job) {
	if len(j.Budget.starved) > 0 && !j.full() {
		jt.replenishAll(&j.Budget.starved)
	}
	if len(j.Budget.starvedWorkers) > 0 && !j.reserveFull() {
		jt.replenishAll(&j.Budget.starvedWorkers)
	}
}

// replenishAll empties a list of waiting sessions, and grants them credit.
func (jt *JobTable) replenishAll(starved *[]*Session) {
	sessions := *starved
	*starved = nil
	for _, s := range sessions {
		jt.Replenish(s)
	}
}
