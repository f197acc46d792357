package state

import (
	"iter"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/topic"
)

// topicIndexes find the records of a topic without a scan of its table. Unlike the other indexes, they are part of a
// View.
type topicIndexes struct {
	nodesByKind    tree[struct{}] // kind of a topic without an id, node
	groupsByNode   tree[struct{}] // node epoch, group that it manages or hosts
	liveJobsByNode tree[struct{}] // node epoch, job
	groupsByJob    tree[struct{}] // job, live group that is not detached
	damagedGroups  tree[struct{}] // group
}

func (x *topicIndexes) cloneTopicIndexes() topicIndexes {
	return topicIndexes{
		nodesByKind:    x.nodesByKind.clone(),
		groupsByNode:   x.groupsByNode.clone(),
		liveJobsByNode: x.liveJobsByNode.clone(),
		groupsByJob:    x.groupsByJob.clone(),
		damagedGroups:  x.damagedGroups.clone(),
	}
}

func (x *topicIndexes) indexNodeTopics(r *mobulav1.NodeRecord, in bool) {
	for _, t := range topic.OfNode(r) {
		if t.Kind != mobulav1.Topic_KIND_RECORD {
			index(&x.nodesByKind, ordinal(uint64(t.Kind))+string(r.GetRef().GetNodeId()), in)
		}
	}
}

// topicsOf returns the topics that the record with a key is in now.
func (t *tables) topicsOf(key *mobulav1.RecordKey) []topic.Topic {
	switch key.GetTable() {
	case topic.Nodes:
		r, _ := t.nodes.get(string(key.GetId()))
		return topic.OfNode(r)
	case topic.Jobs:
		return []topic.Topic{topic.Record(topic.Jobs, [idSize]byte(key.GetId()))}
	case topic.Groups:
		g, _ := t.groups.get(string(key.GetId()))
		job, _ := t.jobs.get(string(g.GetJobId()))
		return topic.OfGroup(g, job.GetNode())
	default:
		return nil
	}
}

// RecordsOf yields each record of some topics once, in the order of the keys. The topics must be of one table.
func (v *View) RecordsOf(topics []topic.Topic) iter.Seq[*mobulav1.Record] {
	var ids []string
	for _, t := range topics {
		ids = v.appendIDs(ids, t)
	}
	slices.Sort(ids)
	return func(yield func(*mobulav1.Record) bool) {
		for _, id := range slices.Compact(ids) {
			record, err := v.Get(&mobulav1.RecordKey{Table: topics[0].Table, Id: []byte(id)})
			if err == nil && record.GetKind() != nil && !yield(record) {
				return
			}
		}
	}
}

// appendIDs appends the ids of the records of a topic.
func (v *View) appendIDs(ids []string, t topic.Topic) []string {
	under := func(ids []string, index *tree[struct{}], prefix string) []string {
		for key := range index.prefix(prefix) {
			ids = append(ids, key[len(key)-idSize:])
		}
		return ids
	}
	switch t.Kind {
	case mobulav1.Topic_KIND_RECORD:
		return append(ids, string(t.ID[:]))
	case mobulav1.Topic_KIND_GROUPS_OF_NODE:
		for _, job := range under(nil, &v.liveJobsByNode, string(t.ID[:])) {
			ids = under(ids, &v.groupsByJob, job)
		}
		return under(ids, &v.groupsByNode, string(t.ID[:]))
	case mobulav1.Topic_KIND_DAMAGED_GROUPS:
		return under(ids, &v.damagedGroups, "")
	default:
		return under(ids, &v.nodesByKind, ordinal(uint64(t.Kind)))
	}
}
