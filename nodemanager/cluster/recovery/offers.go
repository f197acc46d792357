package recovery

import "github.com/mobula-dev/mobula/internal/id"

const (
	// answeringMax is how many offers a node answers at a time. Their claims share commits.
	answeringMax = 128
	// urgentMax is how many more it answers for actors that programs are waiting for.
	urgentMax = 128
)

// offerQueue orders the offers of waiting actors that this node has not answered. It has each actor once, so the
// control plane's limit on actors is its limit too. The zero value is empty.
type offerQueue struct {
	states       map[id.Actor]offerState
	urgent, rest []id.Actor // an entry counts only while its actor is in the state that belongs to the list
	answering    int
}

type offerState uint8

const (
	offerQueued offerState = iota + 1
	offerUrgent
	offerTaken
	offerRenewed // it was offered again while it was being answered
)

// add adds an offer.
func (q *offerQueue) add(aid id.Actor) {
	if q.states == nil {
		q.states = make(map[id.Actor]offerState)
	}
	if state := q.states[aid]; state == 0 {
		q.states[aid], q.rest = offerQueued, append(q.rest, aid)
	} else if state == offerTaken {
		q.states[aid] = offerRenewed
	}
}

// hasten moves an offer before those for which nobody waits, and reports whether the queue has it.
func (q *offerQueue) hasten(aid id.Actor) bool {
	if q.states[aid] == offerQueued {
		q.states[aid], q.urgent = offerUrgent, append(q.urgent, aid)
	}
	return q.states[aid] != 0
}

// take returns the next offer to answer, if another one may be answered now. done must follow.
func (q *offerQueue) take() (aid id.Actor, ok bool) {
	if q.answering < answeringMax+urgentMax {
		aid, ok = q.pop(&q.urgent, offerUrgent)
	}
	if !ok && q.answering < answeringMax {
		aid, ok = q.pop(&q.rest, offerQueued)
	}
	if ok {
		q.states[aid] = offerTaken
		q.answering++
	}
	return aid, ok
}

func (q *offerQueue) pop(list *[]id.Actor, state offerState) (aid id.Actor, ok bool) {
	for len(*list) > 0 && !ok {
		aid, *list = (*list)[0], (*list)[1:]
		ok = q.states[aid] == state
	}
	return aid, ok
}

// done records that an offer is answered.
func (q *offerQueue) done(aid id.Actor) {
	again := q.states[aid] == offerRenewed
	delete(q.states, aid)
	if q.answering--; again {
		q.add(aid)
	} else if len(q.states) == 0 {
		*q = offerQueue{}
	}
}
