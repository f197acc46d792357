package state

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/topic"
)

// The record of a placement group decides whether the group exists, which node manages it, and where its bundles are
// (ADR 55). The manager and the hosts watch the record. The manager writes the hosts, and each host answers whether it
// has reserved its bundles.
//
// Invariants:
//   - The manager and the hosts of a group are alive. A removed group has neither.
//   - A group lacks a manager only while no node is alive.
//   - A group that is not detached is removed when its job closes. It is removed when its driver exits, unless it
//     outlives the driver.

// groupOverhead is roughly what the record of a group costs beside its request.
const groupOverhead = 256

// createGroup records a group whose creator manages it.
func (s *State) createGroup(c *mobulav1.GroupRecord) *mobulav1.CommandResult {
	if old, exists := s.groups.get(string(c.GetGroupId())); old.GetRemoved() {
		return refuse(mobulav1.ResultCode_RESULT_CODE_ENDED, "placement group %x was removed", c.GetGroupId())
	} else if exists {
		return refuse(mobulav1.ResultCode_RESULT_CODE_ALREADY_EXISTS, "placement group %x exists", c.GetGroupId())
	}
	if _, refused := s.liveNode(c.GetCreator()); refused != nil {
		return refused
	}
	job, _ := s.jobs.get(string(c.GetJobId()))
	if _, refused := s.running(c.GetJobId()); refused != nil && !survives(c, job) {
		return refused
	}
	if s.groupNames.has(pair(c.GetNamespace(), c.GetName())) {
		return refuse(mobulav1.ResultCode_RESULT_CODE_CONFLICT,
			"a placement group with the name %q exists in namespace %q", c.GetName(), c.GetNamespace())
	}
	if bytes := s.liveGroupBytes + groupSize(c); bytes > MaxGroupBytes {
		return refuse(mobulav1.ResultCode_RESULT_CODE_LIMIT_EXCEEDED,
			"the cluster's placement groups would take %d bytes, the limit is %d", bytes, MaxGroupBytes)
	}
	g := copyGroup(c)
	g.Manager, g.Update, g.Hosts, g.Reason, g.Orphaned, g.Removed = c.GetCreator(), 0, nil, "", false, false
	s.putGroup(g)
	return ok()
}

// survives reports whether a group remains although its job has ended.
func survives(g *mobulav1.GroupRecord, job *mobulav1.JobRecord) bool {
	return g.GetDetached() || g.GetOutlivesDriver() && job.GetOpen()
}

// liveGroup returns the record of a group that is not removed, or a refusal.
func (s *State) liveGroup(id []byte) (*mobulav1.GroupRecord, *mobulav1.CommandResult) {
	g, exists := s.groups.get(string(id))
	if !exists || g.GetRemoved() {
		return nil, refuse(mobulav1.ResultCode_RESULT_CODE_NOT_FOUND, "there is no placement group %x", id)
	}
	return g, nil
}

// updateGroup records where the manager wants the bundles of a group.
func (s *State) updateGroup(c *mobulav1.GroupRecord) *mobulav1.CommandResult {
	old, refused := s.liveGroup(c.GetGroupId())
	if refused != nil {
		return refused
	}
	if epochKey(c.GetManager()) != epochKey(old.GetManager()) || c.GetUpdate() <= old.GetUpdate() {
		return refuse(mobulav1.ResultCode_RESULT_CODE_STALE,
			"placement group %x has another manager or a later update", c.GetGroupId())
	}
	g := copyGroup(old)
	g.Update, g.Reason, g.Orphaned, g.Hosts = c.GetUpdate(), c.GetReason(), old.GetOrphaned() || c.GetOrphaned(), nil
	if s.version == 0 || s.version >= 7 {
		g.CreatedByActor = old.GetCreatedByActor() && c.GetCreatedByActor()
	}
	g.Yields, g.WasComplete = c.GetYields(), c.GetWasComplete()
	for _, h := range c.GetHosts() {
		if _, over := s.liveNode(h.GetNode()); over == nil {
			g.Hosts = append(g.Hosts, h)
		}
	}
	s.putGroup(g)
	return ok()
}

