package recovery

import (
	"testing"

	"github.com/mobula-dev/mobula/internal/id"
)

func numbered(n int) id.Actor { return id.Actor{byte(n >> 8), byte(n)} }

func takeAll(q *offerQueue) (taken []id.Actor) {
	for aid, ok := q.take(); ok; aid, ok = q.take() {
		taken = append(taken, aid)
	}
	return taken
}

func TestAnActorThatSomebodyCallsPassesThousandsOfOffers(t *testing.T) {
	t.Parallel()
	const offers = 5000
	var q offerQueue
	for n := range offers {
		q.add(numbered(n))
		q.add(numbered(n)) // An effect may arrive again.
	}
	taken := takeAll(&q)
	if len(taken) != answeringMax {
		t.Fatalf("%d offers are answered at a time", len(taken))
	}
	last := numbered(offers - 1)
	if !q.hasten(last) || q.hasten(numbered(offers)) {
		t.Error("the queue does not know which offers it has")
	}
	if next := takeAll(&q); len(next) != 1 || next[0] != last {
		t.Fatalf("the next offers are %v", next)
	}
	answered := make(map[id.Actor]int)
	for taken = append(taken, last); len(taken) > 0; taken = append(taken[1:], takeAll(&q)...) {
		answered[taken[0]]++
		q.done(taken[0])
	}
	if len(answered) != offers || answered[last] != 1 || q.states != nil {
		t.Errorf("%d offers are answered, the last one %d times", len(answered), answered[last])
	}
}

func TestAnOfferThatComesDuringItsAnswerIsAnsweredAgain(t *testing.T) {
	t.Parallel()
	var q offerQueue
	q.add(numbered(1))
	takeAll(&q)
	if q.add(numbered(1)); len(takeAll(&q)) > 0 {
		t.Error("an offer is answered twice at the same time")
	}
	if q.done(numbered(1)); len(takeAll(&q)) != 1 {
		t.Error("the second offer is lost")
	}
}
