package bundleplan

import "testing"

func TestAGroupYieldsOnceItHasBeenBlockedForTheTimeOfItsRank(t *testing.T) {
	t.Parallel()
	p, _ := New(2)
	for _, step := range []struct {
		rank   int
		at     int64
		yields bool
	}{
		{2, yieldAfterNs, false},
		{2, 3*yieldAfterNs - 1, false},
		{2, 3 * yieldAfterNs, true},
		{0, 4 * yieldAfterNs, false},
		{1, 5 * yieldAfterNs, false},
		{1, 6 * yieldAfterNs, true},
	} {
		if p.Ranked(step.rank, step.at); p.Yields() != step.yields {
			t.Errorf("with rank %d at %d, Yields is %v", step.rank, step.at, p.Yields())
		}
	}
}
