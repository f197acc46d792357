package objects

import (
	"fmt"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/wire"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// InlineMax is the largest encoded value that stays out of the object store: 100 KiB, and room for its envelope.
const InlineMax = 100<<10 + 4096

// Decode parses a value and admits it. The result keeps encoded.
func (ot *Table) Decode(s *kernel.Session, oid id.Object, encoded []byte) (*ownership.Value, error) {
	var p kernel.ParsedValue
	p.Parse(encoded)
	return ot.admit(s, oid, &p)
}

// admit checks a value from a client or a peer, and finds its refs. If the value is in shared memory, admit seals it in
// the store.
func (ot *Table) admit(s *kernel.Session, oid id.Object, p *kernel.ParsedValue) (*ownership.Value, error) {
	m, v, encoded := &p.Message, p.Value, p.Value.Encoded
	if p.Err != nil {
		return nil, fmt.Errorf("value of object %v: %w", oid, p.Err)
	}
	if m.GetFormat() == mobulav1.ValueFormat_VALUE_FORMAT_UNSPECIFIED {
		return nil, &wire.ProtocolError{Reason: fmt.Sprintf("value of object %v has no format", oid)}
	}
	if refs := m.GetRefs(); len(refs) > 0 {
		if string(refs) == wire.RefsOmitted && s.Link != nil {
			refs = s.Link.OmittedRefs
		} else if string(refs) == wire.RefsOmitted && m.GetBlock() != nil {
			ids, count, err := ot.storage.storedRefs(s, m.GetBlock())
			if err != nil {
				return nil, err
			}
			if refs = ids; count > RefsMax {
				ot.storage.DiscardValue(s, encoded)
				return tooManyRefsValue(count), nil
			}
		}
		inside, unknown, err := ot.FindAll(s, refs)
		if err != nil {
			return nil, &wire.ProtocolError{Reason: err.Error()}
		}
		if v.Refs = inside; unknown != nil {
			ot.storage.DiscardValue(s, encoded)
			return danglingRefValue(oid, *unknown), nil
		}
	}
	if b := m.GetBlock(); b != nil {
		var err error
		m.Block = nil
		if v.Encoded, err = m.MarshalVT(); err != nil {
			return nil, fmt.Errorf("value of object %v: %w", oid, err)
		}
		if !ot.matchEarlierCopy(s, oid, v) {
			ot.storage.DiscardValue(s, encoded)
			return FailedValue(errorvalue.Encode(OtherResultError(oid))), nil
		}
		if v.Size, err = ot.storage.seal(s, oid, b, v.Encoded); err != nil {
			return nil, err
		}
		v.Stored = true
		return v, nil
	}
	if size := m.GetAwayBytes(); size > 0 && s.Link != nil {
		v.Size, v.Stored, v.Stamp, v.AtSender = size, true, m.GetAwayStamp(), m.GetAwayAtSender()
		m.AwayBytes, m.AwayStamp, m.AwayAtSender = 0, 0, false
		var err error
		if v.Encoded, err = m.MarshalVT(); err != nil {
			return nil, fmt.Errorf("value of object %v: %w", oid, err)
		}
		if v.Stamp == 0 {
			return nil, &wire.ProtocolError{Reason: fmt.Sprintf("the stored value of object %v has no stamp", oid)}
		}
		return v, nil
	}
	if len(encoded) > InlineMax && len(m.GetRefs()) == 0 {
		return nil, &wire.ProtocolError{Reason: fmt.Sprintf("inline value of %d bytes", len(encoded))}
	}
	return v, nil
}

// RefsIn returns the objects whose refs are in a worker's value, without admitting the value. It reports no error,
// because admit does that later.
func (ot *Table) RefsIn(s *kernel.Session, p *kernel.ParsedValue) (inside []*ownership.Object) {
	refs := p.Message.GetRefs()
	if string(refs) == wire.RefsOmitted && p.Message.GetBlock() != nil {
		refs, _, _ = ot.storage.storedRefs(s, p.Message.GetBlock())
	}
	if len(refs) > 0 {
		inside, _, _ = ot.FindAll(s, refs)
	}
	return inside
}

// SizeOf returns the size of an encoded value, whether it is inline or stored.
func (ot *Table) SizeOf(encoded []byte) (uint64, error) {
	m := &ot.scratchValue
	kernel.ResetValue(m)
	if err := m.UnmarshalVTUnsafe(encoded); err != nil {
		return 0, err
	}
	if b := m.GetBlock(); b != nil {
		return b.GetSize(), nil
	}
	return uint64(len(encoded)), nil
}

// Resolve gives an object its value, and charges an inline value to the job's budget.
func (ot *Table) Resolve(o *ownership.Object, v *ownership.Value) {
	j := kernel.JobOf(o)
	if !ot.Dir.Resolve(o, v) || j == nil {
		return
	}
	ot.ChargeItem(o, v, true)
	kernel.MarkShared(nil, j, v.Refs) // A worker of another job may have produced the value.
	if o.SharedAcrossJobs {
		kernel.Share(v.Refs...)
	}
	if !v.Stored {
		ot.overflow.add(j, v)
	}
}

// ResolveParsed admits a value from a worker, and resolves an object to it. An object that has a value keeps it, which
// happens when a task runs again for another of its results.
func (ot *Table) ResolveParsed(s *kernel.Session, o *ownership.Object, p *kernel.ParsedValue) error {
	if o.Value() != nil {
		ot.storage.DiscardValue(s, p.Value.Encoded)
		return nil
	}
	v, err := ot.admit(s, o.ID, p)
	if err == nil {
		ot.Resolve(o, v)
	}
	return err
}

// ChargeItem counts the value of a stream's item towards its job's back pressure, or reverses that if enter is false.
// It ignores other objects.
func (ot *Table) ChargeItem(o *ownership.Object, v *ownership.Value, enter bool) {
	x, ok := o.Producer.(*kernel.Item)
	if !ok {
		return
	}
	if j := &x.Task.Template.Job.Job; enter {
		ot.Lifecycle.ItemAdded(j, v.Size, v.Stored)
	} else {
		ot.Lifecycle.ItemFreed(j, v.Size, v.Stored)
		ot.Loop.ApplyLifecycleEffects()
	}
}

// EmptyValue returns an encoded nil, for a task that has no result.
func EmptyValue() *ownership.Value {
	v := mobulav1.Value{Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK, Meta: []byte{0xc0}}
	encoded, err := v.MarshalVT()
	if err != nil {
		panic("invariant: encode a Value: " + err.Error())
	}
	return &ownership.Value{Encoded: encoded, Size: uint64(len(encoded))}
}

// FailedValue returns an encoded error as an object's value.
func FailedValue(encoded []byte) *ownership.Value {
	return &ownership.Value{Encoded: encoded, Size: uint64(len(encoded)), Failed: true}
}

// danglingRefValue returns the error for a value that contains a ref that nobody holds. The sender has broken the rule
// that a ref must be held while it is passed on.
func danglingRefValue(oid, inside id.Object) *ownership.Value {
	e := errorreason.ObjectLost(oid, "contains a ref to object %v, which nobody holds", inside)
	e.Execution, e.Hint = mobulav1.Execution_EXECUTION_FAILED, "do not release a ref that is passed on"
	return FailedValue(errorvalue.Encode(e))
}
