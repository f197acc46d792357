package simulator

import (
	"testing"

	"github.com/mobula-dev/mobula/tests/simulator/scenario"
)

// The hold of the third node makes the owner write the record, just before the task returns the ref.
func TestARefThatAThirdNodeHoldsIsReturnedOnlyAfterItsRecordIsCommitted(t *testing.T) {
	t.Parallel()
	script := ops{
		{ID: 1, Kind: scenario.Task, On: 2, Returns: vars{4}, Body: ops{
			isolated(2, 3), get(3, 2), {ID: 4, Kind: scenario.Put}, give(5, 2, 4), get(6, 5),
		}},
		get(7, 1), get(8, 4),
	}
	r := newRunner(t)
	for seed := range uint64(20) {
		outcome, trace := r.run(&scenario.Scenario{
			Seed: seed + 1, Nodes: 3, Jobs: []scenario.Job{{Node: 1, Script: script}},
		}, Events)
		if len(outcome.Violations) > 0 {
			t.Fatalf("seed %d: invariant %s\n%s", seed+1, outcome.Violations[0].Symptom, trace)
		}
	}
}
