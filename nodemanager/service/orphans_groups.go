package service

import (
	"context"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/lifecycle"
)

const (
	// groupUseMethod is the method of the StateCall that asks a node whether it has work in a group. Its request is the
	// group's id. Its response is groupUnused if it has none.
	groupUseMethod = "GroupInUse1"
	groupUnused    = "unused"
	// groupChecks is how many checks in a row must find a group empty. One check can miss work that moves between
	// nodes.
	groupChecks = 2
)

// orphanedGroups removes the placement groups whose creator has died, once no work is left in them (ADR 49). A group
// has no reference count, so holding it does not keep it.
//
// Invariant: the timer runs only while there are such groups, and while no peer is being asked.
type orphanedGroups struct {
	*shared
	loop    *eventLoop
	jobs    *jobTable
	tasks   *taskTable
	actors  *actorTable
	peers   *peerLinks
	groups  *placementGroups
	planner *groupPlanner

	watched []*orphanedGroup
	busy    bool // a check is due or under way
}

// orphanedGroup is a group whose creator has died.
type orphanedGroup struct {
	group *placementGroup
	empty int // how many checks in a row have found no work in the group
}

// createdGroup is a group that is not detached. It is listed in the task, or in the first constructor of the actor,
// that has created it.
type createdGroup struct {
	group *placementGroup
	run   uint64 // the handle of the task that has created it; 0 for an actor
}

// noteGroup ties a new group to its creator. A request for a group names no parent, so the creator is known only in an
// isolated worker.
func (ts *taskTable) noteGroup(w *worker, p *placementGroup) (byActor bool) {
	if w == nil || p.detached {
		return false
	}
	a := w.soleActor()
	if a != nil {
		a.creation.addGroup(createdGroup{group: p})
	} else if t := ts.soleTask(w); t != nil {
		t.addGroup(createdGroup{p, t.Run})
	}
	return a != nil
}

// soleTask returns the function task that an isolated worker runs, or nil.
func (ts *taskTable) soleTask(w *worker) *task {
	if !w.isolated || len(w.abandoned) > 0 || w.Tasks() == 0 {
		return nil
	}
	for _, slot := range ts.running.slots() {
		if t := slot.task; t != nil && t.worker() == w && t.actor() == nil && !t.Sched.Pipelined() {
			return t
		}
	}
	return nil
}

func (t *task) addGroup(g createdGroup) {
	x := t.extend()
	x.groups = append(slices.DeleteFunc(x.groups, func(old createdGroup) bool { return old.group.removed }), g)
}

// takeGroups returns and forgets the groups that a task or its actor has created.
func (t *task) takeGroups() (groups []createdGroup) {
	if t != nil && t.Extra != nil {
		groups, t.extend().groups = t.extend().groups, nil
	}
	return groups
}

// onProcessLost orphans the groups of the task that a worker was running when its session closed.
func (og *orphanedGroups) onProcessLost(s *session) {
	t := og.tasks.soleTask(s.worker)
	for _, g := range t.takeGroups() {
		if g.run == t.Run { // Otherwise an earlier attempt has created the group, and has returned.
			og.watch(g.group)
		}
	}
}

// onActorEnded orphans the groups of an incarnation that has ended, unless the actor has left them to its job.
func (og *orphanedGroups) onActorEnded(a *actor, cause *mobulav1.ErrorValue) {
	for _, g := range a.creation.takeGroups() {
		if !leavesGroupsToJob(a, cause) {
			og.watch(g.group)
		} else if g.group.setCreatedByActor(false); g.group.plan != nil {
			og.peering.publishGroup(og.planner, g.group)
		}
	}
}

// leavesGroupsToJob reports whether an actor has exited in an orderly way, so that its groups stay until its job ends.
// The groups of a detached actor do not stay, because its job may never end. Nor do those of an orphan, which has only
// gone out of scope because its own creator has died.
func leavesGroupsToJob(a *actor, cause *mobulav1.ErrorValue) bool {
	reason := cause.GetReason()
	orderly := reason == mobulav1.ErrorReason_ERROR_REASON_ACTOR_EXITED ||
		reason == mobulav1.ErrorReason_ERROR_REASON_ACTOR_OUT_OF_SCOPE && a.creation.mark() == nil
	return orderly && a.State() == lifecycle.Dead && !a.detached()
}

