package model

import "slices"

// Viewable reports whether values of a type may contain data that can be read from shared memory without a copy. Such
// data are tensors, and slices of numbers, bools or bytes.
func (ts Types) Viewable(t *Type) bool { return ts.viewable(t, map[string]bool{}) }

// viewable implements Viewable. It skips the declared types in seen, so that recursive types terminate.
func (ts Types) viewable(t *Type, seen map[string]bool) bool {
	if t == nil {
		return false
	}
	switch t.Kind {
	case Any:
		return true
	case Slice:
		return ts.number(t.Elem) || ts.viewable(t.Elem, seen)
	case Array, Map, Pointer, Alias:
		return ts.viewable(t.Elem, seen)
	case Struct:
		return ts.anyViewable(t.Fields, seen)
	case Named:
		id := t.ID()
		d := ts[id]
		if seen[id] || d == nil {
			return false
		}
		seen[id] = true
		return d.Form == Tensor || ts.viewable(d.Underlying, seen) || ts.anyViewable(d.Fields, seen) ||
			slices.ContainsFunc(d.Cases, func(c Case) bool { return ts.viewable(c.Type, seen) })
	default:
		return false
	}
}

func (ts Types) anyViewable(fields []Field, seen map[string]bool) bool {
	for _, f := range fields {
		if ts.viewable(f.Type, seen) {
			return true
		}
	}
	return false
}

// number reports whether a type is a number or a bool, or a declared type that is sent as one.
func (ts Types) number(t *Type) bool {
	t = t.Target()
	if t.Kind == Named {
		d := ts[t.ID()]
		return d != nil && d.Form == Plain && ts.number(d.Underlying)
	}
	return t.Kind >= Bool && t.Kind <= Complex128
}
