package service

import (
	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/errorvalue"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/nodemanager/ownership"
)

// failedValueWithParts is failedValue for a task's error e, whose exceptions may be too large for a frame. The worker
// has then put them as objects, and the value holds those objects like any other refs. An object that is gone is left
// out, because the error also has a shortened copy.
func failedValueWithParts(dir *ownership.Directory, t *task, e *mobulav1.ErrorValue, encoded []byte) *ownership.Value {
	for len(e.GetChain()) == 0 && e.GetCause() != nil { // An argument or a constructor has raised the exception.
		e = e.GetCause()
	}
	var parts []*ownership.Object
	var refs []byte
	for _, link := range e.GetChain() {
		if ref := link.GetPayload().GetRefs(); len(ref) == id.ObjectSize {
			if o := dir.Lookup(id.Object(ref)); o != nil && mayHoldPart(t, o) {
				parts, refs = append(parts, o), append(refs, ref...)
			}
		}
	}
	if len(parts) > 0 {
		encoded = errorvalue.WithRefs(encoded, refs)
	}
	v := failedValue(encoded)
	v.Refs = parts
	return v
}

// mayHoldPart reports whether an object is visible to the job that has submitted a task, or to the job of the task's
// actor.
func mayHoldPart(t *task, o *ownership.Object) bool {
	j := jobOf(o)
	return o.SharedAcrossJobs || j == t.tmpl.job || t.actor() != nil && t.actor().tmpl != nil && j == t.actor().tmpl.job
}
