package codec

import (
	"math/big"
	"reflect"
	"slices"
	"time"

	"github.com/mobula-dev/mobula/internal/contract"
)

// Contract describes types as callers in other languages know them. Seen has the types that are done or under way.
func Contract(t reflect.Type, seen map[reflect.Type]*contract.Type) *contract.Type {
	if known := seen[t]; known != nil {
		return known
	}
	out := new(contract.Type)
	seen[t] = out
	if form := declaredForm(t); form != nil {
		form.describe(t, out, seen)
		return out
	}
	switch t {
	case timeType:
		out.Kind = contract.Time
	case reflect.TypeFor[time.Duration]():
		out.Kind = contract.Duration
	case reflect.TypeFor[big.Int]():
		out.Kind = contract.Int
	case reflect.TypeFor[Tensor]():
		out.Kind = contract.Any
	case errorType:
		out.Kind = contract.Error
	case protoMessageType:
		out.Kind = contract.Message
	default:
		describe(t, out, seen)
	}
	return out
}

// describe fills the description of a type that has no form of its own.
func describe(t reflect.Type, out *contract.Type, seen map[reflect.Type]*contract.Type) {
	if k := t.Kind(); k != reflect.Pointer && k != reflect.Interface {
		for i, m := range methodForms {
			if m.of(t) {
				if promoted, _ := mayBePromoted(t, m.of); !promoted {
					out.Kind = [...]contract.Kind{contract.Any, contract.Message, contract.Text, contract.Bytes}[i]
					return
				}
			}
		}
	}
	if pl, err := planOf(t); err == nil && pl.json {
		out.Kind = contract.Text
		return
	}
	switch k := t.Kind(); {
	case k == reflect.Bool:
		out.Kind = contract.Bool
	case k >= reflect.Int && k <= reflect.Uintptr:
		out.Kind = contract.Int
	case k == reflect.Float32, k == reflect.Float64:
		out.Kind = contract.Float
	case k == reflect.Complex64, k == reflect.Complex128:
		out.Kind = contract.Complex
	case k == reflect.String:
		out.Kind = contract.Text
	case (k == reflect.Slice || k == reflect.Array) && t.Elem().Kind() == reflect.Uint8:
		out.Kind = contract.Bytes
	case k == reflect.Slice, k == reflect.Array:
		out.Kind, out.Elems = contract.List, []*contract.Type{Contract(t.Elem(), seen)}
	case k == reflect.Map:
		out.Kind, out.Elems = contract.Map, []*contract.Type{Contract(t.Key(), seen), Contract(t.Elem(), seen)}
	case k == reflect.Pointer: // whose callers do not expect nil where a structure is meant
		out.Kind, out.Elems = contract.Union, []*contract.Type{Contract(t.Elem(), seen)}
	case k == reflect.Struct:
		out.Kind, out.Name = contract.Structure, t.Name()
		b := fieldsOf{c: &compiler{seen: map[reflect.Type]*plan{}}, names: map[string]bool{}}
		if b.add(t, 0, "") != nil {
			out.Kind = contract.Any
			return
		}
		for _, f := range b.fields {
			if slices.ContainsFunc(f.jsonIgnored, isOmitted) {
				continue
			}
			out.Fields = append(out.Fields, contract.Field{
				Name: f.name, Type: Contract(f.plan.typ, seen), Optional: f.optional,
			})
		}
	default:
		out.Kind = contract.Any
	}
}
