package core

import (
	"encoding"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"slices"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/codec"
)

// Most fields of errors are unexported, and an error without them would give wrong answers or panic. An error is
// therefore sent through its wire type: a type with the same memory layout, no methods and only exported fields. Both
// ends are the same program, or have registered the type.

var errNoWireType = errors.New("the type has parts that cannot be sent")

// encodeFields writes the fields of an error.
func encodeFields(e *codec.Encoder, err error) error {
	v := reflect.ValueOf(err)
	t := v.Type()
	if t.Kind() != reflect.Pointer {
		p := reflect.New(t)
		p.Elem().Set(v)
		v = p
	}
	wireType, ok := wireTypeOf(v.Type().Elem())
	if !ok {
		return errNoWireType
	}
	return codec.Encode[any](e, addParts(reflect.NewAt(wireType, v.UnsafePointer()).Elem()).Interface())
}

// payloadOf returns the content of an encoder as the payload of a link.
func payloadOf(e *codec.Encoder) *mobulav1.Value {
	f := e.Finish()
	return &mobulav1.Value{Format: mobulav1.ValueFormat_VALUE_FORMAT_MSGPACK, Meta: f.Meta, Buffers: f.Buffers}
}

// decodePayload decodes the payload of a link into a pointer, and reports whether it fits.
func decodePayload(payload *mobulav1.Value, into any) bool {
	var d codec.Decoder
	d.Reset(codec.Encoded{Meta: payload.GetMeta(), Buffers: payload.GetBuffers()}, codec.Options{})
	return codec.DecodeInto(&d, into) == nil
}

// decodeFields builds an error of type t. The error is nil if its fields were not sent or do not fit the type. Fields
// that held one of the causes hold it again, and whole reports whether that is true for all causes.
func decodeFields(t reflect.Type, payload *mobulav1.Value, causes []error) (whole bool, made error) {
	if payload == nil {
		return false, nil
	}
	elem := t
	if t.Kind() == reflect.Pointer {
		elem = t.Elem()
	}
	wireType, ok := wireTypeOf(elem)
	if !ok {
		return false, nil
	}
	v := reflect.New(wireType)
	if len(partsOf(v.Elem())) == 0 {
		ok = decodePayload(payload, v.Interface())
	} else {
		both := withParts(wireType)
		v, ok = both.Field(0).Addr(), decodePayload(payload, both.Addr().Interface()) && takeParts(both)
	}
	if !ok {
		return false, nil // this program's type of that name is different, so only the text is kept
	}
	whole = restore(v.Elem(), causes)
	value := reflect.NewAt(elem, v.UnsafePointer())
	if t.Kind() != reflect.Pointer {
		value = value.Elem()
	}
	made, _ = reflect.TypeAssert[error](value)
	return whole && made != nil, made
}

// restore puts each cause into the field for which only its text was sent, and reports whether every cause has found
// its field.
func restore(v reflect.Value, causes []error) bool {
	if v.Kind() != reflect.Struct {
		return len(causes) == 0
	}
	left := len(causes)
	put := func(to reflect.Value) {
		text, ok := reflect.TypeAssert[error](to)
		if !ok {
			return
		}
		for _, c := range causes {
			if clip(textOf(c), linkMax) == clip(textOf(text), linkMax) {
				to.Set(reflect.ValueOf(&c).Elem())
				left--
				return
			}
		}
	}
	for _, f := range v.Fields() {
		switch f.Type() {
		case errorType:
			put(f)
		case errorsType:
			for j := range f.Len() {
				put(f.Index(j))
			}
		}
	}
	return left <= 0
}

var (
	errorType  = reflect.TypeFor[error]()
	errorsType = reflect.TypeFor[[]error]()
)

// wireTypeOf returns the wire type of t. It returns false if t has parts that cannot be sent.
func wireTypeOf(t reflect.Type) (wireType reflect.Type, ok bool) {
	defer func() { // reflect panics if it cannot build a type with some unusual field
		if recover() != nil {
			wireType, ok = nil, false
		}
	}()
	return (&wireTypes{}).of(t, true)
}

// wireTypes builds wire types. It tracks the types in progress, because a type that contains itself has no wire type.
type wireTypes struct{ within []reflect.Type }

