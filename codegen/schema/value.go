package schema

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/big"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	schemav1 "github.com/mobula-dev/mobula/gen/mobula/schema/v1"
	"github.com/mobula-dev/mobula/internal/contract"
	"github.com/mobula-dev/mobula/internal/spelling"
)

// Find returns the function with the given name, which may be qualified by its module. If there is none, the error
// suggests a similar name or lists the known functions.
func Find(schemas []*schemav1.Schema, name string) (*schemav1.Schema, *schemav1.Function, error) {
	var known []string
	for _, s := range schemas {
		for _, f := range s.GetFunctions() {
			local := contract.Local(s, f.GetId())
			if name == local || name == s.GetModule()+"."+local || name == s.GetName()+"."+local {
				return s, f, nil
			}
			known = append(known, local)
		}
	}
	if near := spelling.Nearest(name[strings.LastIndexByte(name, '.')+1:], known); near != "" {
		return nil, nil, fmt.Errorf("there is no function %s: did you mean %s?", name, near)
	}
	slices.Sort(known)
	return nil, nil, fmt.Errorf("there is no function %s; there are %s", name,
		strings.Join(known[:min(len(known), 20)], ", "))
}

// Arguments reads the arguments of a function from JSON. The JSON is a list, or an object whose keys are the parameter
// names. Values that JSON cannot represent are strings: bytes use base64, times use RFC 3339, and durations look like
// "1.5s".
func Arguments(s *schemav1.Schema, f *schemav1.Function, text []byte) ([]any, error) {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	var given any
	if err := d.Decode(&given); err != nil {
		return nil, fmt.Errorf("the arguments are not valid JSON: %w", err)
	}
	if d.More() {
		return nil, errors.New("the arguments are more than one JSON value: give an object with the parameters' names")
	}
	r := reader{types: map[string]*schemav1.Definition{}}
	for _, def := range s.GetDefinitions() {
		r.types[def.GetId()] = def
	}
	byName, err := byNames(f, given)
	if err != nil {
		return nil, err
	}
	var out []any
	for i, p := range f.GetParameters() {
		name := parameterName(p, i)
		value, ok := byName[name]
		switch {
		case !ok && p.GetVariadic() && s.GetLanguage() == schemav1.Language_LANGUAGE_GO:
			value = []any{}
		case !ok && p.GetOptional() && len(byName) == len(out):
			return out, nil
		case !ok && p.GetOptional():
			value = nil
		case !ok:
			return nil, fmt.Errorf("the argument %s is missing: %s takes %s", name, f.GetName(), parameters(f))
		}
		t := p.GetType()
		if p.GetVariadic() && s.GetLanguage() == schemav1.Language_LANGUAGE_GO {
			t = &schemav1.Type{Kind: schemav1.Type_KIND_LIST, Element: t}
		}
		v, err := r.value(t, value, name)
		if err != nil {
			return nil, err
		}
		out = append(out, v)
	}
	return out, nil
}

func parameterName(p *schemav1.Parameter, i int) string {
	if p.GetName() == "" {
		return fmt.Sprintf("arg%d", i+1)
	}
	return p.GetName()
}

// parameters lists the names of a function's parameters.
func parameters(f *schemav1.Function) string {
	if len(f.GetParameters()) == 0 {
		return "none"
	}
	var names []string
	for i, p := range f.GetParameters() {
		names = append(names, parameterName(p, i))
	}
	return strings.Join(names, ", ")
}

// byNames returns arguments by their names, and refuses those that the function does not take.
func byNames(f *schemav1.Function, given any) (map[string]any, error) {
	switch given := given.(type) {
	case map[string]any:
		known := map[string]bool{}
		for i, p := range f.GetParameters() {
			known[parameterName(p, i)] = true
		}
		for _, name := range slices.Sorted(maps.Keys(given)) {
			if !known[name] {
				return nil, fmt.Errorf("%s has no parameter %s: it takes %s", f.GetName(), name, parameters(f))
			}
		}
		return given, nil
	case []any:
		if len(given) > len(f.GetParameters()) {
			return nil, fmt.Errorf("there are %d arguments, and %s takes %s", len(given), f.GetName(), parameters(f))
		}
		out := map[string]any{}
		for i, v := range given {
			out[parameterName(f.GetParameters()[i], i)] = v
		}
		return out, nil
	default:
		return nil, errors.New("the arguments are neither an object nor a list")
	}
}

