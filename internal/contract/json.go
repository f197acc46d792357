package contract

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	schemav1 "github.com/mobula-dev/mobula/gen/mobula/schema/v1"
)

var errWrongType = errors.New("the value does not fit the field's type")

// ReadSchema decodes a schema from protobuf's JSON form. It skips unknown fields and enum names, which a newer generator may write.
//
// Every user's executable links this function, and protojson's decoder would add over 100 kB. The tests compare the two.
func ReadSchema(text string) (*schemav1.Schema, error) {
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.UseNumber()
	var value any
	if err := decoder.Decode(&value); err != nil {
		return nil, err
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("more text follows the schema")
	}
	s := new(schemav1.Schema)
	return s, readMessage(s.ProtoReflect(), value)
}

func readMessage(m protoreflect.Message, value any) error {
	object, ok := value.(map[string]any)
	if !ok {
		return errWrongType
	}
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		if given := cmp.Or(object[field.JSONName()], object[field.TextName()]); given != nil {
			if err := readField(m, field, given); err != nil {
				return fmt.Errorf("%s: %w", field.JSONName(), err)
			}
		}
	}
	return nil
}

// readField sets one field. In a schema, all maps have text keys, and no list or map has enums.
func readField(m protoreflect.Message, field protoreflect.FieldDescriptor, value any) error {
	items, isArray := value.([]any)
	entries, isObject := value.(map[string]any)
	switch {
	case field.IsList() && isArray:
		list := m.Mutable(field).List()
		for _, item := range items {
			v, err := readValue(field, list.NewElement(), item)
			if err != nil {
				return err
			}
			list.Append(v)
		}
	case field.IsMap() && isObject:
		target := m.Mutable(field).Map()
		for key, item := range entries {
			v, err := readValue(field.MapValue(), target.NewValue(), item)
			if err != nil {
				return err
			}
			target.Set(protoreflect.ValueOfString(key).MapKey(), v)
		}
	case field.IsList() || field.IsMap():
		return errWrongType
	default:
		v, err := readValue(field, m.NewField(field), value)
		if err != nil {
			return err
		}
		m.Set(field, v)
	}
	return nil
}

// readValue converts a single value. zero is a new value of the field's type.
func readValue(field protoreflect.FieldDescriptor, zero protoreflect.Value, value any) (protoreflect.Value, error) {
	text, isText := value.(string)
	flag, isFlag := value.(bool)
	if number, ok := value.(json.Number); ok {
		text = number.String()
	}
	switch kind := field.Kind(); {
	case kind == protoreflect.MessageKind:
		return zero, readMessage(zero.Message(), value)
	case kind == protoreflect.StringKind && isText:
		return protoreflect.ValueOfString(text), nil
	case kind == protoreflect.BoolKind && isFlag:
		return protoreflect.ValueOfBool(flag), nil
	case kind == protoreflect.EnumKind && isText:
		if known := field.Enum().Values().ByName(protoreflect.Name(text)); known != nil {
			return protoreflect.ValueOfEnum(known.Number()), nil
		}
		return zero, nil
	case kind == protoreflect.EnumKind:
		n, err := strconv.ParseInt(text, 10, 32)
		return protoreflect.ValueOfEnum(protoreflect.EnumNumber(n)), err
	case kind == protoreflect.Int64Kind:
		n, err := strconv.ParseInt(text, 10, 64)
		return protoreflect.ValueOfInt64(n), err
	case kind == protoreflect.Uint32Kind:
		n, err := strconv.ParseUint(text, 10, 32)
		return protoreflect.ValueOfUint32(uint32(n)), err
	case kind == protoreflect.Uint64Kind:
		n, err := strconv.ParseUint(text, 10, 64)
		return protoreflect.ValueOfUint64(n), err
	}
	return zero, errWrongType
}
