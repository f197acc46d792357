package kernel

import (
	"encoding/binary"
	"hash/fnv"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
)

// OriginOf returns the origin of a call that a process of this node has made, and that is being sent. It returns nil
// unless the actor has durable calls and the call may be retried.
func OriginOf(sh *Shared, t *Task) *mobulav1.CallOrigin {
	a, first := t.Target(), t.Original()
	if !a.HasDurableCalls() || !t.MayRunAgain() {
		return nil
	}
	if first == t {
		sh.Lifecycle.Routing().NoteSent(&t.Task, sh.Loop.Now())
	}
	job := t.Template.Job.ID // The origin may be kept for longer than the job.
	origin := &mobulav1.CallOrigin{
		Caller: OriginNumber(sh, first.From), SubmittedUnixNs: sh.Wall(first.SentAt()),
		Place: &mobulav1.CallerPlace{NodeId: sh.ID[:], Epoch: sh.Config.Epoch, JobId: job[:]},
	}
	isOwn := func(call *lifecycle.Task) bool { return TaskBehind(call).From == first.From }
	if oldest := a.OldestSent(&t.Task, isOwn); oldest != 0 {
		origin.AnsweredBeforeUnixNs = sh.Wall(oldest)
	}
	return origin
}

// OriginNumber returns CallOrigin.caller for the calls of a session.
func OriginNumber(sh *Shared, s *Session) uint64 {
	var numbers [16]byte
	binary.LittleEndian.PutUint64(numbers[:], sh.Config.Epoch)
	binary.LittleEndian.PutUint64(numbers[8:], uint64(s.ID))
	h := fnv.New64a()
	_, _ = h.Write(sh.ID[:]) // A hash never fails.
	_, _ = h.Write(numbers[:])
	return h.Sum64()
}
