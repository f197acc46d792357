package oom

import (
	"testing"

	"pgregory.net/rapid"

	"github.com/mobula-dev/mobula/internal/id"
)

func TestThePolicyChoosesTheRightVictim(t *testing.T) {
	t.Parallel()
	const a, b = 1, 2
	worker := func(job byte, bytes uint64, started int64, retriable bool) Worker {
		return Worker{Job: id.Job{job}, Bytes: bytes, Started: started, Retriable: retriable}
	}
	for _, c := range []struct {
		name    string
		workers []Worker
		want    int
	}{
		{"no workers", nil, -1},
		{"the only one", []Worker{worker(a, 1, 1, false)}, 0},
		{
			"the newest of equal workers", []Worker{
				worker(a, 10, 1, true), worker(a, 10, 3, true), worker(a, 10, 2, true),
			}, 1,
		},
		{"a retriable worker first", []Worker{worker(a, 99, 9, false), worker(a, 1, 1, true)}, 1},
		{
			"the job with the largest total", []Worker{
				worker(b, 9, 9, true), worker(a, 6, 1, true), worker(a, 6, 2, true),
			}, 2,
		},
		{"not a newer one that is small", []Worker{worker(a, 100, 1, true), worker(a, 1, 9, true)}, 0},
		{"a newer one that is half as large", []Worker{worker(a, 100, 1, true), worker(a, 50, 9, true)}, 1},
		{"the largest of workers that started together", []Worker{worker(a, 60, 1, true), worker(a, 100, 1, true)}, 1},
		{
			"a worker that is not retriable, if there is no other",
			[]Worker{worker(a, 5, 1, false), worker(b, 9, 1, false)}, 1,
		},
		{"some worker, if no sizes are known", []Worker{worker(a, 0, 1, true), worker(b, 0, 2, true)}, 0},
	} {
		if got := chooseVictim(c.workers); got != c.want {
			t.Errorf("%s: %d is chosen, want %d", c.name, got, c.want)
		}
	}
}

func TestNoWorkerIsABetterVictimThanTheChosenOne(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		workers := rapid.SliceOf(rapid.Custom(func(t *rapid.T) Worker {
			return Worker{
				Job: id.Job{rapid.Byte().Draw(t, "job") % 3}, Bytes: rapid.Uint64Range(0, 1<<40).Draw(t, "bytes"),
				Started: rapid.Int64Range(0, 5).Draw(t, "started"), Retriable: rapid.Bool().Draw(t, "retriable"),
			}
		})).Draw(t, "workers")
		i := chooseVictim(workers)
		if len(workers) == 0 || i < 0 {
			if i >= 0 || len(workers) > 0 {
				t.Fatalf("%d of %d workers", i, len(workers))
			}
			return
		}
		v := workers[i]
		sums := make(map[id.Job]uint64)
		for _, w := range workers {
			if w.Retriable && !v.Retriable {
				t.Fatal("the victim is not retriable, although another worker is")
			}
			if w.Retriable == v.Retriable {
				sums[w.Job] += w.Bytes
			}
		}
		for _, w := range workers {
			switch {
			case w.Retriable != v.Retriable:
			case sums[w.Job] > sums[v.Job]:
				t.Fatal("another job uses more")
			case w.Job == v.Job && v.Bytes < w.Bytes/2:
				t.Fatal("another worker of the job uses more than twice as much")
			case w.Job == v.Job && w.Started > v.Started && w.Bytes >= v.Bytes && w.Bytes > 0 && v.Bytes >= w.Bytes:
				t.Fatal("a worker of the same size started later")
			}
		}
	})
}
