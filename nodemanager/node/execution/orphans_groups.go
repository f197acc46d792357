package execution

import (
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/lifecycle"
)

// groupChecks is how many checks in a row must find a group empty. One check can miss work that moves between nodes.
const groupChecks = 2

// OrphanedGroups removes the placement groups whose creator has died, once no work is left in them (ADR 49). A group
// has no reference count, so holding it does not keep it.
//
// Invariant: the timer runs only while there are such groups, and while no peer is being asked.
type OrphanedGroups struct {
	*kernel.Shared
	tasks  *TaskTable
	actors *ActorTable
	groups *GroupTable

	watched []*orphanedGroup
	busy    bool // a check is due or under way
}

// orphanedGroup is a group whose creator has died.
type orphanedGroup struct {
	group *kernel.Group
	empty int // how many checks in a row have found no work in the group
}

// noteGroup ties a new group to its creator. A request for a group names no parent, so the creator is known only in an
// isolated worker.
func (ts *TaskTable) noteGroup(w *kernel.Worker, p *kernel.Group) (byActor bool) {
	if w == nil || p.Detached {
		return false
	}
	a := w.SoleActor()
	if a != nil {
		a.Creation.AddGroup(kernel.CreatedGroup{Group: p})
	} else if t := ts.soleTask(w); t != nil {
		t.AddGroup(kernel.CreatedGroup{Group: p, Run: t.Run})
	}
	return a != nil
}

// soleTask returns the function task that an isolated worker runs, or nil.
func (ts *TaskTable) soleTask(w *kernel.Worker) *kernel.Task {
	if !w.Isolated || len(w.Abandoned) > 0 || w.Tasks() == 0 {
		return nil
	}
	for _, slot := range ts.running.Slots() {
		if t := slot.Task; t != nil && t.Worker() == w && t.Target() == nil && !t.Sched.Pipelined() {
			return t
		}
	}
	return nil
}

// OnProcessLost orphans the groups of the task that a worker was running when its session closed.
func (og *OrphanedGroups) OnProcessLost(s *kernel.Session) {
	t := og.tasks.soleTask(s.Worker)
	for _, g := range t.TakeGroups() {
		if g.Run == t.Run { // Otherwise an earlier attempt has created the group, and has returned.
			og.Watch(g.Group)
		}
	}
}

// OnActorEnded orphans the groups of an incarnation that has ended, unless the actor has left them to its job.
func (og *OrphanedGroups) OnActorEnded(a *kernel.Actor, cause *mobulav1.ErrorValue) {
	for _, g := range a.Creation.TakeGroups() {
		if !leavesGroupsToJob(a, cause) {
			og.Watch(g.Group)
		} else if g.Group.SetCreatedByActor(false); g.Group.Plan != nil {
			og.Cluster.Placement.CreatorEnded(g.Group, false)
		}
	}
}

// leavesGroupsToJob reports whether an actor has exited in an orderly way, so that its groups stay until its job ends.
// The groups of a detached actor do not stay, because its job may never end. Nor do those of an orphan, which has only
// gone out of scope because its own creator has died.
func leavesGroupsToJob(a *kernel.Actor, cause *mobulav1.ErrorValue) bool {
	reason := cause.GetReason()
	orderly := reason == mobulav1.ErrorReason_ERROR_REASON_ACTOR_EXITED ||
		reason == mobulav1.ErrorReason_ERROR_REASON_ACTOR_OUT_OF_SCOPE && a.Creation.Mark() == nil
	return orderly && a.State() == lifecycle.Dead && !a.Detached()
}

// Watch removes a group that this node manages, once it is empty.
func (og *OrphanedGroups) Watch(p *kernel.Group) {
	if p.Plan != nil {
		og.Cluster.Placement.CreatorEnded(p, true)
	}
	if og.watched = append(og.watched, &orphanedGroup{group: p}); !og.busy {
		og.checkLater()
	}
}

func (og *OrphanedGroups) checkLater() {
	og.watched = slices.DeleteFunc(og.watched, func(g *orphanedGroup) bool { return g.group.Removed })
	if og.busy = len(og.watched) > 0; og.busy {
		time.AfterFunc(ReclaimInterval, func() { og.Loop.Locked(og.check) })
	}
}

// check asks the peers about the groups that are empty on this node. Work goes straight to a bundle, without telling
// the manager.
func (og *OrphanedGroups) check() {
	var unused []*orphanedGroup
	for _, g := range og.watched {
		if g.group.Removed || og.UsedHere(g.group) {
			g.empty = 0
			continue
		}
		unused = append(unused, g)
	}
	og.Loop.GoBackground(func() {
		for _, g := range unused {
			used := og.Cluster.Placement.GroupInUse(g.group)
			og.Loop.Locked(func() {
				if g.empty++; used || og.UsedHere(g.group) {
					g.empty = 0
				} else if g.empty >= groupChecks {
					og.groups.Remove(g.group)
				}
			})
		}
		og.Loop.Locked(og.checkLater)
	})
}

// UsedHere reports whether this node knows of an actor or an unfinished task in a group.
func (og *OrphanedGroups) UsedHere(p *kernel.Group) bool {
	for a := range og.actors.Values() {
		if a.Template.Group == p && a.State() != lifecycle.Dead {
			return true
		}
	}
	return len(og.groups.tasksIn(p)) > 0
}