// answerGroup passes a host's answer on to the manager. It changes no record, because every host would be sent that
// record once for each other host.
func (s *State) answerGroup(c *mobulav1.GroupAnswer) *mobulav1.CommandResult {
	g, refused := s.liveGroup(c.GetGroupId())
	if refused != nil {
		return refused
	}
	for _, h := range g.GetHosts() {
		if h.GetSince() == c.GetSince() && h.GetReady() == c.GetGivenUp() &&
			epochKey(h.GetNode()) == epochKey(c.GetNode()) {
			s.addEffect(&mobulav1.Effect{Node: g.GetManager(), Kind: &mobulav1.Effect_GroupAnswer{GroupAnswer: c}})
			return ok()
		}
	}
	return refuse(mobulav1.ResultCode_RESULT_CODE_STALE,
		"placement group %x does not wait for this answer", c.GetGroupId())
}

// keepGroup lets a group outlive its driver.
func (s *State) keepGroup(id []byte) *mobulav1.CommandResult {
	g, refused := s.liveGroup(id)
	if refused != nil {
		return refused
	}
	if !g.GetOutlivesDriver() {
		g = copyGroup(g)
		g.OutlivesDriver = true
		s.putGroup(g)
	}
	return ok()
}

// removeGroup removes a group. The command may come before the creator's, so an unknown group gets a record too.
func (s *State) removeGroup(id []byte) *mobulav1.CommandResult {
	if old, _ := s.groups.get(string(id)); !old.GetRemoved() {
		g := copyGroup(old)
		g.GroupId, g.Removed, g.Manager, g.Hosts, g.Reason = id, true, nil, nil, ""
		s.putGroup(g)
	}
	return ok()
}

// removeGroupsOf removes the groups that do not survive the end of a job.
func (s *State) removeGroupsOf(id string, job *mobulav1.JobRecord) {
	for _, key := range s.groupsByJob.keys(id, s.groups.len()) {
		if g, _ := s.groups.get(key[idSize:]); !survives(g, job) {
			s.removeGroup(g.GetGroupId())
		}
	}
}

// leaveGroups takes an epoch that has ended out of the records of groups. If it was the manager, the bundles that are
// not ready are given up.
func (s *State) leaveGroups(ref *mobulav1.NodeRef) {
	gone := epochKey(ref)
	for _, key := range s.groupsByNode.keys(gone, s.groups.len()) {
		old, _ := s.groups.get(key[len(gone):])
		g, managed := copyGroup(old), epochKey(old.GetManager()) == gone
		g.Hosts = slices.DeleteFunc(slices.Clone(old.GetHosts()), func(h *mobulav1.GroupHost) bool {
			return epochKey(h.GetNode()) == gone || managed && !h.GetReady()
		})
		if g.Reason = "a node with some of its bundles was lost"; managed {
			g.Manager, g.Reason = s.chooseManager(g, gone), "the node that managed it was lost"
			g.Orphaned = g.GetOrphaned() || g.GetCreatedByActor() // The first manager is the creator.
		}
		s.putGroup(g)
	}
}

// chooseManager returns a live node other than the epoch with the key except, or nil. It avoids draining nodes. It
// prefers a node that has the group's job, because the manager asks for the work in an orphaned group over that job's
// links. Next it prefers a host.
func (s *State) chooseManager(g *mobulav1.GroupRecord, except string) (draining *mobulav1.NodeRef) {
	suits := func(ref *mobulav1.NodeRef) bool {
		node, over := s.liveNode(ref)
		if over != nil || epochKey(ref) == except {
			return false
		}
		if draining == nil {
			draining = ref
		}
		return node.GetStatus() == mobulav1.NodeStatus_NODE_STATUS_ALIVE
	}
	if job, _ := s.jobs.get(string(g.GetJobId())); runs(job) && suits(job.GetNode()) {
		return job.GetNode()
	} else if job != nil {
		for _, key := range s.detachedByJob.keys(string(g.GetJobId()), managerCandidates) {
			if a, _ := s.actors.get(key[idSize:]); suits(a.GetNode()) {
				return a.GetNode()
			}
		}
	}
	for _, h := range g.GetHosts() {
		if suits(h.GetNode()) {
			return h.GetNode()
		}
	}
	for _, node := range s.nodes.from("") {
		if !dead(node) && suits(node.GetRef()) {
			return node.GetRef()
		}
	}
	return draining
}

// managerCandidates is how many detached actors of a job chooseManager looks at.
const managerCandidates = 8

// adoptGroups makes a node that has registered the manager of the groups that have none.
func (s *State) adoptGroups(ref *mobulav1.NodeRef) {
	for _, id := range s.unmanagedGroups.keys("", s.groups.len()) {
		old, _ := s.groups.get(id)
		g := copyGroup(old)
		g.Manager = ref
		s.putGroup(g)
	}
}

