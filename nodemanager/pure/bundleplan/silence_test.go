package bundleplan

import (
	"slices"
	"testing"

	"github.com/mobula-dev/mobula/internal/id"
)

func TestANodeThatDoesNotAnswerIsAvoidedAndTheNextGetsLonger(t *testing.T) {
	t.Parallel()
	node := id.Node{1}
	p, _ := NewAt(node, 1)
	first := p.AnswerNs(1)
	if effects := p.Unanswered(node, p.Ticket(node)+1, 0); effects != nil {
		t.Errorf("the limit of another request has the effects %v", effects)
	}
	effects := p.Unanswered(node, p.Ticket(node), 0)
	if len(effects) != 2 || effects[0].Kind != Release || effects[1].Kind != Ask {
		t.Errorf("the effects are %v", effects)
	}
	if avoid := p.Question(0).Avoid; !slices.Equal(avoid, []id.Node{node}) || p.AnswerNs(1) != 2*first {
		t.Errorf("the plan avoids %v, and allows %d ns", avoid, p.AnswerNs(1))
	}
}

func TestOnlyAGroupThatWasCompleteIsDamaged(t *testing.T) {
	t.Parallel()
	node := id.Node{1}
	p, _ := NewAt(node, 1)
	if p.Damaged() {
		t.Error("a new group is damaged")
	}
	if p.Reserved(node, p.Ticket(node), true, 0); p.Damaged() {
		t.Error("a complete group is damaged")
	}
	if p.Lost([]uint32{0}); !p.Damaged() {
		t.Error("a group without its bundle is not damaged")
	}
}

func TestTheTimeForAnAnswerGrowsWithTheAnswersThatAreAwaited(t *testing.T) {
	t.Parallel()
	p, _ := New(1)
	if alone, inBurst := p.AnswerNs(1), p.AnswerNs(4001); alone != 1000*millisecond || inBurst != 21_000*millisecond {
		t.Errorf("the plan allows %d ns for one answer, and %d ns in a burst", alone, inBurst)
	}
}
