package objectpull

import (
	"testing"

	"github.com/mobula-dev/mobula/internal/id"
)

// If the owner named the reader's freed copy, the node between them would relay the reader's own pull back to the
// reader.
func TestAReaderThatAsksThroughAnotherNodeDoesNotGetItsOwnFreedCopy(t *testing.T) {
	t.Parallel()
	peer := func(number byte) Peer { return Peer{Node: id.Node{number}, Link: number} }
	owner, middle, reader := peer(1), peer(2), peer(3)
	atOwner, atMiddle := New(Config{Size: 1 << 30, Load: new(Load)}), New(Config{Upstream: owner, Load: new(Load)})
	atOwner.Copied(reader)

	question := atMiddle.Locate(Request{From: reader, Receiving: true})[0].Request
	question.From = middle
	if source := atOwner.Locate(question)[0].Peer; source != (Peer{}) {
		t.Errorf("the owner names node %v as the source, want itself", source.Node)
	}
}

func TestAReaderThatReachesNoOtherReaderIsSoonSentToTheOrigin(t *testing.T) {
	t.Parallel()
	o := New(Config{Size: 1 << 30, Load: new(Load)})
	for i := range 100 {
		o.Copied(linked(i))
	}
	r := Request{From: linked(100), Receiving: true}
	for source := o.Locate(r)[0].Peer; source != (Peer{}); source = o.Locate(r)[0].Peer {
		if r.Avoid = append(r.Avoid, source.Node); len(r.Avoid) > avoidedMax {
			t.Fatalf("it is sent to more than %d other readers", avoidedMax)
		}
	}
}
