package durability

import (
	"slices"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// A call says which earlier answers its caller has, so the last answers of each caller would stay for ever. The actor's
// node therefore sweeps the table at regular times, and asks the nodes of the silent callers what they may still retry.

const (
	// A silent caller is asked about after 2, 4, 8 and 16 sweeps, and then after every askEvery sweeps.
	askEvery = 32
	// placelessSweeps is after how many sweeps a silent caller is evicted if nobody can be asked about it.
	placelessSweeps = 300
	// obsoleteBytesMax is the size of a caller's dropped answers from which they get a commit of their own. Otherwise
	// an actor that is rarely called would need two commits for each call.
	obsoleteBytesMax = 1 << 10
)

func (c *caller) worthACommit() bool { return c.obsoleteBytes >= obsoleteBytesMax }

// HasCallers reports whether Sweep may have something to do.
func (m *Machine[S, A]) HasCallers() bool { return len(m.answers.callers) > 0 }

// Sweep returns the callers whose nodes must be asked, and the event Checked follows for each that is answered. It also
// deletes the callers that were reported as gone before, by when their last attempts have arrived. hasRetries reports
// whether the actor still has a retry to recognize, which may be theirs.
func (m *Machine[S, A]) Sweep(hasRetries func() bool) (ask []*mobulav1.CallOrigin) {
	t := &m.answers
	deletes := slices.ContainsFunc(t.callers, func(c *caller) bool { return c.gone }) && !hasRetries()
	t.callers = slices.DeleteFunc(t.callers, func(c *caller) bool {
		switch c.silence++; {
		case c.gone && deletes:
			t.remove(c)
			return true
		case c.place == nil && c.silence >= placelessSweeps:
			t.evict(c)
			return true
		case c.gone, c.place == nil, c.silence == 1:
		case c.silence&(c.silence-1) == 0, c.silence%askEvery == 0:
			ask = append(ask, &mobulav1.CallOrigin{Caller: c.id, Place: c.place})
		}
		return false
	})
	return ask
}

// Checked records what the node of a caller has said about it.
func (m *Machine[S, A]) Checked(status *mobulav1.CallerStatus) {
	t := &m.answers
	if c := t.byID[status.GetCaller()]; c != nil {
		t.forgetBefore(c, status.GetAnsweredBeforeUnixNs())
		c.gone, t.shrunk = status.GetGone(), t.shrunk || c.worthACommit()
	}
}
