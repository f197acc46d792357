package objects

import (
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// The methods in this file keep the results of an attempt from their readers, until the task's owner has accepted them.

// OnlyOwnerReads reports whether the results of a forwarded task leave this node in the current event, and nothing here
// can read them. The frame that carries them then also asks the owner to accept them.
func (ot *Table) OnlyOwnerReads(t *kernel.Task, results []kernel.ParsedValue) bool {
	for i := range results {
		if m := &results[i].Message; m.GetBlock() != nil || len(m.GetRefs()) > 0 {
			return false
		}
	}
	for o := range t.Results {
		if t.HasAdopted(o) || !kernel.HeldOnlyBy(t.From, o) {
			return false
		}
	}
	return t.From.Link.Session == t.From && !ot.answers.isBehind(t.From)
}

// AdmitResults admits the values of a task's results without resolving them. They no longer depend on the worker, but
// the caller must hold their refs before the event is over. A result that has a value already gets nil.
func (ot *Table) AdmitResults(
	s *kernel.Session, t *kernel.Task, results []kernel.ParsedValue,
) ([]*ownership.Value, error) {
	values := make([]*ownership.Value, len(results))
	for o := range t.Results {
		i := o.ID.Index()
		if o.Value() != nil {
			ot.storage.DiscardValue(s, results[i].Value.Encoded)
			continue
		}
		v, err := ot.admit(s, o.ID, &results[i])
		if err != nil {
			ot.FreeUnpublished(t, values)
			return nil, err
		}
		values[i] = v
	}
	return values, nil
}

// FreeUnpublished frees the stored bytes of the values from AdmitResults.
func (ot *Table) FreeUnpublished(t *kernel.Task, values []*ownership.Value) {
	for i, v := range values {
		if v != nil && v.Stored {
			ot.Store.Free(t.ID().Object(uint32(i)))
		}
	}
}
