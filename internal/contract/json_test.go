package contract

import (
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"pgregory.net/rapid"

	schemav1 "github.com/mobula-dev/mobula/gen/mobula/schema/v1"
)

// fillRandomly follows the descriptors, so it also covers the fields that are added later.
func fillRandomly(t *rapid.T, m protoreflect.Message, depth int) {
	for i := range m.Descriptor().Fields().Len() {
		field := m.Descriptor().Fields().Get(i)
		switch {
		case depth == 0 || rapid.Bool().Draw(t, "absent"):
		case field.IsList():
			list := m.Mutable(field).List()
			for range 2 {
				list.Append(randomValue(t, list.NewElement(), depth))
			}
		case field.IsMap():
			entries := m.Mutable(field).Map()
			entries.Set(randomValue(t, field.MapKey().Default(), depth).MapKey(), randomValue(t, entries.NewValue(), depth))
		default:
			m.Set(field, randomValue(t, m.NewField(field), depth))
		}
	}
}

func randomValue(t *rapid.T, zero protoreflect.Value, depth int) protoreflect.Value {
	switch zero.Interface().(type) {
	case string:
		return protoreflect.ValueOf(rapid.String().Draw(t, "text"))
	case bool:
		return protoreflect.ValueOf(true)
	case int64:
		return protoreflect.ValueOf(rapid.Int64().Draw(t, "int64"))
	case uint32:
		return protoreflect.ValueOf(rapid.Uint32().Draw(t, "uint32"))
	case uint64:
		return protoreflect.ValueOf(rapid.Uint64().Draw(t, "uint64"))
	case protoreflect.EnumNumber:
		return protoreflect.ValueOf(protoreflect.EnumNumber(rapid.Int32Range(0, 30).Draw(t, "enum")))
	}
	fillRandomly(t, zero.Message(), depth-1)
	return zero
}

func TestReadSchemaReadsWhatProtojsonWrites(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		want := new(schemav1.Schema)
		fillRandomly(t, want.ProtoReflect(), 4)
		text := protojson.MarshalOptions{EmitUnpopulated: rapid.Bool().Draw(t, "defaults")}.Format(want)
		if got, err := ReadSchema(text); err != nil || !proto.Equal(got, want) {
			t.Fatalf("ReadSchema(%s) = %v, %v", text, got, err)
		}
	})
}

var unusualSchemas = []string{
	``, `null`, `[]`, `{} {}`, `{"name": 1}`, `{"name": null}`, `{"functions": {}}`, `{"functions": [null]}`, `{"later": [1], "language": "LANGUAGE_LATER"}`,
	`{"functions": [{"options": []}]}`, `{"functions": [{"stream": "true"}]}`, `{"definitions": [{"type": {"bits": -1}}]}`,
	`{"definitions": [{"values": [{"number": 9007199254740993}, {"number": "0"}]}]}`,
}

func TestReadSchemaRefusesWhatProtojsonRefuses(t *testing.T) {
	t.Parallel()
	for _, text := range unusualSchemas {
		want := new(schemav1.Schema)
		wantErr := protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal([]byte(text), want)
		if got, err := ReadSchema(text); (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(got, want) {
			t.Errorf("ReadSchema(%s) = %v, %v; want %v, %v", text, got, err, want, wantErr)
		}
	}
}

func FuzzReadSchema(f *testing.F) {
	for _, text := range unusualSchemas {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := ReadSchema(text)
		if err != nil {
			return
		}
		if _, err := proto.Marshal(got); err != nil {
			t.Errorf("the schema cannot be encoded: %v", err)
		}
		if want := new(schemav1.Schema); protojson.Unmarshal([]byte(text), want) == nil && !proto.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
