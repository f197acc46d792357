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

func TestReadersThatWaitForTheOriginFormAChainInTheOrderOfTheirRequests(t *testing.T) {
	t.Parallel()
	origin := linked(0)
	o := New(Config{Upstream: origin, Size: 1 << 30, Load: new(Load)})
	var effects []Effect
	for reader := 1; reader <= 3; reader++ {
		effects = append(effects, o.Locate(Request{From: linked(reader), Receiving: true})...)
	}
	if effects = append(effects, o.Found(origin)...); len(effects) != 4 || effects[0].Kind != Ask {
		t.Fatalf("the effects are %+v, want a question and three answers", effects)
	}
	for i, e := range effects[1:] {
		source := linked(i)
		if source.Optional = i > 0; e.Request.From != linked(i+1) || e.Peer != source {
			t.Errorf("%+v is sent to %+v, want %+v", e.Request.From, e.Peer, source)
		}
	}
}

func TestTheOriginIsOptionalOnlyIfAnotherNodeHasACompleteCopy(t *testing.T) {
	t.Parallel()
	origin := linked(0)
	o := New(Config{Upstream: origin, AtUpstream: true, Owner: true, Size: hopCost / 4, Load: new(Load)})
	for reader, optional := range []bool{false, true} {
		source := o.Locate(Request{From: linked(reader + 1), Receiving: true})[0].Peer
		if source.Node != origin.Node || source.Optional != optional {
			t.Errorf("reader %d gets the source %+v", reader, source)
		}
		o.Copied(linked(reader + 1))
	}
}

func TestAFailedSourceCountsAsSlowUntilItReportsARate(t *testing.T) {
	t.Parallel()
	var load Load
	o := New(Config{Size: 1 << 30, Load: &load})
	relay, reader := linked(1), linked(2)
	o.Locate(Request{From: relay, Receiving: true})
	o.Locate(Request{From: reader, Receiving: true})
	load.Report(relay.Node, 1e6)
	o.Locate(Request{From: reader, Receiving: true, Avoid: []id.Node{relay.Node}})
	h := load.hosts[relay.Node]
	if speed := load.sendingSpeed(h); speed != leastSpeed {
		t.Errorf("the failed relay has the speed %v", speed)
	}
	if load.Report(relay.Node, 1e6); load.sendingSpeed(h) != 1 {
		t.Errorf("after its report, it has the speed %v", load.sendingSpeed(h))
	}
	if load.failed(h); load.sendingSpeed(h) != leastSpeed {
		t.Errorf("after another failure, it has the speed %v", load.sendingSpeed(h))
	}
}