// reader turns JSON into values that can be sent.
type reader struct {
	types map[string]*schemav1.Definition
}

func typeMismatch(at string, t *schemav1.Type, v any) error {
	text, _ := json.Marshal(v) // v was decoded from JSON, so this cannot fail.
	return fmt.Errorf("%s is %s, and %s is wanted", at, clip(string(text)),
		strings.ToLower(strings.TrimPrefix(t.GetKind().String(), "KIND_")))
}

func clip(text string) string {
	if len(text) > 60 {
		return text[:60] + "…"
	}
	return text
}

// value reads one value of a type.
func (r reader) value(t *schemav1.Type, v any, at string) (any, error) {
	text, isText := v.(string)
	number, isNumber := v.(json.Number)
	list, isList := v.([]any)
	object, isObject := v.(map[string]any)
	parsed := func(out any, err error) (any, error) {
		if err != nil || !isText {
			return nil, typeMismatch(at, t, v)
		}
		return out, nil
	}
	switch t.GetKind() {
	case schemav1.Type_KIND_ANY:
		return untypedValue(v), nil
	case schemav1.Type_KIND_OPTIONAL:
		if v == nil {
			return nil, nil
		}
		return r.value(t.GetElement(), v, at)
	case schemav1.Type_KIND_UNION:
		for _, e := range t.GetElements() {
			if out, err := r.value(e, v, at); err == nil {
				return out, nil
			}
		}
	case schemav1.Type_KIND_NIL:
		if v == nil {
			return nil, nil
		}
	case schemav1.Type_KIND_BOOL:
		if b, ok := v.(bool); ok {
			return b, nil
		}
	case schemav1.Type_KIND_INT, schemav1.Type_KIND_UINT:
		if n, ok := new(big.Int).SetString(number.String(), 10); ok && isNumber {
			return whole(n), nil
		}
	case schemav1.Type_KIND_FLOAT, schemav1.Type_KIND_COMPLEX:
		if x, err := strconv.ParseFloat(number.String(), 64); err == nil && isNumber {
			return x, nil
		}
	case schemav1.Type_KIND_STRING:
		if isText {
			return text, nil
		}
	case schemav1.Type_KIND_ERROR:
		return parsed(errors.New(text), nil)
	case schemav1.Type_KIND_BYTES:
		b, err := base64.StdEncoding.DecodeString(text)
		return parsed(b, err)
	case schemav1.Type_KIND_TIME:
		at, err := time.Parse(time.RFC3339Nano, text)
		return parsed(at, err)
	case schemav1.Type_KIND_DURATION:
		d, err := time.ParseDuration(text)
		return parsed(d, err)
	case schemav1.Type_KIND_LIST, schemav1.Type_KIND_TENSOR, schemav1.Type_KIND_TUPLE:
		if isList {
			return r.list(t, list, at)
		}
	case schemav1.Type_KIND_MAP:
		if isObject {
			return r.entries(t, object, at)
		}
	case schemav1.Type_KIND_STRUCTURE:
		if isObject {
			return r.fields(t.GetFields(), object, at)
		}
	case schemav1.Type_KIND_DECLARED:
		return r.declared(r.types[t.GetId()], v, at)
	default:
		return nil, fmt.Errorf("%s cannot be given as JSON: call the function from a program", at)
	}
	return nil, typeMismatch(at, t, v)
}

// whole returns an integer as an int64 if it fits, and as a *big.Int otherwise.
func whole(n *big.Int) any {
	if n.IsInt64() {
		return n.Int64()
	}
	return n
}

// untypedValue converts decoded JSON to plain data, for a parameter of type any.
func untypedValue(v any) any {
	switch v := v.(type) {
	case json.Number:
		if n, ok := new(big.Int).SetString(v.String(), 10); ok {
			return whole(n)
		}
		x, _ := v.Float64() // Any other JSON number is a float.
		return x
	case []any:
		out := make([]any, len(v))
		for i, e := range v {
			out[i] = untypedValue(e)
		}
		return out
	case map[string]any:
		out := make(map[string]any, len(v))
		for k, e := range v {
			out[k] = untypedValue(e)
		}
		return out
	default:
		return v
	}
}

