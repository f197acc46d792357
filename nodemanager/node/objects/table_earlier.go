package objects

import (
	"bytes"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/errorreason"
	"github.com/mobula-dev/mobula/nodemanager/pure/ownership"
)

// A task that runs again may return other refs, or another format. The store has one copy for each id, and keeps the
// earlier one while it is in use. The bytes name their refs only by position, so they must never be read with the
// header of another run. A header is the encoded value without its location.

// HasHeader reports whether the bytes that were sealed with a header may be read as the value v. Bytes that the node
// has stored for itself have no header.
func HasHeader(v *ownership.Value, header []byte) bool {
	return header == nil || bytes.Equal(v.Encoded, header)
}

// matchEarlierCopy prepares a new value for the store. If the store will keep the bytes of an earlier run, the value
// gets the header and the refs of that run. It returns false if one of those refs is gone.
func (ot *Table) matchEarlierCopy(s *kernel.Session, oid id.Object, v *ownership.Value) bool {
	earlier, ok := ot.Store.Lookup(oid)
	if !ok || HasHeader(v, earlier.Header) || ot.Store.EvictCopy(oid) {
		return true
	}
	var m mobulav1.Value
	if m.UnmarshalVTUnsafe(earlier.Header) != nil {
		return false
	}
	inside, unknown, err := ot.FindAll(s, m.GetRefs())
	if unknown != nil || err != nil {
		return false
	}
	v.Encoded, v.Refs = earlier.Header, inside
	return true
}

// OtherResultError returns the error of a value whose place in the store has the bytes of another run.
func OtherResultError(oid id.Object) *mobulav1.ErrorValue {
	e := errorreason.ObjectLost(oid,
		"was computed twice with different results, and this node still uses the other result")
	e.Hint = "let the task return the same refs in each run, or turn its retries off"
	return e
}
