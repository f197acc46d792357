package ownertransfer

import "fmt"

// State is the state of a borrowed object, or of this node's claim for an actor of a lost owner.
type State uint8

// The states of a borrowed object.
const (
	// Borrowed: another node owns the object.
	Borrowed State = iota
	// AwaitingOwner: the owner is lost, and this node is loading its records or looking for its detached actor. Readers
	// and calls wait.
	AwaitingOwner
	// Lost: no new owner was found.
	Lost
	// Stopped is Borrowed after a client of this node has cancelled the object's task or killed its actor.
	Stopped
	// StoppedAwaitingOwner is AwaitingOwner for a stopped object.
	StoppedAwaitingOwner
	// StoppedLost is Lost for a stopped object.
	StoppedLost

	// Claimed is the first state of a claim: this node has asked the control plane for the actor.
	Claimed
	// ClaimExpired: the replay has begun, and the control plane has not answered.
	ClaimExpired
	// Granted: this node may start the actor's next incarnation.
	Granted
	// Refused: the control plane has refused the claim.
	Refused
	// Restarted: this node has submitted the next incarnation.
	Restarted
	// Abandoned: the actor was granted, but this node does not restart it.
	Abandoned

	stateCount
)

// Event is something that happens to an object or to a claim.
type Event uint8

const (
	// OwnerLost: the link to the object's owner has closed, and that node may have written lineage records.
	OwnerLost Event = iota
	// Stop: a client has cancelled the task of the pending object, or has killed the actor without a restart.
	Stop
	// CopyFound: another node has reported that the object's bytes are in its object store.
	CopyFound
	// ActorFound: another node has answered a lookup of the actor's name, and this node has no link for the handle.
	ActorFound
	// RecordsLoaded: a transfer has loaded the records, or has given up on them, and begins the replay.
	RecordsLoaded
	// TransferEnded: the replay or the renewal is over.
	TransferEnded

	// Grant: the control plane has granted a claim.
	Grant
	// Refuse: the control plane has refused a claim, or the command has failed.
	Refuse
	// Restart: the replay has submitted the next incarnation of the actor.
	Restart

	eventCount
)

// Action is what the caller must do after an event.
type Action uint8

const (
	forbidden Action = iota // the table has no such transition

	// None: do nothing.
	None
	// LoadRecord: add the object to the transfer, which loads its lineage record.
	LoadRecord
	// UseCopy: pull the bytes from the node that has reported them.
	UseCopy
	// KillActor: kill the actor on the node where it was found.
	KillActor
	// DiscardRecord: do not replay the object's record.
	DiscardRecord
	// Fail: fail the calls that wait for the actor, and fail the object if it is pending.
	Fail
	// RecordDeath: tell the control plane that the granted incarnation is dead.
	RecordDeath
)

type transition struct {
	next   State
	action Action
}

