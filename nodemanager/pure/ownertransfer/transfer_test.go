package ownertransfer

import (
	"math/rand/v2"
	"slices"
	"testing"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
)

type row struct {
	state State
	event Event
}

// modelObject is an Object with an independent description of what has happened to it.
type modelObject struct {
	Object
	id                 id.Object
	needs              []*modelObject
	actor              bool
	recorded           bool // the lost owner has written a record, and the object was not stopped before the replay
	stopped, ownerLost bool
	linked             bool
	transfers          int // the number of transfers that have yet to send TransferEnded
	present, tried     bool

	claim                     *Claim
	answered, granted         bool
	restarted, recordedAsDead bool
}

// simulation applies random events to objects and to one transfer. It is also the Node of that transfer.
type simulation struct {
	t        *testing.T
	rand     *rand.Rand
	covered  map[row]bool
	transfer Transfer
	objects  []*modelObject
}

func TestRandomEventsKeepTheInvariantsAndCoverTheTable(t *testing.T) {
	t.Parallel()
	covered := make(map[row]bool)
	var seed uint64
	t.Cleanup(func() { t.Logf("the last seed was %d", seed) })
	for seed = range 300 {
		(&simulation{t: t, rand: rand.New(rand.NewPCG(seed, 0)), covered: covered}).run()
	}
	for s := range stateCount {
		for e := range eventCount {
			if transitions[s][e].action != forbidden && !covered[row{s, e}] {
				t.Errorf("no seed has event %v in state %v", e, s)
			}
		}
	}
}

func (s *simulation) run() {
	records := s.createObjects()
	s.interfere()
	for _, o := range s.objects {
		s.apply(o, OwnerLost)
	}
	for aid := range records.Actors() {
		s.objects[aid[0]].claim = s.transfer.Claim(aid)
		if s.transfer.Claim(aid) != nil {
			s.t.Fatal("an actor was claimed twice")
		}
		s.check()
	}
	s.interfere()
	s.coverClaims(RecordsLoaded)
	s.transfer.Begin(records)
	for _, o := range s.objects {
		s.covered[row{o.state, RecordsLoaded}] = true
		s.transfer.Admit(o.id, &o.Object)
		o.recorded = o.recorded && !o.stopped
		s.check()
	}
	for _, i := range s.rand.Perm(len(s.objects)) {
		o := s.objects[i]
		triedBefore := o.tried
		if got := s.transfer.Replay(s, o.id); got != o.present && !o.actor {
			s.t.Fatalf("Replay returns %v, and the object is present: %v", got, o.present)
		}
		needsPresent := !slices.ContainsFunc(o.needs, func(n *modelObject) bool { return !n.present || n.actor })
		if !triedBefore && !o.tried && o.recorded && needsPresent && (o.granted || !o.actor && !o.present) {
			s.t.Fatal("a usable record was not replayed")
		}
		s.check()
	}
	s.interfere()
	s.coverClaims(TransferEnded)
	for _, c := range s.transfer.End() {
		s.recordDeath(s.objects[c.Actor[0]])
	}
	for _, o := range s.objects {
		s.apply(o, TransferEnded)
	}
	s.interfere()
	for _, o := range s.objects {
		if o.granted && o.restarted == o.recordedAsDead || !o.granted && (o.restarted || o.recordedAsDead) {
			s.t.Fatalf("an actor is granted: %v, restarted: %v, recorded as dead: %v", o.granted,
				o.restarted, o.recordedAsDead)
		}
	}
}

// createObjects creates values, task results and actors, each of which may depend on earlier ones, and returns their
// records.
func (s *simulation) createObjects() Loaded {
	records := make(Loaded)
	function, actor := TemplateID(id.Job{}, "function"), TemplateID(id.Job{}, "actor")
	for oid, kind := range map[id.Object]mobulav1.TemplateKind{
		function: mobulav1.TemplateKind_TEMPLATE_KIND_FUNCTION, actor: mobulav1.TemplateKind_TEMPLATE_KIND_ACTOR,
	} {
		encoded, err := (&mobulav1.Template{Kind: kind}).MarshalVT()
		if err != nil {
			s.t.Fatal(err)
		}
		records[oid] = &mobulav1.Will{Template: encoded}
	}
	for i := range byte(8) {
		o := &modelObject{
			id: id.Task{i}.Object(0), linked: true, recorded: s.rand.IntN(8) > 0, present: s.rand.IntN(4) == 0,
		}
		r := &mobulav1.Will{Value: []byte("value")}
		switch s.rand.IntN(3) {
		case 0:
			r = &mobulav1.Will{Submit: []byte("spec"), Needs: slices.Clone(function[:])}
		case 1:
			r, o.actor = &mobulav1.Will{Submit: []byte("spec"), Needs: slices.Clone(actor[:])}, true
		}
		for _, need := range s.objects {
			if s.rand.IntN(6) == 0 {
				o.needs, r.Needs = append(o.needs, need), append(r.Needs, need.id[:]...)
			}
		}
		if s.objects = append(s.objects, o); o.recorded {
			records[o.id] = r
		}
	}
	return records
}

// interfere applies events that clients, other nodes, other transfers and the control plane may cause at any time.
func (s *simulation) interfere() {
	events := []Event{OwnerLost, Stop, CopyFound, ActorFound, RecordsLoaded, TransferEnded}
	for range s.rand.IntN(30) {
		o := s.objects[s.rand.IntN(len(s.objects))]
		if o.claim != nil && !o.answered && s.rand.IntN(2) == 0 {
			s.answer(o)
		} else {
			s.apply(o, events[s.rand.IntN(len(events))])
		}
	}
}

