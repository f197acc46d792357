package scheduler

// competitionMemory is how long pipelines stay short after a class has waited beside another. Without it, a job that
// mixes its backlog with other tasks would have its long pipelines revoked again and again.
const competitionMemory = 100 * millisecond

// laneLimit returns how many tasks a lane of a class may have now.
//
// A longer pipeline saves wake-ups of the node and the worker. It is allowed only while no other class waits, and it
// takes at most half of the lane's share of the queue. So the pipelines shrink as the queue does, and the lanes finish
// together.
func (s *Scheduler) laneLimit(c *Class, now int64) int {
	if s.active > 1 || now < s.shortUntil || c.noPipeline {
		return c.depth
	}
	return max(c.depth, min(c.backlogDepth, c.queue.n/(2*max(1, len(c.lanes.lanes)))))
}

// shortenPipelines revokes the long pipelines, because a second class has begun to wait.
func (s *Scheduler) shortenPipelines(now int64) {
	if now >= s.shortUntil {
		for _, l := range s.pipelined.lanes {
			if l.long && !l.revoking && l.tasks.n > l.class.depth {
				s.revoke(l)
			}
		}
	}
	s.shortUntil = now + competitionMemory
}
