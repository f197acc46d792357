package reconstruction

import "fmt"

// State is the state of a Task, an Item or an Actor.
type State uint8

const (
	// Untracked is the initial state of all three. A task has no lineage and no reconstruction. An item is local, has
	// failed or was freed. An actor is alive, or its spec is not needed.
	Untracked State = iota

	// Retained means that a task has lineage and no reconstruction.
	Retained
	// Due means that a result of a task is lost, and the caller must call Resubmit before its current event is over.
	// The caller first reports all results that are lost together, because they may be arguments of each other's tasks.
	Due
	// Reconstructing means that a task has lineage and an unfinished reconstruction.
	Reconstructing
	// Released means that a task has an unfinished reconstruction, but its lineage was dropped because no result is
	// remote.
	Released

	// Remote means that the bytes of an item are on another node.
	Remote
	// Awaited means that an item is lost, and waits until a run of its stream yields it again.
	Awaited

	// SpecRetained means that an actor is dead, and its constructor's spec is retained for a replacement actor.
	SpecRetained
)

// String returns the name of the state.
func (s State) String() string {
	return [...]string{
		"Untracked", "Retained", "Due", "Reconstructing", "Released", "Remote", "Awaited", "SpecRetained",
	}[s]
}

// event is a cause of a transition. The exported methods derive events from the facts that the caller reports.
type event string

const (
	// A run has finished, a result is remote, and the task may run again.
	lineageNeeded          event = "lineage is needed"
	lineageUnneeded        event = "lineage is not needed"       // no result is remote
	resultLost             event = "a result is lost"            // and it can be reconstructed
	resubmitted            event = "the task is resubmitted"     // a reconstruction starts
	reconstructionFinished event = "the reconstruction finishes" // the latest one, with any outcome

	itemStoredRemotely event = "the item is stored remotely" // when it is first yielded
	itemLocal          event = "the item is local"           // or it has failed, or it was freed
	itemLost           event = "the item is lost"            // and its stream may yield it again
	itemReplacedRemote event = "the item is replaced by a remote value"
	itemReplacedLocal  event = "the item is replaced by a local value or an error"

	specNeeded   event = "the spec is needed" // a call has lineage, and the dead actor can be replaced
	specUnneeded event = "the spec is not needed"
)

// edge is the key of a row of the transition table.
type edge struct {
	from State
	on   event
}

// transitions lists every event that can arrive in each state, with the state that follows. Any other pair is a broken
// invariant.
var transitions = map[edge]State{
	{Untracked, lineageNeeded}:   Retained,
	{Untracked, lineageUnneeded}: Untracked,

	{Retained, lineageNeeded}:   Retained, // an earlier reconstruction has finished after the latest
	{Retained, lineageUnneeded}: Untracked,
	{Retained, resultLost}:      Due,

	{Due, lineageNeeded}:          Due,
	{Due, lineageUnneeded}:        Due, // Resubmit still needs the lineage
	{Due, resultLost}:             Due,
	{Due, reconstructionFinished}: Due,
	{Due, resubmitted}:            Reconstructing,

	{Reconstructing, lineageNeeded}:          Reconstructing,
	{Reconstructing, lineageUnneeded}:        Released,
	{Reconstructing, resultLost}:             Due, // another result is lost, so two reconstructions will overlap
	{Reconstructing, reconstructionFinished}: Retained,

	{Released, lineageNeeded}:          Reconstructing, // an earlier reconstruction has finished with a remote result
	{Released, lineageUnneeded}:        Released,
	{Released, reconstructionFinished}: Untracked,

	// The caller finds lost objects by id, and a task that is submitted again reuses its ids. A report may therefore
	// concern an earlier object with the same id, so itemLost and itemLocal are allowed in every state of an item.
	{Untracked, itemStoredRemotely}: Remote,
	{Untracked, itemLocal}:          Untracked,
	{Untracked, itemLost}:           Awaited,

	{Remote, itemLocal}: Untracked,
	{Remote, itemLost}:  Awaited,

	{Awaited, itemLocal}:          Awaited,
	{Awaited, itemLost}:           Awaited,
	{Awaited, itemReplacedRemote}: Remote,
	{Awaited, itemReplacedLocal}:  Untracked,

	{Untracked, specNeeded}:      SpecRetained,
	{Untracked, specUnneeded}:    Untracked,
	{SpecRetained, specNeeded}:   SpecRetained,
	{SpecRetained, specUnneeded}: Untracked,
}

// step applies an event to a state, and returns the state before the event.
func (j *Job) step(s *State, on event) (from State) {
	from = *s
	to, ok := transitions[edge{from, on}]
	if !ok {
		panic(fmt.Sprintf("invariant: lineage reconstruction has no transition from state %v when %s", from, on))
	}
	if j.observe != nil {
		j.observe(edge{from, on})
	}
	*s = to
	return from
}

// hasLineage reports whether a task in this state has lineage.
func (s State) hasLineage() bool { return s == Retained || s == Due || s == Reconstructing }