// pruneGroups deletes the oldest removed groups that exceed the limits.
func (s *State) pruneGroups() {
	for s.removedGroups.len() > MaxRemovedGroups || s.removedGroupBytes > MaxRemovedGroupBytes {
		key := s.removedGroups.first()
		g, _ := s.groups.get(key[len(key)-idSize:])
		s.indexGroup(g, false)
		s.deleted(&mobulav1.RecordKey{Table: mobulav1.Table_TABLE_GROUPS, Id: g.GetGroupId()})
		s.groups.delete(string(g.GetGroupId()))
	}
}

// copyGroup returns a record that shares the request and the hosts with g, which may be nil.
func copyGroup(g *mobulav1.GroupRecord) *mobulav1.GroupRecord {
	if g == nil {
		return new(mobulav1.GroupRecord)
	}
	return &mobulav1.GroupRecord{
		GroupId:        g.GroupId,
		JobId:          g.JobId,
		Namespace:      g.Namespace,
		Name:           g.Name,
		Detached:       g.Detached,
		OutlivesDriver: g.OutlivesDriver,
		Request:        g.Request,
		Priority:       g.Priority,
		Creator:        g.Creator,
		CreatedByActor: g.CreatedByActor,
		Manager:        g.Manager,
		Update:         g.Update,
		Hosts:          g.Hosts,
		Reason:         g.Reason,
		Orphaned:       g.Orphaned,
		Removed:        g.Removed,
		Yields:         g.Yields,
		WasComplete:    g.WasComplete,
	}
}

func (s *State) putGroup(g *mobulav1.GroupRecord) {
	g.Revision = s.advance()
	s.put(&mobulav1.Record{Kind: &mobulav1.Record_Group{Group: g}})
}

func (s *State) setGroup(g *mobulav1.GroupRecord) {
	if old, ok := s.groups.get(string(g.GetGroupId())); ok {
		s.indexGroup(old, false)
	}
	s.groups.set(string(g.GetGroupId()), g)
	s.indexGroup(g, true)
}

func groupSize(g *mobulav1.GroupRecord) int { return len(g.GetRequest()) + groupOverhead }

func (s *State) indexGroup(g *mobulav1.GroupRecord, in bool) {
	id, size := string(g.GetGroupId()), groupSize(g)
	if !in {
		size = -size
	}
	if g.GetRemoved() {
		s.removedGroupBytes += size
		index(&s.removedGroups, ordinal(g.GetRevision())+id, in)
		return
	}
	s.liveGroupBytes += size
	if name := pair(g.GetNamespace(), g.GetName()); g.GetName() != "" && in {
		s.groupNames.set(name, id)
	} else {
		s.groupNames.delete(name)
	}
	if !g.GetDetached() {
		index(&s.groupsByJob, string(g.GetJobId())+id, in)
	}
	if topic.IsDamaged(g) {
		index(&s.damagedGroups, id, in)
	}
	if g.GetManager() == nil {
		index(&s.unmanagedGroups, id, in)
	} else {
		index(&s.groupsByNode, epochKey(g.GetManager())+id, in)
	}
	for _, h := range g.GetHosts() {
		index(&s.groupsByNode, epochKey(h.GetNode())+id, in)
	}
}

func validateCreateGroup(c *mobulav1.GroupRecord) error {
	if n := len(c.GetRequest()); n == 0 || n > MaxGroupRequest {
		return invalid("request has %d bytes, want 1 to %d", n, MaxGroupRequest)
	}
	return first(checkID("group_id", c.GetGroupId()), checkID("job_id", c.GetJobId()),
		checkNamespace(c.GetNamespace()), checkText("name", c.GetName()),
		checkEpoch(c.GetCreator()))
}

func validateUpdateGroup(c *mobulav1.GroupRecord) error {
	if n := c.SizeVT(); n > MaxValue {
		return invalid("the update has %d bytes, the limit is %d", n, MaxValue)
	}
	return first(checkID("group_id", c.GetGroupId()), checkEpoch(c.GetManager()),
		checkMessage("reason", c.GetReason()), checkGroupNodes(c))
}

// checkGroupNodes checks the nodes that indexGroup takes apart.
func checkGroupNodes(g *mobulav1.GroupRecord) (err error) {
	if g.GetManager() != nil {
		err = checkEpoch(g.GetManager())
	}
	for _, h := range g.GetHosts() {
		err = first(err, checkEpoch(h.GetNode()))
	}
	return err
}
