package worker

import (
	"sync"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// Calls reuse their frames and outcomes, which are most of the memory that a call needs. The record of the call itself
// is not reused, because user code may keep the call's context.
var (
	frames   = sync.Pool{New: func() any { return new(mobulav1.Execute) }}
	outcomes = sync.Pool{New: func() any { return new(outcome) }}
)

// reusedArgsMax is the largest buffer of arguments that a frame keeps for its next call.
const reusedArgsMax = 4 << 10

// recycle lets later calls use the frame and the outcome of a finished call. It does not if user code has got a
// function that refers to them, because a faulty iterator or middleware could call that function later, and would then
// change the result of another call.
func (c *call) recycle(o *outcome) {
	if c.exposed {
		return
	}
	m := c.frame
	c.frame = nil
	if cap(m.Args) <= reusedArgsMax {
		*m = mobulav1.Execute{TaskId: m.TaskId[:0], ActorId: m.ActorId[:0], Args: m.Args[:0]}
		frames.Put(m)
	}
	*o = outcome{}
	outcomes.Put(o)
}
