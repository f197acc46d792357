package lifecycle

import "testing"

func TestTheEmptyQueuesOfRemoteCallersAreDeleted(t *testing.T) {
	t.Parallel()
	var c calls
	waiting := c.of(Caller{Session: 1})
	waiting.push(new(Task))
	for origin := range uint32(100 * queuesKept) {
		c.of(Caller{Origin: origin, Session: 2})
	}
	if len(c.queues) > queuesKept || len(c.byCaller) != len(c.queues) {
		t.Errorf("the actor has %d queues for %d callers", len(c.queues), len(c.byCaller))
	}
	if c.of(Caller{Session: 1}) != waiting {
		t.Error("a queue with a call was deleted")
	}
}
