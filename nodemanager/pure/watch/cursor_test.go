package watch

import (
	"encoding/binary"
	"slices"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/topic"
)

func synced(revision uint64) *mobulav1.WatchRecordsResponse {
	return &mobulav1.WatchRecordsResponse{Revision: revision, Synced: true}
}

func oneEvent(revision uint64) *mobulav1.WatchRecordsResponse {
	return &mobulav1.WatchRecordsResponse{Revision: revision, Events: []*mobulav1.RecordEvent{{}}}
}

// holdingDeaths returns a cursor that has the deaths up to revision 7.
func holdingDeaths() *Cursor {
	c := New(topic.Nodes)
	c.Need(topic.Deaths)
	c.Open()
	c.OnMessage(synced(5))
	c.OnMessage(oneEvent(7))
	return c
}

func wantRequest(t *testing.T, c *Cursor, after uint64, continued, added int) {
	t.Helper()
	if r := c.Open(); r.GetAfterRevision() != after || len(r.GetTopics()) != continued ||
		len(r.GetNewTopics()) != added {
		t.Errorf("the request is {%v}, want %d topics after %d, and %d new ones", r, continued, after, added)
	}
}

func TestABrokenWatchContinuesAfterItsLastRevision(t *testing.T) {
	t.Parallel()
	c := holdingDeaths()
	wantRequest(t, c, 7, 1, 0)
	if _, ok := c.OnMessage(oneEvent(8)); ok {
		t.Error("an update comes before the request has caught up")
	}
	wantRequest(t, c, 7, 1, 0) // That event was not applied, so it must come again.
	c.OnMessage(oneEvent(8))
	if u, ok := c.OnMessage(synced(9)); !ok || len(u.Events) != 1 || u.Complete || len(u.Read) != 0 {
		t.Errorf("the update is %+v", u)
	}
}

func TestANewTopicReopensTheWatchOnceItHasCaughtUp(t *testing.T) {
	t.Parallel()
	c := holdingDeaths()
	if c.Need(topic.Deaths); c.MustReopen() {
		t.Error("a topic that is held reopens the watch")
	}
	if c.Need(topic.Servers) || !c.MustReopen() {
		t.Error("a new topic is held, or does not reopen the watch")
	}
	wantRequest(t, c, 7, 1, 1)
	if c.Need(topic.PlainNodes); c.MustReopen() {
		t.Error("the watch is reopened before it has caught up")
	}
	if u, _ := c.OnMessage(synced(9)); !slices.Equal(u.Read, []topic.Topic{topic.Servers}) || !c.MustReopen() ||
		!c.Holds(topic.Servers) || c.Holds(topic.PlainNodes) {
		t.Errorf("after %+v the cursor is %+v", u, c)
	}
}

func TestATopicThatWasDroppedIsReadAgain(t *testing.T) {
	t.Parallel()
	c := holdingDeaths()
	c.Need(topic.Servers)
	c.Open()
	c.Drop(topic.Servers)
	c.Need(topic.Servers)
	if c.OnMessage(synced(9)); c.Holds(topic.Servers) || !c.MustReopen() {
		t.Errorf("the cursor is %+v", c)
	}
}

func TestAWatchThatIsCutReadsAllItsTopics(t *testing.T) {
	t.Parallel()
	c := holdingDeaths()
	c.OnMessage(&mobulav1.WatchRecordsResponse{Revision: 7, Cut: true})
	wantRequest(t, c, 0, 0, 1)
	if u, _ := c.OnMessage(synced(50)); !u.Complete {
		t.Errorf("the update is %+v", u)
	}
}

func TestTooManyTopicsBecomeAWatchOfTheTable(t *testing.T) {
	t.Parallel()
	c := holdingDeaths()
	var node [16]byte
	for i := range uint32(topic.Max) {
		binary.BigEndian.PutUint32(node[:], i)
		c.Need(topic.Record(topic.Nodes, node))
	}
	if r := c.Open(); !r.GetIncludeExisting() || r.GetAfterRevision() != 0 || len(r.GetNewTopics()) != 0 {
		t.Fatal("the request is not for the whole table")
	}
	if u, _ := c.OnMessage(synced(9)); !u.Complete || !c.Holds(topic.Record(topic.Nodes, node)) {
		t.Error("the topics are not held")
	}
}
