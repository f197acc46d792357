package serve

import (
	"math/rand/v2"
	"testing"

	"github.com/mobula-dev/mobula/services/serve/link"
)

func partOf(cost int, last bool) link.Part {
	p := link.Part{Data: make([]byte, cost-partOverhead)}
	if last {
		p.Data[0] = flagLast
	}
	return p
}

func TestACompleteResponseFreesItsSlotOnlyWhileTheBudgetHasRoom(t *testing.T) {
	t.Parallel()
	b := &budget{limit: 3000}
	var released int
	first, second := newPartQueue(b, func() { released++ }), newPartQueue(b, func() { released++ })
	first.Receive(partOf(2000, true))
	second.Receive(partOf(1500, false))
	second.Receive(partOf(500, true))
	if released != 1 || b.used.Load() != 2000 {
		t.Fatalf("%d slots are free, and %d bytes are counted; want 1 and 2000", released, b.used.Load())
	}
	second.next()
	second.next() // The client has read the first part, and the rest fits.
	if released != 2 || b.used.Load() != 2500 {
		t.Errorf("%d slots are free, and %d bytes are counted; want 2 and 2500", released, b.used.Load())
	}
}

func TestEachPartGetsCreditOnceAndTheBudgetCoversWhatWasReadAhead(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		rng := rand.New(rand.NewPCG(seed, 0))
		b := &budget{limit: 5000}
		q := newPartQueue(b, func() { t.Errorf("seed %d: an unfinished response frees its slot", seed) })
		var sent, credited, read int
		for range 100 {
			switch step := rng.IntN(20); {
			case step == 0:
				credited += len(q.readAhead())
			case step < 13:
				if sent++; q.Receive(partOf(1000, false)) {
					credited++
				}
			default:
				if p, found := q.next(); found {
					if read++; !p.credited {
						credited++
					}
				}
			}
			used := b.used.Load()
			if credited < read || credited > sent || int64(credited-read)*1000 > used || used > b.limit {
				t.Fatalf("seed %d: %d sent, %d credited, %d read, %d bytes counted", seed, sent, credited, read, used)
			}
		}
		if q.close(); !q.Receive(partOf(1000, true)) || b.used.Load() != 0 {
			t.Errorf("seed %d: a closed queue keeps a part, or counts %d bytes", seed, b.used.Load())
		}
	}
}
