package scheduler

import (
	"testing"

	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

func TestAResourceThatTheNodeLacksAddsNothingToAShare(t *testing.T) {
	t.Parallel()
	m := newSim(t, Config{}, cpus(1))
	c := m.class(m.s.NewJob(nil), 1, Shared, resource.Request{Custom: map[string]int64{"lacking": 1}})
	if got := m.s.shareWith(c.job, c.spec.Shape); got != 0 {
		t.Errorf("the share is %v", got)
	}
}
