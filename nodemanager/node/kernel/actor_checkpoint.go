package kernel

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// CheckpointBytesMax is the size of the largest state that can be committed.
const CheckpointBytesMax = 256 << 20 // limits.md: checkpointBytes

// ActorCheckpoint is the state that an actor has saved.
type ActorCheckpoint struct {
	// Saved is the latest checkpoint whose bytes are on this node, or nil. With durable calls, it is a committed one.
	Saved       *ownership.Object
	Version     *mobulav1.CheckpointVersion // of Saved
	Pulling     bool                        // the bytes of a newer checkpoint are being pulled
	Next        *ownership.Object           // the checkpoint to pull after that, or nil
	NextVersion *mobulav1.CheckpointVersion

	safety        CheckpointSafety
	wasPending    bool   // a commit has begun, and may succeed after its incarnation has ended
	currentFor    uint32 // the incarnation for which the control plane is known to have nothing newer than Saved
	remoteDurable bool   // the record is that of a remote actor with the option durable
}

// CheckpointSafety says whether the latest checkpoint of an actor would survive the actor's node.
type CheckpointSafety uint8

const (
	// CheckpointCommitted means that it would, or that there is no checkpoint.
	CheckpointCommitted CheckpointSafety = iota
	// CheckpointPending means that it is about to be committed.
	CheckpointPending
	// CheckpointRefused means that it could not be committed.
	CheckpointRefused
)

// Safety says whether the latest checkpoint would survive this node.
func (c *ActorCheckpoint) Safety() CheckpointSafety { return c.safety }

// NoteSafety sets the result of Safety.
func (c *ActorCheckpoint) NoteSafety(s CheckpointSafety) {
	c.safety, c.wasPending = s, c.wasPending || s == CheckpointPending
}

// IsCurrentFor reports whether an incarnation may start from Saved without a read of the control plane.
func (c *ActorCheckpoint) IsCurrentFor(incarnation uint32) bool {
	return incarnation == 1 || c.currentFor == incarnation
}

// NoteCurrentFor makes IsCurrentFor true for an incarnation.
func (c *ActorCheckpoint) NoteCurrentFor(incarnation uint32) { c.currentFor = incarnation }

// LearnDurable records whether a remote actor has the option durable, as its own node has reported.
func (c *ActorCheckpoint) LearnDurable(durable bool) { c.remoteDurable = durable }

// HasDurableCalls reports whether the actor has the option durable.
func (a *Actor) HasDurableCalls() bool {
	return a.Template.Options.GetDurable() || a.Checkpoint.remoteDurable
}
