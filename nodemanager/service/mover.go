package service

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// The last byte of Query.adopt between nodes says what is asked.
const (
	askToLend   = 0 // a hold on the object
	askForOrder = 1 // whether new calls of the actor would run after the driver's earlier calls
)

const (
	// moveCollectFirst and moveCollectMax bound the pause between two requests that a driver collects its garbage.
	moveCollectFirst, moveCollectMax = 200 * time.Millisecond, 10 * time.Second
	// concurrentCallWait is how long new calls wait for a forwarded call of a concurrent actor. That call may itself
	// wait for a later call.
	concurrentCallWait = time.Second
)

// driverMover tells the drivers of a draining node when to move to another node and when to close their sessions.
// Meanwhile it lends their objects to their new nodes.
//
// Invariants:
//   - A driver is not asked to move while it holds a ref from before the drain, or while its job has actors or
//     placement groups that would stop with it.
//   - A driver is asked to close its session only after it has sent Query.leave, and only if nothing would be lost.
type driverMover struct {
	*shared
	loop   *eventLoop
	jobs   *jobTable
	actors *actorTable
	router *callRouter
	groups *groupDirectory
}

// driverMove is the progress of one driver.
type driverMove struct {
	possible     bool                  // the driver knows another node
	left         bool                  // the driver submits nothing more
	told         mobulav1.Notice_Drain // the latest notice
	awaited      []*ownership.Object   // the objects that delay the next notice, as of the latest scan
	nextCollect  int64
	collectPause time.Duration
}

// check advances the moves of all drivers. The drainer calls it periodically.
func (mv *driverMover) check() {
	for _, s := range mv.loop.allSessions() {
		if s.reconnection != nil {
			mv.advance(s, &s.reconnection.move)
		}
	}
}

// advance sends a driver its next notice, if that is due.
func (mv *driverMover) advance(s *session, m *driverMove) {
	switch {
	case m.told == mobulav1.Notice_DRAIN_UNSPECIFIED:
		if m.possible {
			mv.listAwaited(s, m)
		}
	case !m.possible, m.told == mobulav1.Notice_DRAIN_DONE, m.told == mobulav1.Notice_DRAIN_MOVE && !m.left:
		return
	case mv.awaitsObjects(s, m) || mv.hasDependants(s.job) ||
		m.left && (s.job.budget.tasks > 0 || s.queries.underWay > 0 || mv.listAwaited(s, m)):
		if mv.loop.now() >= m.nextCollect {
			m.collectPause = min(max(2*m.collectPause, moveCollectFirst), moveCollectMax)
			m.nextCollect = mv.loop.now() + int64(m.collectPause)
			mv.askToCollect(s, m)
		}
		return
	}
	m.told, m.nextCollect, m.collectPause = m.told+1, 0, 0
	mv.loop.send(s, mobulav1.FrameKind_FRAME_KIND_NOTICE,
		&mobulav1.Notice{Kind: mobulav1.Notice_KIND_WARNING, Drain: m.told})
}

// askToCollect asks the processes that may hold the awaited objects to collect their garbage. A peer passes that on to
// its clients.
func (mv *driverMover) askToCollect(driver *session, m *driverMove) {
	for _, s := range mv.loop.allSessions() {
		if s == driver || m.left && (s.job == driver.job || s.link != nil && s.job.spillback.reconnects) {
			mv.loop.send(s, mobulav1.FrameKind_FRAME_KIND_COLLECT, new(mobulav1.Collect))
		}
	}
}

// listAwaited finds the objects that need the session, and reports whether there are any. The scan must be atomic,
// because a driver can get one ref from the value of another. It is repeated only when all objects of the previous scan
// are gone.
func (mv *driverMover) listAwaited(s *session, m *driverMove) bool {
	code := make(map[*ownership.Object]bool)
	for _, t := range s.job.templates.byKey {
		code[t.code] = true
	}
	mv.dir.Each(func(o *ownership.Object) {
		if mv.needsSession(s, o) && !code[o] {
			m.awaited = append(m.awaited, o)
		}
	})
	return len(m.awaited) > 0
}

// awaitsObjects reports whether an object of the latest scan still needs the session.
func (mv *driverMover) awaitsObjects(s *session, m *driverMove) bool {
	for ; len(m.awaited) > 0; m.awaited = m.awaited[1:] {
		if mv.needsSession(s, m.awaited[0]) {
			return true
		}
	}
	m.awaited = nil
	return false
}