// apply applies an event to an object, and compares the action with that of the model.
func (s *simulation) apply(o *modelObject, e Event) {
	want := None
	switch {
	case e == OwnerLost:
		want, o.ownerLost, o.linked, o.transfers = LoadRecord, true, false, o.transfers+1
	case e == Stop:
		o.stopped = true
	case e == CopyFound && o.ownerLost:
		want, o.ownerLost, o.linked = UseCopy, false, true
	case e == ActorFound:
		if o.ownerLost, o.linked = false, true; o.stopped {
			want = KillActor
		}
	case e == RecordsLoaded && o.stopped:
		want = DiscardRecord
	case e == TransferEnded:
		if o.transfers = max(0, o.transfers-1); o.ownerLost && o.transfers == 0 {
			want, o.ownerLost = Fail, false
		}
	}
	before := o.state
	s.covered[row{before, e}] = true
	if got := o.Apply(e); got != want || o.AwaitsOwner() != o.ownerLost || o.Stopped() != o.stopped {
		s.t.Fatalf("%v in state %v leads to state %v and action %d; want action %d, owner lost %v, stopped %v", e,
			before, o.state, got, want, o.ownerLost, o.stopped)
	}
	s.check()
}

func (s *simulation) answer(o *modelObject) {
	o.answered, o.granted = true, s.rand.IntN(4) > 0
	if o.granted {
		s.covered[row{o.claim.state, Grant}] = true
		if o.claim.Grant(7) == RecordDeath {
			s.recordDeath(o)
		}
	} else {
		s.covered[row{o.claim.state, Refuse}] = true
		o.claim.Refuse()
	}
	s.check()
}

func (s *simulation) recordDeath(o *modelObject) {
	if o.recordedAsDead || o.claim.Incarnation() != 7 {
		s.t.Fatalf("incarnation %d is recorded as dead; that has happened before: %v",
			o.claim.Incarnation(), o.recordedAsDead)
	}
	o.recordedAsDead = true
}

// coverClaims notes that all claims are about to get an event.
func (s *simulation) coverClaims(e Event) {
	for _, c := range s.transfer.claims {
		s.covered[row{c.state, e}] = true
	}
}

func (s *simulation) check() {
	s.t.Helper()
	if err := CheckTransfer(&s.transfer); err != nil {
		s.t.Fatal(err)
	}
	for _, o := range s.objects {
		if err := o.Check(o.linked, o.transfers > 0); err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s *simulation) Has(oid id.Object) bool { return s.objects[oid[0]].present }

func (s *simulation) InOtherTransfer(id.Object) bool { return false }

func (s *simulation) PutValue(oid id.Object, _ []byte) bool {
	return s.replay(s.objects[oid[0]], false)
}

func (s *simulation) ResubmitTask(tid id.Task, _ *mobulav1.Template, _ []byte) bool {
	return s.replay(s.objects[tid[0]], false)
}

func (s *simulation) RestartActor(aid id.Actor, incarnation uint32, _ *mobulav1.Template, _ []byte) bool {
	o := s.objects[aid[0]]
	if !o.granted || incarnation != 7 {
		s.t.Fatalf("incarnation %d is started; the actor is granted: %v", incarnation, o.granted)
	}
	if o.restarted = s.replay(o, true); o.restarted {
		s.covered[row{o.claim.state, Restart}] = true
	}
	return o.restarted
}

// replay checks that a record may be replayed now, and lets the replay fail at random.
func (s *simulation) replay(o *modelObject, asActor bool) bool {
	switch {
	case o.tried:
		s.t.Fatal("a record is replayed twice")
	case !o.recorded:
		s.t.Fatal("a stopped object is replayed")
	case asActor != o.actor:
		s.t.Fatal("an actor is replayed as a task, or the reverse")
	case o.present && !o.actor:
		s.t.Fatal("an object that is present is replayed")
	case slices.ContainsFunc(o.needs, func(need *modelObject) bool { return !need.present }):
		s.t.Fatal("a record is replayed before its dependency")
	}
	succeeds := s.rand.IntN(8) > 0
	o.tried, o.present = true, o.present || succeeds
	return succeeds
}

func TestAnEventThatTheTableLacksPanics(t *testing.T) {
	t.Parallel()
	c := new(Transfer).Claim(id.Actor{1})
	c.Refuse()
	defer func() {
		if got := recover(); got != "invariant: ownership transfer: event Grant in state Refused" {
			t.Errorf("a second answer to a claim panics with %v", got)
		}
	}()
	c.Grant(2)
}

func TestCheckFindsBrokenInvariants(t *testing.T) {
	t.Parallel()
	awaiting := Object{state: AwaitingOwner}
	var unusedGrant Transfer
	unusedGrant.Claim(id.Actor{1}).Grant(2)
	unusedGrant.phase = ended
	var miscounted Records
	miscounted.Add(id.Object{1}, new(mobulav1.Will), nil, anyCost).refs++
	for name, err := range map[string]error{
		"an object that awaits an owner and has a link":        awaiting.Check(true, true),
		"an object that awaits an owner and is in no transfer": awaiting.Check(false, false),
		"an unused grant after the end of the transfer":        CheckTransfer(&unusedGrant),
		"a wrong reference count":                              CheckRecords(&miscounted),
	} {
		if err == nil {
			t.Errorf("the check accepts %s", name)
		}
	}
}