// setCreatedByActor notes whether a live actor has created a group, so that the loss of this node makes it an orphan.
func (p *placementGroup) setCreatedByActor(by bool) { p.createdByActor = by }

// watch removes a group that this node manages, once it is empty.
func (og *orphanedGroups) watch(p *placementGroup) {
	if p.plan != nil {
		og.peering.orphanGroup(og.planner, p)
	}
	if og.watched = append(og.watched, &orphanedGroup{group: p}); !og.busy {
		og.checkLater()
	}
}

func (og *orphanedGroups) checkLater() {
	og.watched = slices.DeleteFunc(og.watched, func(g *orphanedGroup) bool { return g.group.removed })
	if og.busy = len(og.watched) > 0; og.busy {
		time.AfterFunc(reclaimInterval, func() { og.loop.locked(og.check) })
	}
}

// check asks the peers about the groups that are empty on this node. Work goes straight to a bundle, without telling
// the manager.
func (og *orphanedGroups) check() {
	var unused []*orphanedGroup
	for _, g := range og.watched {
		if g.group.removed || og.usedHere(g.group) {
			g.empty = 0
			continue
		}
		unused = append(unused, g)
	}
	og.loop.goBackground(func() {
		for _, g := range unused {
			used := og.cfg.Network != nil && og.peering.groupInUse(og, g.group)
			og.loop.locked(func() {
				if g.empty++; used || og.usedHere(g.group) {
					g.empty = 0
				} else if g.empty >= groupChecks {
					og.groups.remove(g.group)
				}
			})
		}
		og.loop.locked(og.checkLater)
	})
}

// usedHere reports whether this node knows of an actor or an unfinished task in a group.
func (og *orphanedGroups) usedHere(p *placementGroup) bool {
	for a := range og.actors.values() {
		if a.tmpl.group == p && a.State() != lifecycle.Dead {
			return true
		}
	}
	return len(og.groups.tasksIn(p)) > 0
}

// usedElsewhere reports whether another node has work in a group, or fails to say that it has none. It asks the hosts,
// and the peers of the group's job, where work may wait for a bundle. The caller must not hold the lock.
func (og *orphanedGroups) usedElsewhere(p *placementGroup) bool {
	var j *job
	var nodes []id.Node
	og.loop.locked(func() {
		for _, h := range p.plan.hosts() {
			nodes = append(nodes, nodeOfHost(h))
		}
		if j = og.jobs.get(p.job.id); j == nil {
			return
		}
		for _, l := range j.links {
			if l.session != nil && !slices.Contains(nodes, l.node) {
				nodes = append(nodes, l.node)
			}
		}
	})
	return slices.ContainsFunc(nodes, func(node id.Node) bool {
		return node != og.id && (j == nil || og.mayUse(j, node, p))
	})
}

// mayUse is usedElsewhere for one node.
func (og *orphanedGroups) mayUse(j *job, node id.Node, p *placementGroup) bool {
	ctx, cancel := context.WithTimeout(og.ctx, dialTimeout)
	defer cancel()
	l, err := og.peers.linkForCalls(ctx, j, node, nil)
	if err != nil {
		return true
	}
	answer, _ := callPeer(ctx, og.peers, l, groupUseMethod, p.id[:]) // After an error the answer is empty.
	return string(answer) != groupUnused
}

// answer returns the response to a peer's groupUseMethod.
func (og *orphanedGroups) answer(call *mobulav1.StateCall) []byte {
	if len(call.GetRequest()) != len(placementGroup{}.id) {
		return nil
	}
	if p := og.groups.get([16]byte(call.GetRequest())); p != nil && og.usedHere(p) {
		return nil
	}
	return []byte(groupUnused)
}
