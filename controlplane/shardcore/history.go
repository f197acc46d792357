package shardcore

import (
	"sort"
	"strings"
	"sync"

	"github.com/mobula-dev/mobula/controlplane/state"
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/topic"
)

// DefaultHistoryBytes is how many bytes of changes a shard keeps for watchers, unless it is told otherwise.
const DefaultHistoryBytes = 16 << 20

// changeOverhead is roughly what a change costs in memory beside its record, and topicOverhead is what each of its
// topics adds.
const changeOverhead, topicOverhead = 256, 64

// history holds the newest changes, for watchers. A watcher is a position in it and has no buffer of its own, so that
// the memory for all watchers is one bound, and a slow one costs nothing until it has lost its place.
type history struct {
	limit int // Bytes.

	mu      sync.Mutex
	changes []state.Change // guarded by mu, as are the fields below; the first head of them are forgotten.
	head    int
	bytes   int
	floor   uint64 // Changes up to this revision are forgotten.
	latest  uint64 // Revision of the state after the last entry.
	topics  topicHistory
}

func changeSize(c *state.Change) int {
	return c.Event.SizeVT() + changeOverhead + len(c.Topics)*topicOverhead
}

// append adds the changes of one entry and forgets the oldest ones beyond the limit, whole revisions at a time.
func (h *history) append(changes []state.Change, revision uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.latest = revision
	for i := range changes {
		h.bytes += changeSize(&changes[i])
		h.topics.add(&changes[i])
	}
	h.changes = append(h.changes, changes...)
	for h.bytes > h.limit && h.head < len(h.changes) {
		h.floor = h.changes[h.head].Event.GetRevision()
		for h.head < len(h.changes) && h.changes[h.head].Event.GetRevision() == h.floor {
			h.bytes -= changeSize(&h.changes[h.head])
			h.topics.forget(&h.changes[h.head])
			h.changes[h.head] = state.Change{}
			h.head++
		}
	}
	if h.head > 1024 && h.head > len(h.changes)/2 {
		h.changes = append([]state.Change(nil), h.changes[h.head:]...)
		h.head = 0
	}
}

// reset forgets everything: the state was replaced.
func (h *history) reset(revision uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.changes, h.head, h.bytes = nil, 0, 0
	h.floor, h.latest, h.topics = revision, revision, newTopicHistory(revision)
}

// after returns the changes of a table after a revision whose keys begin with prefix, up to about maxBytes, and the
// revision up to which they are complete. It reports ErrForgotten if changes after the revision are not all known.
func (h *history) after(
	revision uint64, table mobulav1.Table, prefix string, maxBytes int,
) ([]*mobulav1.RecordEvent, uint64, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if revision < h.floor || revision > h.latest {
		return nil, 0, ErrForgotten
	}
	known := h.changes[h.head:]
	i := sort.Search(len(known), func(i int) bool { return known[i].Event.GetRevision() > revision })
	var events []*mobulav1.RecordEvent
	size, last := 0, revision
	for ; i < len(known); i++ {
		c := &known[i]
		if at := c.Event.GetRevision(); at != last {
			if size >= maxBytes {
				return events, last, nil
			}
			last = at
		}
		if c.Table == table && strings.HasPrefix(c.Key, prefix) {
			events = append(events, c.Event)
			size += changeSize(c)
		}
	}
	return events, h.latest, nil
}

// ofTopics is like after, for the changes of some topics up to a revision.
func (h *history) ofTopics(
	topics []topic.Topic, after, through uint64, maxBytes int,
) ([]*mobulav1.RecordEvent, uint64, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if after > h.latest {
		return nil, 0, ErrForgotten
	}
	return h.topics.between(after, min(through, h.latest), topics, maxBytes)
}
