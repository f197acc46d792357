package execution

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// The last byte of Query.adopt between nodes says what is asked.
const (
	AskToLend   = 0 // a hold on the object
	AskForOrder = 1 // whether new calls of the actor would run after the driver's earlier calls
)

const (
	// moveCollectFirst and moveCollectMax bound the pause between two requests that a driver collects its garbage.
	moveCollectFirst, moveCollectMax = 200 * time.Millisecond, 10 * time.Second
	// concurrentCallWait is how long new calls wait for a forwarded call of a concurrent actor. That call may itself
	// wait for a later call.
	concurrentCallWait = time.Second
)

// ReconnectNotifier tells the drivers of a draining node when to reconnect to another node, which the protocol calls a
// move, and when to close their old sessions. Meanwhile it lends their objects to the [Reconnector] of their new nodes.
//
// Invariants:
//   - A driver is not asked to move while it holds a ref from before the drain, or while its job has actors or
//     placement groups that would stop with it.
//   - A driver is asked to close its session only after it has sent Query.leave, and only if nothing would be lost.
type ReconnectNotifier struct {
	*kernel.Shared
	jobs   *kernel.JobTable
	actors *ActorTable
	groups *GroupTable
}

// driverMove is how far one driver has come in reconnecting to another node.
type driverMove struct {
	possible     bool                  // the driver knows another node
	left         bool                  // the driver submits nothing more
	told         mobulav1.Notice_Drain // the latest notice
	awaited      []*ownership.Object   // the objects that delay the next notice, as of the latest scan
	nextCollect  int64
	collectPause time.Duration
}

// check advances the moves of all drivers. The drainer calls it periodically.
func (rn *ReconnectNotifier) check() {
	for _, s := range rn.Loop.AllSessions() {
		if s.Reconnects {
			rn.advance(s, &reconnectionOf(s).move)
		}
	}
}

// advance sends a driver its next notice, if that is due.
func (rn *ReconnectNotifier) advance(s *kernel.Session, m *driverMove) {
	switch {
	case m.told == mobulav1.Notice_DRAIN_UNSPECIFIED:
		if m.possible {
			rn.listAwaited(s, m)
		}
	case !m.possible, m.told == mobulav1.Notice_DRAIN_DONE, m.told == mobulav1.Notice_DRAIN_MOVE && !m.left:
		return
	case rn.awaitsObjects(s, m) || rn.hasDependants(s.Job) ||
		m.left && (s.Job.Budget.Tasks > 0 || s.Queries.UnderWay > 0 || rn.listAwaited(s, m)):
		if rn.Loop.Now() >= m.nextCollect {
			m.collectPause = min(max(2*m.collectPause, moveCollectFirst), moveCollectMax)
			m.nextCollect = rn.Loop.Now() + int64(m.collectPause)
			rn.askToCollect(s, m)
		}
		return
	}
	m.told, m.nextCollect, m.collectPause = m.told+1, 0, 0
	rn.Loop.Send(s, mobulav1.FrameKind_FRAME_KIND_NOTICE,
		&mobulav1.Notice{Kind: mobulav1.Notice_KIND_WARNING, Drain: m.told})
}

// askToCollect asks the processes that may hold the awaited objects to collect their garbage. Until the driver has
// moved, only its own refs are awaited.
func (rn *ReconnectNotifier) askToCollect(driver *kernel.Session, m *driverMove) {
	if !m.left {
		rn.Loop.Send(driver, mobulav1.FrameKind_FRAME_KIND_COLLECT, new(mobulav1.Collect))
		return
	}
	kernel.CollectRequest{Awaited: m.awaited, Also: func(s *kernel.Session) bool {
		return s.Job == driver.Job || s.Link != nil && s.Job.Reconnects
	}}.Send(rn.Loop)
}

// listAwaited finds the objects that need the session, and reports whether there are any. The scan must be atomic,
// because a driver can get one ref from the value of another. It is repeated only when all objects of the previous scan
// are gone.
func (rn *ReconnectNotifier) listAwaited(s *kernel.Session, m *driverMove) bool {
	code := codeObjects(s.Job)
	rn.Dir.Each(func(o *ownership.Object) {
		if rn.needsSession(s, o) && !code[o.ID] {
			m.awaited = append(m.awaited, o)
		}
	})
	return len(m.awaited) > 0
}

// codeObjects returns the objects that have the code of a job's functions and classes. It reads the templates' frames,
// because a refused template holds no code although its driver does.
func codeObjects(j *kernel.Job) map[id.Object]bool {
	code := make(map[id.Object]bool)
	for _, t := range j.Templates.ByKey {
		if definition := t.Frame.GetDefinition(); len(definition) == id.ObjectSize {
			code[id.Object(definition)] = true
		}
	}
	return code
}

// awaitsObjects reports whether an object of the latest scan still needs the session. A driver puts a function's code
// before it sends the template, so the scan may have listed an object that is now known to be code.
func (rn *ReconnectNotifier) awaitsObjects(s *kernel.Session, m *driverMove) bool {
	code := codeObjects(s.Job)
	for ; len(m.awaited) > 0; m.awaited = m.awaited[1:] {
		if o := m.awaited[0]; rn.needsSession(s, o) && !code[o.ID] {
			return true
		}
	}
	m.awaited = nil
	return false
}

