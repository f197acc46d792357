package ownertransfer

import (
	"fmt"
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

// Transfer takes over the objects and actors of one lost owner. The zero value is ready for claims.
//
// The caller makes its claims, calls Begin once, replays the objects that it needs, and calls End once. The answer to a
// claim may come at any time, even after End.
type Transfer struct {
	phase   phase
	records Loaded // a record is removed when it is replayed, so that each is tried once
	claims  []*Claim
	byActor map[id.Actor]*Claim
}

type phase uint8

const (
	loading phase = iota
	replaying
	ended
)

// claimStates lists the states that a claim can have in each phase of its transfer.
var claimStates = [...][]State{
	loading:   {Claimed, Granted, Refused},
	replaying: {ClaimExpired, Granted, Refused, Restarted, Abandoned},
	ended:     {ClaimExpired, Refused, Restarted, Abandoned},
}

// Claim is this node's request to restart an actor of the lost owner. The control plane grants each actor to at most
// one node.
type Claim struct {
	// Actor is the id of the actor.
	Actor id.Actor

	state       State
	incarnation uint32
}

// Grant records that this node may start the given incarnation. It returns RecordDeath if the answer comes too late for
// the replay.
func (c *Claim) Grant(incarnation uint32) Action {
	c.incarnation = incarnation
	return apply(&c.state, Grant)
}

// Refuse records that the claim was not granted.
func (c *Claim) Refuse() { apply(&c.state, Refuse) }

// Incarnation returns the incarnation that was granted, or 0.
func (c *Claim) Incarnation() uint32 { return c.incarnation }

// Node is the new owner, on which a transfer replays records. Each method reports whether it has succeeded. The methods
// must not call the transfer.
type Node interface {
	// Has reports whether the node knows the object and needs no record for it: it has a value, or somebody will
	// produce one.
	Has(oid id.Object) bool
	// InOtherTransfer reports whether the object awaits an owner in another unfinished transfer, which will either
	// recover it or fail it.
	InOtherTransfer(oid id.Object) bool
	// PutValue gives the object its encoded value.
	PutValue(oid id.Object, value []byte) bool
	// ResubmitTask submits a task again from its encoded spec. It may keep and change the template.
	ResubmitTask(tid id.Task, template *mobulav1.Template, spec []byte) bool
	// RestartActor submits the given incarnation of an actor from its encoded spec. It may keep and change the
	// template.
	RestartActor(aid id.Actor, incarnation uint32, template *mobulav1.Template, spec []byte) bool
}

// Claim adds a claim for an actor. The caller must send it to the control plane, and then call either Grant or Refuse
// once. If the actor is already claimed, Claim returns nil.
func (t *Transfer) Claim(aid id.Actor) *Claim {
	t.require(loading)
	if t.byActor[aid] != nil {
		return nil
	}
	if t.byActor == nil {
		t.byActor = make(map[id.Actor]*Claim)
	}
	c := &Claim{Actor: aid, state: Claimed}
	t.claims, t.byActor[aid] = append(t.claims, c), c
	return c
}

// Begin starts the replay, and takes ownership of records, which may be nil. Claims that have no answer yet expire.
func (t *Transfer) Begin(records Loaded) {
	t.require(loading)
	t.phase, t.records = replaying, records
	for _, c := range t.claims {
		apply(&c.state, RecordsLoaded)
	}
}

// Admit sends RecordsLoaded to one of the transfer's objects, and discards the record if the object is stopped. Call it
// for all objects before the first Replay, because one record may depend on another.
func (t *Transfer) Admit(oid id.Object, o *Object) {
	t.require(replaying)
	if o.Apply(RecordsLoaded) == DiscardRecord {
		delete(t.records, oid)
	}
}

// Replay replays the record of an object, after the records that it depends on. It reports whether the node has the
// object afterwards. An object that the node already has is skipped, unless it is the handle of a granted actor: a
// handle keeps its value when the actor is lost.
func (t *Transfer) Replay(n Node, oid id.Object) bool {
	t.require(replaying)
	r := t.records[oid]
	if len(r.GetTemplate()) > 0 { // Tasks share the record of a template, so it stays.
		return t.replayDependencies(n, r)
	}
	if has := n.Has(oid); r == nil || has && t.granted(oid.Task()) == nil {
		return has
	}
	delete(t.records, oid)
	switch template := t.records.template(r); {
	case !t.replayDependencies(n, r):
		return false
	case template == nil:
		return n.PutValue(oid, r.GetValue())
	case template.GetKind() == mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR:
		return t.RestartActor(n, oid.Task(), template, r.GetSubmit())
	default:
		return n.ResubmitTask(oid.Task(), template, r.GetSubmit())
	}
}

// replayDependencies reports whether each object that a record needs is available, or may still be recovered from
// another lost owner.
func (t *Transfer) replayDependencies(n Node, r *mobulav1.Will) bool {
	for need := range slices.Chunk(r.GetNeeds(), id.ObjectSize) {
		if !t.Replay(n, id.Object(need)) && !n.InOtherTransfer(id.Object(need)) {
			return false
		}
	}
	return true
}

// RestartActor restarts an actor if its claim is granted, and reports whether it did. Replay calls it for the record of
// an actor. Call it directly for an actor whose spec is stored elsewhere.
func (t *Transfer) RestartActor(n Node, aid id.Actor, template *mobulav1.Template, spec []byte) bool {
	t.require(replaying)
	c := t.granted(aid)
	if c == nil || !n.RestartActor(aid, c.incarnation, template, spec) {
		return false
	}
	apply(&c.state, Restart)
	return true
}

// End ends the transfer. It returns the claims that were granted but not used, in the order in which they were made.
// The caller must perform RecordDeath for each of them, and send TransferEnded to the objects that are still borrowed.
func (t *Transfer) End() (abandoned []*Claim) {
	t.require(replaying)
	t.phase, t.records = ended, nil
	for _, c := range t.claims {
		if apply(&c.state, TransferEnded) == RecordDeath {
			abandoned = append(abandoned, c)
		}
	}
	return abandoned
}

// granted returns the claim for an actor if it is granted and not yet used, or else nil.
func (t *Transfer) granted(aid id.Actor) *Claim {
	if c := t.byActor[aid]; c != nil && c.state == Granted {
		return c
	}
	return nil
}

func (t *Transfer) require(p phase) {
	if t.phase != p {
		panic(fmt.Sprintf("invariant: an ownership transfer is in phase %d, not %d", t.phase, p))
	}
}

// CheckTransfer returns an error if an invariant of the transfer is broken. In particular, a transfer that has ended
// has no unused grant, because no other node could restart that actor.
func CheckTransfer(t *Transfer) error {
	if t.phase != replaying && t.records != nil {
		return fmt.Errorf("a transfer has records in phase %d", t.phase)
	}
	if len(t.claims) != len(t.byActor) {
		return fmt.Errorf("a transfer has %d claims for %d actors", len(t.claims), len(t.byActor))
	}
	for _, c := range t.claims {
		wasGranted := c.state == Granted || c.state == Restarted || c.state == Abandoned
		switch {
		case !slices.Contains(claimStates[t.phase], c.state):
			return fmt.Errorf("the claim for actor %v is in state %v in phase %d", c.Actor, c.state, t.phase)
		case wasGranted != (c.incarnation != 0):
			return fmt.Errorf("the claim for actor %v has incarnation %d in state %v", c.Actor, c.incarnation, c.state)
		}
	}
	return nil
}