// needsSession reports whether the driver, or another job after the driver's move, would lose an object if the session
// closed.
func (mv *driverMover) needsSession(s *session, o *ownership.Object) bool {
	lent := s.reconnection.move.left && o.SharedAcrossJobs && jobOf(o) == s.job
	if !o.Live() || !lent && o.HeldBy(s.id) == 0 {
		return false
	}
	// Only the driver knows the actor behind its alias.
	if a := mv.actors.get(o.ID.Task()); a != nil && a.id != o.ID.Task() {
		return lent || !mv.isDetached(a.handle)
	}
	return !mv.isDetached(o)
}

// isDetached reports whether an object is known to be the handle of a detached actor.
func (mv *driverMover) isDetached(o *ownership.Object) bool {
	if b, ok := o.Producer.(*borrowedObject); ok {
		return b.name != nil
	}
	a := mv.actors.get(o.ID.Task())
	return a != nil && a.handle == o && a.detached()
}

// hasDependants reports whether actors or placement groups would stop with a job's driver.
func (mv *driverMover) hasDependants(j *job) bool {
	for a := range mv.actors.values() {
		if a.job == j && !a.Remote() && a.State() != lifecycle.Dead && !a.OutlivesDriver() {
			return true
		}
	}
	return mv.groups.needDriver(j)
}

// onLeave notes that a driver has moved.
func (mv *driverMover) onLeave(s *session) {
	if r := s.reconnection; r != nil && r.move.told == mobulav1.Notice_DRAIN_MOVE {
		r.move.left = true
	}
}

// onAdopt answers the new node of a driver. The error UNAVAILABLE means that the peer must ask again. The handle of a
// detached actor is not lent, because its route must not lead through this node.
func (mv *driverMover) onAdopt(s *session, question []byte, r *mobulav1.Reply) {
	var driver *session
	if len(question) == id.ObjectSize+len(id.Job{})+1 {
		if j := mv.jobs.get(id.Job(question[id.ObjectSize:])); j != nil {
			driver = j.driver
		}
	}
	if driver == nil || driver.reconnection == nil || driver.reconnection.move.told < mobulav1.Notice_DRAIN_MOVE {
		r.Error = &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_NOT_FOUND, Message: "the job has no driver that moves",
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		}
		return
	}
	oid, lend := id.Object(question), question[len(question)-1] == askToLend
	o, a := mv.dir.Lookup(oid), mv.actors.get(oid.Task())
	unrecorded := a != nil && a.detached() && a.handle.Value() == nil // It may also still become an alias.
	// The driver may not hold the object yet, because its Hold comes over another connection than this question.
	usable := o != nil && (o.HeldBy(driver.id) > 0 || o.SharedAcrossJobs || jobOf(o) == driver.job)
	switch {
	case !driver.reconnection.move.left, lend && unrecorded, !lend && mv.hasEarlierCalls(driver, a):
		r.Error = &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, Message: "earlier work of the driver comes first",
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		}
	case lend && usable && !mv.isDetached(o):
		mv.dir.Hold(o, s.id)
		o.SharedAcrossJobs, r.ObjectIds = true, oid[:]
		if a != nil {
			r.Actor = &mobulav1.ActorFound{ActorId: a.id[:]}
		}
	}
}

// hasEarlierCalls reports whether a call from another node could overtake a driver's calls of an actor, which may be
// nil.
func (mv *driverMover) hasEarlierCalls(driver *session, known *actor) bool {
	if len(driver.reconnection.adoptions) > 0 { // The driver's previous move is not complete.
		return true
	}
	if known == nil {
		return false
	}
	for _, a := range []*actor{known, mv.router.record(driver.job, known.id)} {
		if a == nil {
			continue
		}
		if a.HasQueued(driver.caller()) {
			return true
		}
		class := known.found().GetTemplate()
		serial := class != nil && (&template{options: class.GetOptions()}).capacity() == 1
		for _, t := range a.InFlight() {
			if call := taskBehind(t); call.from == driver && !call.Done() && call.worker() == nil &&
				(serial || mv.loop.now()-t.Ready < int64(concurrentCallWait)) {
				return true
			}
		}
	}
	return false
}
