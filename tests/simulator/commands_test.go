package simulator

import (
	"strings"
	"testing"
	"time"

	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// A driver on node 1 has an actor on some node, and then runs tasks there and calls the actor. Their arguments are refs
// to small and to large values.
func TestPlainTasksAndCallsWriteNothingToTheControlPlane(t *testing.T) {
	t.Parallel()
	for name, node := range map[string]scenario.Node{"local": 1, "remote": 2} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			script := ops{
				isolated(1, node), call(2, 1, 0), get(3, 2), pause(4, time.Second), pause(5, time.Millisecond),
			}
			for v := scenario.Var(10); v < 100; v += 5 {
				large := v%10 == 0
				script = append(script,
					op{ID: v, Kind: scenario.Put, Stored: large},
					op{ID: v + 1, Kind: scenario.Task, On: node, Retries: 3, Args: vars{v}, Stored: large},
					op{ID: v + 2, Kind: scenario.Call, Target: 1, Retries: 3, Args: vars{v + 1}, Stored: large},
					get(v+3, v+2))
			}
			script = append(script, pause(6, time.Second), pause(7, time.Millisecond))
			outcome, trace := newRunner(t).run(&scenario.Scenario{
				Seed: 1, Nodes: 3, Jobs: []scenario.Job{{Node: 1, Script: script}},
			}, Messages)
			before, rest, _ := strings.Cut(trace, "does v5:")
			during, _, ended := strings.Cut(rest, "does v7:")
			const command = " -> servers: "
			if len(outcome.Violations) > 0 || !ended || !strings.Contains(before, command+"CreateActor") ||
				strings.Contains(during, command) {
				t.Errorf("there is a violation, or a command between v5 and v7:\n%s", trace)
			}
		})
	}
}
