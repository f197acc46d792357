// Package watch decides what a node asks of the control plane when it opens a watch, and what the messages of that
// watch mean (ADR 78). A watch that breaks continues after its last revision. Only its new topics are read.
package watch

import (
	"maps"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/topic"
)

// Cursor is a node's position in the topics of one table.
//
// Invariant: the node was given the records of each held topic as of revision, or as of a later one.
type Cursor struct {
	table    mobulav1.Table
	needed   map[topic.Topic]bool
	held     map[topic.Topic]bool
	revision uint64

	asked    []topic.Topic           // the new topics of the open request, sorted
	syncing  bool                    // the open request has not delivered its existing records yet
	buffered []*mobulav1.RecordEvent // what it has delivered so far
	outdated bool                    // a topic is needed that the open request lacks
}

// Update is what the node must apply.
type Update struct {
	// Events are changes and existing records, in order. An event may be repeated after a watch has broken.
	Events []*mobulav1.RecordEvent
	// Read has the topics whose existing records are all among the events. They were read at Revision.
	Read     []topic.Topic
	Revision uint64
	// Complete says that Read has all topics, because the watch could not continue. Changes may have been missed.
	Complete bool
}

// New returns a cursor without topics.
func New(table mobulav1.Table) *Cursor {
	return &Cursor{table: table, needed: make(map[topic.Topic]bool), held: make(map[topic.Topic]bool)}
}

// Need adds a topic, and reports whether the node has its records.
func (c *Cursor) Need(t topic.Topic) (held bool) {
	if !c.needed[t] {
		_, asked := slices.BinarySearchFunc(c.asked, t, topic.Compare)
		c.needed[t], c.outdated = true, c.outdated || !c.held[t] && !asked
	}
	return c.held[t]
}

// Drop removes a topic. Its changes may still arrive, but the node may discard them: the topic's records are read again
// if it is needed again.
func (c *Cursor) Drop(t topic.Topic) {
	if c.needed[t] {
		delete(c.needed, t)
		delete(c.held, t)
		c.asked = slices.DeleteFunc(c.asked, func(other topic.Topic) bool { return other == t })
	}
}

// Holds reports whether the node has the records of a topic.
func (c *Cursor) Holds(t topic.Topic) bool { return c.held[t] }

// Len returns the number of needed topics.
func (c *Cursor) Len() int { return len(c.needed) }

// MustReopen reports whether the watch must be opened again for a new topic. That waits until the open request has
// delivered its existing records, because a series of new topics could otherwise keep every request from finishing.
func (c *Cursor) MustReopen() bool { return c.outdated && !c.syncing }

// Open returns the next request. Messages of earlier requests must not be passed on afterwards.
func (c *Cursor) Open() *mobulav1.WatchRecordsRequest {
	r := &mobulav1.WatchRecordsRequest{Prefix: &mobulav1.RecordKey{Table: c.table}}
	c.asked, c.syncing, c.buffered, c.outdated = nil, true, nil, false
	needed := slices.SortedFunc(maps.Keys(c.needed), topic.Compare)
	if len(needed) > topic.Max { // The whole table includes them all.
		clear(c.held)
		c.asked, r.IncludeExisting = needed, true
		return r
	}
	for _, t := range needed {
		if c.held[t] {
			r.Topics, r.AfterRevision = append(r.Topics, t.Encode()), c.revision
		} else {
			r.NewTopics, c.asked = append(r.NewTopics, t.Encode()), append(c.asked, t)
		}
	}
	return r
}

// OnMessage handles a message, and reports whether there is an update. The existing records come in one update.
func (c *Cursor) OnMessage(m *mobulav1.WatchRecordsResponse) (_ Update, ok bool) {
	switch {
	case m.GetCut():
		c.OnForgotten()
		return Update{}, false
	case !c.syncing:
		c.revision = m.GetRevision()
		return Update{Events: m.GetEvents(), Revision: c.revision}, true
	}
	if c.buffered = append(c.buffered, m.GetEvents()...); !m.GetSynced() {
		return Update{}, false
	}
	u := Update{Events: c.buffered, Read: c.asked, Revision: m.GetRevision(), Complete: len(c.held) == 0}
	for _, t := range c.asked {
		c.held[t] = true
	}
	c.asked, c.syncing, c.buffered, c.revision = nil, false, nil, m.GetRevision()
	return u, true
}

// OnForgotten notes that the control plane no longer has the changes after the cursor's revision.
func (c *Cursor) OnForgotten() { clear(c.held) }
