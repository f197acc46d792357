package main

import "testing"

func TestEveryRevertStillApplies(t *testing.T) {
	t.Parallel()
	for _, r := range reverts {
		if _, err := r.apply("../../.."); err != nil {
			t.Error(err)
		}
	}
}
