package simulator

import (
	"fmt"
	"slices"
)

// Symptom is a way in which an invariant can fail. It starts with the invariant's number in
// docs/internals/simulator.md.
type Symptom string

const (
	inconsistent       Symptom = "0: the tables of a node contradict each other"
	complaint          Symptom = "0: a log has an error or a warning that no fault explains"
	twoIncarnations    Symptom = "1: two incarnations of an actor run at once"
	twoWithOneName     Symptom = "1: two live actors have one name"
	outOfOrder         Symptom = "2: calls start out of order"
	callRunsTooOften   Symptom = "2: a call exceeds its retries"
	attemptsOverlap    Symptom = "2: two attempts of a call overlap"
	taskRunsTooOften   Symptom = "2: a task exceeds its retries"
	tooManyRestarts    Symptom = "2: an actor exceeds its restarts"
	hasRun             Symptom = "2: work that is reported as not executed has run"
	staleCheckpoint    Symptom = "2: an actor restarts without its latest checkpoint"
	wrongNode          Symptom = "2: work starts on another node than it asks for"
	streamGap          Symptom = "3: a stream has a gap or ends early"
	wrongValue         Symptom = "4: a ref has a wrong value"
	hang               Symptom = "4: a ref or a query does not resolve"
	stall              Symptom = "4: a ref or a query waits although nothing happens"
	callFails          Symptom = "4: a call fails without a reason"
	valueIsLost        Symptom = "4: a value is lost without a reason"
	groupFails         Symptom = "4: a placement group is refused without a reason"
	lookupFails        Symptom = "4: a live actor is not found"
	heldActorStops     Symptom = "5: an actor stops although it is held"
	stopsWithDriver    Symptom = "6: a descendant of a detached actor stops after the driver's exit"
	survivesDriver     Symptom = "6: work continues after its driver's exit"
	survivesKill       Symptom = "7: a detached actor cannot be killed"
	leftOnNode         Symptom = "7: a node has leftovers"
	leftInRecords      Symptom = "7: the control plane has leftovers"
	garbageOnNode      Symptom = "7: a node keeps an object that nothing needs"
	garbageInRecords   Symptom = "7: an object that nothing needs has a record"
	wrongRecord        Symptom = "8: an actor's record does not name the node that runs it"
	wrongGroupRecord   Symptom = "8: a placement group's record does not say where its bundles are"
	missedRecord       Symptom = "8: a node misses a record that it needs"
	groupIsRemoved     Symptom = "8: a placement group is removed without a reason"
	groupBeforeRecord  Symptom = "8: a placement group is created before its record is committed"
	wrongGroupState    Symptom = "8: a query contradicts a placement group's record"
	deadNodeWrites     Symptom = "9: a dead node changes a record"
	deadNodeKills      Symptom = "9: a dead node ends a live actor"
	deadNodeIsHeard    Symptom = "9: a node uses a link to an epoch that it knows to be dead"
	sendsAfterLease    Symptom = "9: a node sends something after its lease has expired"
	orphanRuns         Symptom = "10: an orphan runs although nobody can reach it"
	liveWorkStops      Symptom = "10: a task is stopped although it is held or is no orphan"
	recordIsMissing    Symptom = "11: a kept object has no record"
	specIsMissing      Symptom = "11: the spec of a detached actor with restarts is not stored"
	refBeforeRecord    Symptom = "11: a ref is returned to the driver's node before its record is committed"
	needlessRecord     Symptom = "11: an object that no other node can know has a record"
	twoConnections     Symptom = "12: a node uses two connections to one peer"
	drainHangs         Symptom = "13: a drain does not end although nothing blocks it"
	needlessWait       Symptom = "13: a get waits for a node that it does not need"
	sentToSilentNode   Symptom = "13: a task that may run anywhere is sent to a silent node"
	repeatedCommand    Symptom = "13: a node repeats a command in a healthy cluster"
	survivesStop       Symptom = "14: work runs although the program has stopped it"
	wrongCause         Symptom = "14: the record of an actor is wrong about its kill"
	wrongBudgetWarning Symptom = "15: the warning about a full budget is missing or wrong"
	answeredCallIsLost Symptom = "16: the state of a durable actor lacks an answered call"
	appliedTwice       Symptom = "16: a call of a durable actor takes effect twice"
	stateIsDeleted     Symptom = "17: a detached durable actor loses its state or its name without a request"
	stateRemains       Symptom = "17: a state remains although a program has asked for its deletion"
	calledDead         Symptom = "17: a lookup says that a detached durable actor is gone"
	staysDown          Symptom = "17: a detached durable actor does not come back"
	wrongReplacement   Symptom = "17: a replacement fails without a reason, or hides its failure"
	twoResults         Symptom = "18: readers get the results of different attempts"
	tooManyAttempts    Symptom = "18: more than two attempts of a task run at once"
	waitsForSilentNode Symptom = "18: a task with extra attempts waits for a silent node"
)

// Violation is a failure of an invariant.
type Violation struct {
	Symptom Symptom
	Text    string
}

// violation is a Violation whose text still has ids instead of names.
type violation struct {
	symptom Symptom
	text    string
	work    *work // may be nil
}

// report records a violation, unless the same work has had that symptom before.
func (h *history) report(symptom Symptom, x *work, format string, args ...any) {
	if !h.closed && !h.hasReported(symptom, x) {
		v := &violation{symptom: symptom, text: fmt.Sprintf(format, args...), work: x}
		h.violations = append(h.violations, v)
		h.event("VIOLATION of invariant %s: %s", symptom, v.text)
	}
}

func (h *history) hasReported(symptom Symptom, x *work) bool {
	return slices.ContainsFunc(h.violations, func(v *violation) bool { return v.symptom == symptom && v.work == x })
}

// namedViolations returns the violations with the names of the trace.
func (h *history) namedViolations() (found []Violation) {
	for _, v := range h.violations {
		found = append(found, Violation{Symptom: v.symptom, Text: h.trace.withNames(v.text)})
	}
	return found
}