// transitions is the transition table. A missing entry is a broken invariant.
//
// An object accepts each of its events in each of its states, because clients, other nodes and earlier transfers cause
// them in any order. For example, an object that has found a copy is Borrowed again when its transfer sends
// RecordsLoaded and TransferEnded.
//
// A claim is stricter. The control plane answers it once, and it belongs to one transfer, which sends RecordsLoaded
// once and then TransferEnded once.
var transitions = [stateCount][eventCount]transition{
	Borrowed: {
		OwnerLost:     {AwaitingOwner, LoadRecord},
		Stop:          {Stopped, None},
		CopyFound:     {Borrowed, None},
		ActorFound:    {Borrowed, None},
		RecordsLoaded: {Borrowed, None},
		TransferEnded: {Borrowed, None},
	},
	AwaitingOwner: {
		OwnerLost:     {AwaitingOwner, LoadRecord},
		Stop:          {StoppedAwaitingOwner, None},
		CopyFound:     {Borrowed, UseCopy},
		ActorFound:    {Borrowed, None},
		RecordsLoaded: {AwaitingOwner, None},
		TransferEnded: {Lost, Fail},
	},
	Lost: {
		OwnerLost:     {AwaitingOwner, LoadRecord},
		Stop:          {StoppedLost, None},
		CopyFound:     {Lost, None},
		ActorFound:    {Borrowed, None},
		RecordsLoaded: {Lost, None},
		TransferEnded: {Lost, None},
	},
	Stopped: {
		OwnerLost:     {StoppedAwaitingOwner, LoadRecord},
		Stop:          {Stopped, None},
		CopyFound:     {Stopped, None},
		ActorFound:    {Stopped, KillActor},
		RecordsLoaded: {Stopped, DiscardRecord},
		TransferEnded: {Stopped, None},
	},
	StoppedAwaitingOwner: {
		OwnerLost:     {StoppedAwaitingOwner, LoadRecord},
		Stop:          {StoppedAwaitingOwner, None},
		CopyFound:     {Stopped, UseCopy},
		ActorFound:    {Stopped, KillActor},
		RecordsLoaded: {StoppedAwaitingOwner, DiscardRecord},
		TransferEnded: {StoppedLost, Fail},
	},
	StoppedLost: {
		OwnerLost:     {StoppedAwaitingOwner, LoadRecord},
		Stop:          {StoppedLost, None},
		CopyFound:     {StoppedLost, None},
		ActorFound:    {Stopped, KillActor},
		RecordsLoaded: {StoppedLost, DiscardRecord},
		TransferEnded: {StoppedLost, None},
	},

	Claimed: {
		Grant:         {Granted, None},
		Refuse:        {Refused, None},
		RecordsLoaded: {ClaimExpired, None},
	},
	ClaimExpired: {
		Grant:         {Abandoned, RecordDeath},
		Refuse:        {Refused, None},
		TransferEnded: {ClaimExpired, None},
	},
	Granted: {
		RecordsLoaded: {Granted, None},
		Restart:       {Restarted, None},
		TransferEnded: {Abandoned, RecordDeath},
	},
	Refused: {
		RecordsLoaded: {Refused, None},
		TransferEnded: {Refused, None},
	},
	Restarted: {
		TransferEnded: {Restarted, None},
	},
	Abandoned: {
		TransferEnded: {Abandoned, None},
	},
}

// apply is the only function that changes a state.
func apply(s *State, e Event) Action {
	t := transitions[*s][e]
	if t.action == forbidden {
		panic(fmt.Sprintf("invariant: ownership transfer: event %v in state %v", e, *s))
	}
	*s = t.next
	return t.action
}

// String returns the name of the constant.
func (s State) String() string {
	return [stateCount]string{
		"Borrowed", "AwaitingOwner", "Lost", "Stopped", "StoppedAwaitingOwner", "StoppedLost",
		"Claimed", "ClaimExpired", "Granted", "Refused", "Restarted", "Abandoned",
	}[s]
}

// String returns the name of the constant.
func (e Event) String() string {
	return [eventCount]string{
		"OwnerLost", "Stop", "CopyFound", "ActorFound", "RecordsLoaded", "TransferEnded", "Grant", "Refuse", "Restart",
	}[e]
}

// Object is the state of one borrowed object. The zero value is Borrowed.
type Object struct {
	state     State
	transfers uint32 // the number of transfers and searches that have yet to send TransferEnded
}

// Apply applies an event, and returns what the caller must do. It panics if the event is one that only claims have.
//
// An object that finds a copy and loses that node too belongs to two transfers. Either may have its record, so only the
// last TransferEnded changes its state.
func (o *Object) Apply(e Event) Action {
	switch {
	case e == OwnerLost:
		o.transfers++
	case e == TransferEnded && o.transfers > 1:
		o.transfers--
		return None
	case e == TransferEnded:
		o.transfers = 0
	}
	return apply(&o.state, e)
}

// AwaitsOwner reports whether the owner is lost and a new one may still be found.
func (o *Object) AwaitsOwner() bool {
	return o.state == AwaitingOwner || o.state == StoppedAwaitingOwner
}

// Stopped reports whether a client of this node has cancelled the object's task or killed its actor.
func (o *Object) Stopped() bool {
	return o.state == Stopped || o.state == StoppedAwaitingOwner || o.state == StoppedLost
}

// Check returns an error if the object's state contradicts what the caller knows. linked says that the caller has a
// link for the object. inTransfer says that an unfinished transfer or search will send it TransferEnded.
func (o *Object) Check(linked, inTransfer bool) error {
	switch {
	case o.state >= Claimed:
		return fmt.Errorf("an object is in state %v, which only claims have", o.state)
	case o.AwaitsOwner() && linked:
		return fmt.Errorf("an object in state %v has a link to an owner", o.state)
	case o.AwaitsOwner() && !inTransfer:
		return fmt.Errorf("an object in state %v is in no transfer, so its readers would wait forever", o.state)
	}
	return nil
}