func (r reader) list(t *schemav1.Type, list []any, at string) (any, error) {
	out := make([]any, len(list))
	for i, v := range list {
		e := t.GetElement()
		switch {
		case t.GetKind() == schemav1.Type_KIND_TUPLE && len(list) != len(t.GetElements()):
			return nil, fmt.Errorf("%s has %d elements, and %d are wanted", at, len(list), len(t.GetElements()))
		case t.GetKind() == schemav1.Type_KIND_TUPLE:
			e = t.GetElements()[i]
		case t.GetKind() == schemav1.Type_KIND_TENSOR && t.GetRank() != 1 || e == nil:
			e = &schemav1.Type{Kind: schemav1.Type_KIND_ANY}
		}
		var err error
		if out[i], err = r.value(e, v, fmt.Sprintf("%s[%d]", at, i)); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func (r reader) entries(t *schemav1.Type, object map[string]any, at string) (any, error) {
	out := make(map[any]any, len(object))
	for _, key := range slices.Sorted(maps.Keys(object)) {
		k, err := r.value(t.GetKey(), key, at+"."+key)
		// JSON keys are always strings, so a numeric key is tried again as a number.
		if _, bad := strconv.ParseFloat(key, 64); err != nil && bad == nil {
			k, err = r.value(t.GetKey(), json.Number(key), at+"."+key)
		}
		if err != nil {
			return nil, err
		}
		if out[k], err = r.value(t.GetElement(), object[key], at+"."+key); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func (r reader) fields(fields []*schemav1.Field, object map[string]any, at string) (any, error) {
	out := make(map[string]any, len(object))
	for _, name := range slices.Sorted(maps.Keys(object)) {
		i := slices.IndexFunc(fields, func(f *schemav1.Field) bool {
			return f.GetName() == name || Snake(f.GetName()) == Snake(name)
		})
		if i < 0 {
			var known []string
			for _, f := range fields {
				known = append(known, f.GetName())
			}
			return nil, fmt.Errorf("%s has no field %s: it has %s", at, name, strings.Join(known, ", "))
		}
		v, err := r.value(fields[i].GetType(), object[name], at+"."+name)
		if err != nil {
			return nil, err
		}
		out[fields[i].GetName()] = v
	}
	return out, nil
}

func (r reader) declared(d *schemav1.Definition, v any, at string) (any, error) {
	switch d.GetForm() {
	case schemav1.Definition_FORM_STRUCTURE:
		return r.value(&schemav1.Type{Kind: schemav1.Type_KIND_STRUCTURE, Fields: d.GetFields()}, v, at)
	case schemav1.Definition_FORM_UNION:
		return r.union(d, v, at)
	case schemav1.Definition_FORM_BINARY:
		return r.value(&schemav1.Type{Kind: schemav1.Type_KIND_BYTES}, v, at)
	case schemav1.Definition_FORM_TEXT:
		return r.value(&schemav1.Type{Kind: schemav1.Type_KIND_STRING}, v, at)
	case schemav1.Definition_FORM_ENUM:
		for _, value := range d.GetValues() {
			if text, ok := v.(string); ok &&
				(Snake(text) == Snake(Member(d, value.GetName())) || text == value.GetName()) {
				if t, isText := value.GetValue().(*schemav1.EnumValue_Text); isText {
					return t.Text, nil
				}
				return value.GetNumber(), nil
			}
		}
	default: // Other forms are read as their underlying type.
	}
	return r.value(d.GetType(), v, at)
}

// Plain converts a result to a value that JSON can represent, in the formats that Arguments reads. NaN, infinities and
// complex numbers become strings.
func Plain(v any) any {
	switch v := v.(type) {
	case nil, bool, string, *big.Int:
		return v
	case []byte:
		return v // Package json encodes bytes in base64.
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return fmt.Sprint(v)
		}
		return v
	case time.Time:
		return v.Format(time.RFC3339Nano)
	case time.Duration:
		return v.String()
	case error:
		return v.Error()
	case complex128:
		return fmt.Sprint(v)
	}
	r := reflect.ValueOf(v)
	switch r.Kind() {
	case reflect.Slice, reflect.Array:
		out := make([]any, r.Len())
		for i := range out {
			out[i] = Plain(r.Index(i).Interface())
		}
		return out
	case reflect.Map:
		out := make(map[string]any, r.Len())
		for it := r.MapRange(); it.Next(); {
			out[fmt.Sprint(it.Key().Interface())] = Plain(it.Value().Interface())
		}
		return out
	case reflect.Float32:
		return Plain(r.Float())
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64, reflect.Uint, reflect.Uint8,
		reflect.Uint16, reflect.Uint32, reflect.Uint64:
		return v
	default:
		return fmt.Sprint(v)
	}
}