// of returns the wire type of t. The outermost type loses its methods, because the codec would otherwise write its
// text.
func (w *wireTypes) of(t reflect.Type, outermost bool) (reflect.Type, bool) {
	if !outermost && ownForm(t) {
		return t, true
	}
	switch t.Kind() {
	case reflect.Uintptr:
		return reflect.TypeFor[uint64](), t.Size() == 8
	case reflect.Interface:
		return t, t == errorType || t.NumMethod() == 0
	case reflect.Slice, reflect.Pointer, reflect.Array:
		elem, ok := w.of(t.Elem(), false)
		switch {
		case !ok:
			return nil, false
		case t.Kind() == reflect.Slice:
			return reflect.SliceOf(elem), true
		case t.Kind() == reflect.Pointer:
			return reflect.PointerTo(elem), true
		default:
			return reflect.ArrayOf(t.Len(), elem), true
		}
	case reflect.Map:
		elem, ok := w.of(t.Elem(), false)
		return t, ok && elem == t.Elem() // a map with a different element type has a different layout
	case reflect.Struct:
		return w.structure(t, outermost)
	case reflect.Func, reflect.Chan, reflect.UnsafePointer, reflect.Invalid:
		return nil, false
	default:
		return plain[t.Kind()], true
	}
}

// structure builds the wire type of a struct.
func (w *wireTypes) structure(t reflect.Type, outermost bool) (reflect.Type, bool) {
	if slices.Contains(w.within, t) {
		return nil, false
	}
	w.within = append(w.within, t)
	defer func() { w.within = w.within[:len(w.within)-1] }()
	fields := make([]reflect.StructField, 0, t.NumField())
	for f := range t.Fields() {
		wireType := reflect.StructField{Name: f.Name, Type: f.Type, Tag: f.Tag}
		if !f.IsExported() {
			wireType.Name = fmt.Sprintf("Hidden%d_%s", f.Index[0], f.Name)
		}
		if f.Name == "_" || f.Type.PkgPath() == "sync" { // a lock is not part of an error's content
			wireType.Tag = `mobula:"-"`
		}
		if _, isPart := partCodecs[f.Type]; isPart && outermost && wireType.Tag.Get("mobula") != "-" {
			wireType.Tag = partTag
		}
		if wireType.Tag.Get("mobula") != "-" {
			var ok bool
			if wireType.Type, ok = w.of(f.Type, false); !ok {
				return nil, false
			}
		}
		fields = append(fields, wireType)
	}
	return reflect.StructOf(fields), true
}

// ownForm reports whether the codec knows how to write a type whose fields are unexported.
func ownForm(t reflect.Type) bool {
	if t == reflect.TypeFor[time.Time]() || t == reflect.TypeFor[time.Duration]() || t == reflect.TypeFor[big.Int]() {
		return true
	}
	p := reflect.PointerTo(t)
	return t.Kind() != reflect.Pointer && t.Kind() != reflect.Interface &&
		(p.Implements(reflect.TypeFor[encoding.TextMarshaler]()) &&
			p.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()) ||
			p.Implements(reflect.TypeFor[encoding.BinaryMarshaler]()) &&
				p.Implements(reflect.TypeFor[encoding.BinaryUnmarshaler]()))
}

// plain maps each kind that needs no wire type to its type without methods.
var plain = map[reflect.Kind]reflect.Type{
	reflect.Bool:       reflect.TypeFor[bool](),
	reflect.String:     reflect.TypeFor[string](),
	reflect.Int:        reflect.TypeFor[int](),
	reflect.Int8:       reflect.TypeFor[int8](),
	reflect.Int16:      reflect.TypeFor[int16](),
	reflect.Int32:      reflect.TypeFor[int32](),
	reflect.Int64:      reflect.TypeFor[int64](),
	reflect.Uint:       reflect.TypeFor[uint](),
	reflect.Uint8:      reflect.TypeFor[uint8](),
	reflect.Uint16:     reflect.TypeFor[uint16](),
	reflect.Uint32:     reflect.TypeFor[uint32](),
	reflect.Uint64:     reflect.TypeFor[uint64](),
	reflect.Float32:    reflect.TypeFor[float32](),
	reflect.Float64:    reflect.TypeFor[float64](),
	reflect.Complex64:  reflect.TypeFor[complex64](),
	reflect.Complex128: reflect.TypeFor[complex128](),
}
