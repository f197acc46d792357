package shardcore

import (
	"slices"
	"sort"

	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/topic"
)

// topicHistory finds the changes of a topic in a history. It also remembers up to which revision each topic has lost
// changes, so that the watch of a quiet topic can resume although the history has forgotten the changes of others.
type topicHistory struct {
	changes map[topic.Topic][]numbered
	count   uint64                 // how many changes were added
	start   uint64                 // no change up to this revision was ever known
	floors  map[topic.Topic]uint64 // by bucketOf: the revision of the latest change that is forgotten
}

// numbered is a change with its place among all changes.
type numbered struct {
	number uint64
	event  *mobulav1.RecordEvent
}

func newTopicHistory(start uint64) topicHistory {
	return topicHistory{changes: make(map[topic.Topic][]numbered), start: start, floors: make(map[topic.Topic]uint64)}
}

// bucketOf keeps 14 bits of a topic's id, which bounds the floors. If two topics share a bucket, a watch may have to
// read its records again without need.
func bucketOf(t topic.Topic) topic.Topic {
	var folded [16]byte
	for i, b := range t.ID {
		folded[i%2] ^= b
	}
	folded[0] &= 0x3f
	t.ID = folded
	return t
}

func (h *topicHistory) add(c *state.Change) {
	h.count++
	for _, t := range c.Topics {
		h.changes[t] = append(h.changes[t], numbered{h.count, c.Event})
	}
}

// forget removes the oldest change.
func (h *topicHistory) forget(c *state.Change) {
	for _, t := range c.Topics {
		known := h.changes[t]
		known[0], h.changes[t], h.floors[bucketOf(t)] = numbered{}, known[1:], c.Event.GetRevision()
		if len(known) == 1 {
			delete(h.changes, t)
		}
	}
}

// between returns the changes of some topics after one revision and through another. It stops at the first revision
// beyond maxBytes, and also returns the revision up to which the changes are complete.
func (h *topicHistory) between(
	after, through uint64, topics []topic.Topic, maxBytes int,
) ([]*mobulav1.RecordEvent, uint64, error) {
	var found []numbered
	for _, t := range topics {
		if after < max(h.start, h.floors[bucketOf(t)]) {
			return nil, 0, ErrForgotten
		}
		known := h.changes[t]
		beyond := func(revision uint64) int {
			return sort.Search(len(known), func(i int) bool { return known[i].event.GetRevision() > revision })
		}
		found = append(found, known[beyond(after):beyond(max(after, through))]...)
	}
	slices.SortFunc(found, func(a, b numbered) int { return int(a.number - b.number) })
	var events []*mobulav1.RecordEvent
	size, last := 0, after
	for _, c := range slices.Compact(found) {
		if c.event.GetRevision() != last && size >= maxBytes {
			return events, last, nil
		}
		events, size, last = append(events, c.event), size+c.event.SizeVT(), c.event.GetRevision()
	}
	return events, max(after, through), nil
}
