package simulator

import (
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// tasksOn is a job that waits in the operation first, and then runs a task on a node three times. Only the later tasks
// have a retry.
func tasksOn(from, to scenario.Node, first scenario.Var, work time.Duration) scenario.Job {
	j := scenario.Job{
		Node: from, Script: []scenario.Op{{ID: first, Kind: scenario.Sleep, Duration: 100 * time.Millisecond}},
	}
	for i := range scenario.Var(3) {
		task := first + 1 + 3*i
		j.Script = append(j.Script,
			scenario.Op{
				ID:      task,
				Kind:    scenario.Task,
				On:      to,
				Retries: min(int(i), 1),
				Body:    []scenario.Op{{ID: task + 1, Kind: scenario.Sleep, Duration: work}},
			},
			scenario.Op{ID: task + 2, Kind: scenario.Get, Target: task})
	}
	return j
}

// In each scenario, one job ends while the other still has work on the same connection. Each must have its race under
// some schedule, and no violation under any.
func TestTwoNodesShareOneConnection(t *testing.T) {
	t.Parallel()
	opposite := []scenario.Job{tasksOn(1, 2, 1, time.Millisecond), tasksOn(2, 1, 11, time.Second)}
	for name, c := range map[string]struct {
		faults []scenario.Fault
		race   string
	}{
		"both dial at once": {nil, crossedDials},
		"it is reset":       {[]scenario.Fault{{Kind: scenario.Reset, Trigger: 16, Run: 1, Node: 1, Peer: 2}}, redial},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, races := newRunner(t), 0
			for seed := range uint64(40) {
				s := &scenario.Scenario{Seed: seed, Nodes: 3, Jobs: opposite, Faults: c.faults}
				races += requireNoViolation(t, r, s).Counts[c.race]
			}
			if races == 0 {
				t.Errorf("no schedule has the %s", c.race)
			}
		})
	}
}
