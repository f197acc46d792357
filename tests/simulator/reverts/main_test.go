package main

import (
	"slices"
	"testing"
)

func TestEveryRevertStillApplies(t *testing.T) {
	t.Parallel()
	for _, r := range slices.Concat(reverts, durableReverts, speculationReverts) {
		if _, err := r.apply("../../.."); err != nil {
			t.Error(err)
		}
	}
}
