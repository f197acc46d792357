package lifecycle

import (
	"math"
	"testing"
)

func TestPausesDoubleAndAreSpreadOverTheirRange(t *testing.T) {
	t.Parallel()
	const year = 365 * 24 * 3600e9
	for _, c := range []struct {
		first, most int64
		attempt     uint32
		low, high   int64
	}{
		{1000, 60_000, 1, 1000, 2000}, {1000, 60_000, 2, 2000, 4000}, {1000, 60_000, 5, 16_000, 32_000},
		{1000, 60_000, 6, 30_000, 60_000},
		{1000, 1500, 9, 1000, 1500}, {1000, 1000, 3, 1000, 1000}, {0, 1000, math.MaxUint32, 0, 0},
		{1, year, math.MaxUint32, year / 2, year},
	} {
		least, greatest := int64(math.MaxInt64), int64(0)
		for seed := range uint64(200) {
			pause := backoff(c.first, c.most, c.attempt, seed)
			least, greatest = min(least, pause), max(greatest, pause)
		}
		if margin := (c.high - c.low) / 10; least < c.low || least > c.low+margin || greatest > c.high ||
			greatest < c.high-margin {
			t.Errorf("%+v: the pauses are from %d to %d", c, least, greatest)
		}
	}
}