// needsSession reports whether the driver, or another job after the driver's move, would lose an object if the session
// closed.
func (rn *ReconnectNotifier) needsSession(s *kernel.Session, o *ownership.Object) bool {
	lent := reconnectionOf(s).move.left && o.SharedAcrossJobs && kernel.JobOf(o) == s.Job
	if !o.Live() || !lent && o.HeldBy(s.ID) == 0 {
		return false
	}
	// Only the driver knows the actor behind its alias.
	if a := rn.actors.Get(o.ID.Task()); a != nil && a.ID != o.ID.Task() {
		return lent || !rn.isDetached(a.Handle)
	}
	return !rn.isDetached(o)
}

// isDetached reports whether an object is known to be the handle of a detached actor.
func (rn *ReconnectNotifier) isDetached(o *ownership.Object) bool {
	if b, ok := o.Producer.(kernel.Borrowed); ok {
		return b.Detached()
	}
	a := rn.actors.Get(o.ID.Task())
	return a != nil && a.Handle == o && a.Detached()
}

// hasDependants reports whether actors or placement groups would stop with a job's driver.
func (rn *ReconnectNotifier) hasDependants(j *kernel.Job) bool {
	for a := range rn.actors.Values() {
		if a.Job == j && !a.Remote() && a.State() != lifecycle.Dead && !a.OutlivesDriver() {
			return true
		}
	}
	return rn.Cluster.Placement.GroupsNeedDriver(j) || rn.groups.needDriver(j)
}

// OnLeave notes that a driver has moved.
func (rn *ReconnectNotifier) OnLeave(s *kernel.Session) {
	if r := reconnectionOf(s); r != nil && r.move.told == mobulav1.Notice_DRAIN_MOVE {
		r.move.left = true
	}
}

// OnAdopt answers a Query.adopt of the node to which a driver has reconnected. The error UNAVAILABLE means that the
// peer must ask again. The handle of a detached actor is not lent, because its route must not lead through this node.
//
// calleeOf returns the record at which a job's calls of a remote actor wait, or nil.
func (rn *ReconnectNotifier) OnAdopt(
	s *kernel.Session, question []byte, r *mobulav1.Reply, calleeOf func(*kernel.Job, id.Actor) *kernel.Actor,
) {
	var driver *kernel.Session
	if len(question) == id.ObjectSize+len(id.Job{})+1 {
		if j := rn.jobs.Get(id.Job(question[id.ObjectSize:])); j != nil {
			driver = j.Driver
		}
	}
	if driver == nil || !driver.Reconnects || reconnectionOf(driver).move.told < mobulav1.Notice_DRAIN_MOVE {
		r.Error = &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_NOT_FOUND, Message: "the job has no driver that moves",
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		}
		return
	}
	oid, lend := id.Object(question), question[len(question)-1] == AskToLend
	o, a := rn.Dir.Lookup(oid), rn.actors.Get(oid.Task())
	unrecorded := a != nil && a.Detached() && a.Handle.Value() == nil // It may also still become an alias.
	// The driver may not hold the object yet, because its Hold comes over another connection than this question.
	usable := o != nil && (o.HeldBy(driver.ID) > 0 || o.SharedAcrossJobs || kernel.JobOf(o) == driver.Job)
	switch {
	case !reconnectionOf(driver).move.left, lend && unrecorded, !lend && rn.hasEarlierCalls(driver, a, calleeOf):
		r.Error = &mobulav1.ErrorValue{
			Kind: mobulav1.ErrorKind_ERROR_KIND_UNAVAILABLE, Message: "earlier work of the driver comes first",
			Execution: mobulav1.Execution_EXECUTION_NOT_EXECUTED,
		}
	case lend && usable && !rn.isDetached(o):
		rn.Dir.Hold(o, s.ID)
		o.SharedAcrossJobs, r.ObjectIds = true, oid[:]
		if a != nil {
			r.Actor = &mobulav1.ActorFound{ActorId: a.ID[:]}
		}
	}
}

// hasEarlierCalls reports whether a call from another node could overtake a driver's calls of an actor, which may be
// nil.
func (rn *ReconnectNotifier) hasEarlierCalls(
	driver *kernel.Session, known *kernel.Actor, calleeOf func(*kernel.Job, id.Actor) *kernel.Actor,
) bool {
	if len(reconnectionOf(driver).adoptions) > 0 { // The driver's previous move is not complete.
		return true
	}
	if known == nil {
		return false
	}
	for _, a := range []*kernel.Actor{known, calleeOf(driver.Job, known.ID)} {
		if a == nil {
			continue
		}
		if a.HasQueued(driver.Caller()) {
			return true
		}
		class := lookupAnswer(known).GetTemplate()
		serial := class != nil && (&kernel.Template{Options: class.GetOptions()}).Capacity() == 1
		for _, t := range a.InFlight() {
			if call := kernel.TaskBehind(t); call.From == driver && !call.Done() && call.Worker() == nil &&
				(serial || rn.Loop.Now()-t.Ready < int64(concurrentCallWait)) {
				return true
			}
		}
	}
	return false
}
