package state

import (
	"google.golang.org/protobuf/proto"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/keyspace"
)

// convertGroupKeys replaces the keys in which entries before version 4 have kept placement groups. A detached group
// becomes a record with its name. It has no hosts, because an upgrade restarts all nodes. Any other named group has
// stopped with those nodes, so its name is free.
//
// It runs before each entry from version 4 on, and finds keys only before the first of them.
func (s *State) convertGroupKeys() {
	s.mutated = false
	for _, namespace := range []string{keyspace.DetachedGroups, keyspace.GroupNames} {
		for _, name := range s.keys.keys(pair(namespace, ""), s.keys.len()) {
			key, _ := s.keys.get(name)
			if namespace == keyspace.DetachedGroups {
				s.convertGroup(key.GetValue())
			}
			s.deleteKey(&mobulav1.DeleteKey{Namespace: namespace, Key: key.GetKey()})
		}
	}
}

// convertGroup records an encoded DetachedGroup. It ignores a malformed one, as the nodes of its time did.
func (s *State) convertGroup(value []byte) {
	old := new(mobulav1.DetachedGroup)
	if old.UnmarshalVT(value) != nil {
		return
	}
	q := old.GetRequest()
	if old.GetRequestWithSelectors() != nil {
		q = old.GetRequestWithSelectors()
	}
	// It has maps, and all replicas must store the same bytes.
	request, err := proto.MarshalOptions{Deterministic: true}.Marshal(q)
	if err != nil || len(q.GetPlacementGroupId()) != idSize || s.groups.has(string(q.GetPlacementGroupId())) {
		return
	}
	g := &mobulav1.GroupRecord{
		GroupId: q.GetPlacementGroupId(), Namespace: old.GetNamespace(), Detached: true, Request: request,
	}
	if !s.groupNames.has(pair(old.GetNamespace(), q.GetName())) {
		g.Name = q.GetName()
	}
	g.Manager = s.chooseManager(g, "")
	s.putGroup(g)
}
