package checkpoints

import (
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/durability"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// state is a checkpoint on its way to the control plane. Its object is retained.
type state struct {
	object  *ownership.Object
	message *mobulav1.CheckpointState

	mayBeCommitted bool // nothing has shown yet that it differs from the committed state
	leftOut        bool // it does not differ, so its commit has no state
}

// isLarge reports whether the state's bytes must be copied outside the control plane.
func (s *state) isLarge() bool { return s != nil && s.message.GetSize() > 0 }

// incarnation is an incarnation that runs on this node, and that has saved or restored a checkpoint or has durable
// calls. The Committer owns it.
type incarnation struct {
	actor   *kernel.Actor
	number  uint32
	machine *durability.Machine[*state, *outcome]

	committed   *mobulav1.CheckpointState // the state that the control plane is known to have, or nil
	latest      []byte                    // the latest state if it is small, to recognize a call that changes nothing
	latestLarge *ownership.Object         // with durable calls: the latest state if it is large; retained
	hasSpec     bool                      // another node could run the constructor, or no answer depends on that
	refused     bool                      // the latest commit has failed
	warned      bool                      // the driver has been told of such a failure
	silent      bool                      // the node is about to stop, and answers no more calls
	ended       bool

	ready       bool   // the worker has said that it supports durable calls
	saveError   string // why the running call has not saved its state
	endsProcess bool   // that is because the call has tried to end its process
	commitError string // why the calls that the machine rejects have no effect

	reports   []report // what the worker has sent and the machine has not got yet
	comparing bool     // the state of the first report is being compared
	kept      []uint64 // the handles of the attempts that have ended in this event, if later calls may wait for them

	watched bool        // the answerSweeper has it
	due     bool        // it is in Committer.due
	pause   *time.Timer // set while the next commit of an actor without durable calls must wait
	began   int64       // when the latest commit began, on the node's clock

	flushed      chan struct{} // set while Flush waits, and closed when it may stop
	commitsAhead int           // the commits for which Flush waits
}

// beginPause delays the next commit. resume runs without the lock, and must call endPause.
func (in *incarnation) beginPause(d time.Duration, resume func()) {
	in.pause = time.AfterFunc(d, resume)
}

// endPause lets the next commit begin.
func (in *incarnation) endPause() {
	if in.pause != nil {
		in.pause.Stop()
		in.pause = nil
	}
}

// beginFlush ends the pause, and returns a channel that is closed when the present state is committed.
func (in *incarnation) beginFlush() chan struct{} {
	in.endPause()
	if in.flushed, in.commitsAhead = make(chan struct{}), 2; in.machine.Due() {
		in.commitsAhead = 1
	}
	return in.flushed
}

// signalFlush is called after each commit, and at the end of the incarnation.
func (in *incarnation) signalFlush() {
	if in.commitsAhead--; in.flushed != nil && (in.ended || in.commitsAhead == 0 || in.machine.Idle()) {
		close(in.flushed)
		in.flushed = nil
	}
}

// noteSafety tells the actor's record whether the latest checkpoint would survive this node.
func (in *incarnation) noteSafety() {
	safety := kernel.CheckpointCommitted
	switch {
	case in.ended:
		return
	case in.refused:
		safety = kernel.CheckpointRefused
	case in.machine.HasUncommitted():
		safety = kernel.CheckpointPending
	}
	in.actor.Checkpoint.NoteSafety(safety)
}
