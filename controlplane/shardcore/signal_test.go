package shardcore

import (
	"testing"

	"github.com/mobula-dev/mobula/internal/topic"
)

func TestASubscriberIsWokenOnlyForItsTopics(t *testing.T) {
	t.Parallel()
	var s Signal
	changed, cancel := s.Subscribe([]topic.Topic{topic.Deaths, topic.Servers})
	woken := func() bool {
		select {
		case <-changed:
			return true
		default:
			return false
		}
	}
	if s.FireFor([]topic.Topic{topic.AllNodes}); woken() {
		t.Error("another topic has woken it")
	}
	if s.FireFor([]topic.Topic{topic.AllNodes, topic.Servers}); !woken() {
		t.Error("its topic has not woken it")
	}
	if s.Fire(); !woken() || woken() {
		t.Error("a change of everything has not woken it once")
	}
	if cancel(); len(s.subscribers) != 0 {
		t.Errorf("%d topics are left", len(s.subscribers))
	}
}
