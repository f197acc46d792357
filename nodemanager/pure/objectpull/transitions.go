package objectpull

import "fmt"

// State is the state of an Object, or of the node's own pull of it.
type State uint8

const (
	// Unlocated means that the bytes are on another node, and that no origin is known.
	Unlocated State = iota
	// Asking means that the upstream has been asked for an origin.
	Asking
	// Located means that an origin is known.
	Located
	// Moving means that the primary copy is lost, and that a node with a complete copy has been asked to keep it.
	Moving
	// Local means that the bytes are in this node's object store.
	Local
	// Closed means that the value is freed or lost. The state is final.
	Closed

	// Idle means that this node does not pull the value.
	Idle
	// Waiting means that a pull has room for the value, and waits for a source.
	Waiting
	// Receiving means that a pull reads from a source.
	Receiving
)

// String returns the name of the state.
func (s State) String() string {
	return [...]string{"Unlocated", "Asking", "Located", "Moving", "Local", "Closed", "Idle", "Waiting", "Receiving"}[s]
}

// event is a cause of a transition. The exported methods derive events from the facts that the caller reports.
type event string

const (
	sourceNeeded event = "a request has no source"
	originFound  event = "the origin is found" // the upstream has named it, or has kept its copy
	copyChosen   event = "a copy is chosen to replace the primary copy"
	arrived      event = "the bytes have arrived"
	closed       event = "the value is freed or lost"

	pullStarted  event = "the pull starts"
	sourceChosen event = "the pull has a source"
	sourceFailed event = "the source of the pull fails"
	pullEnded    event = "the pull ends"
)

// edge is the key of a row of the transition table.
type edge struct {
	from State
	on   event
}

// transitions lists every event that can arrive in each state, with the state that follows. Any other pair is a broken
// invariant.
var transitions = map[edge]State{
	{Unlocated, sourceNeeded}: Asking,
	{Unlocated, copyChosen}:   Moving,
	{Unlocated, arrived}:      Local,
	{Unlocated, closed}:       Closed,

	{Asking, sourceNeeded}: Asking, // the request waits for the answer
	{Asking, originFound}:  Located,
	{Asking, copyChosen}:   Moving,
	{Asking, arrived}:      Local,
	{Asking, closed}:       Closed,

	{Located, sourceNeeded}: Asking, // the origin has failed for a reader
	{Located, copyChosen}:   Moving,
	{Located, arrived}:      Local,
	{Located, closed}:       Closed,

	{Moving, sourceNeeded}: Moving, // the request waits for the answer
	{Moving, originFound}:  Located,
	{Moving, copyChosen}:   Moving, // the previous copy is gone too
	{Moving, arrived}:      Local,
	{Moving, closed}:       Closed,

	{Local, closed}: Closed,

	{Idle, pullStarted}: Waiting,
	{Idle, pullEnded}:   Idle,

	{Waiting, sourceChosen}: Receiving,
	{Waiting, pullEnded}:    Idle,

	{Receiving, sourceChosen}: Receiving, // the upstream has moved the pull
	{Receiving, sourceFailed}: Waiting,
	{Receiving, pullEnded}:    Idle,
}

// step applies an event to one of the object's states.
func (o *Object) step(s *State, on event) {
	to, ok := transitions[edge{*s, on}]
	if !ok {
		panic(fmt.Sprintf("invariant: a stored value has no transition from state %v when %s", *s, on))
	}
	if o.observe != nil {
		o.observe(edge{*s, on})
	}
	*s = to
}
