package gateway

import (
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
)

// fill sets every field of a message, so that a field that is added to the schema is tested too. A list gets a full and
// an empty element.
func fill(t *testing.T, m protoreflect.Message) {
	t.Helper()
	for i := range m.Descriptor().Fields().Len() {
		field := m.Descriptor().Fields().Get(i)
		scalar, known := map[protoreflect.Kind]any{
			protoreflect.BoolKind:   true,
			protoreflect.StringKind: "a \"name\"\n</script> é,",
			protoreflect.BytesKind:  []byte{0xfb, 0xff, byte(i)},
			protoreflect.Int32Kind:  int32(-i - 1),
			protoreflect.Uint32Kind: uint32(i + 1),
			protoreflect.Int64Kind:  int64(1<<62 + i),
			protoreflect.Uint64Kind: uint64(i + 1),
		}[field.Kind()]
		switch {
		case known:
			m.Set(field, protoreflect.ValueOf(scalar))
		case field.Message() == nil:
			t.Fatalf("the test cannot fill %s", field.FullName())
		case field.IsList():
			fill(t, m.Mutable(field).List().AppendMutable().Message())
			m.Mutable(field).List().AppendMutable()
		default:
			fill(t, m.Mutable(field).Message())
		}
	}
}

func TestATaskStreamIsWrittenAsProtobufJSON(t *testing.T) {
	t.Parallel()
	full := new(mobulav1.GetTaskStreamResponse)
	fill(t, full.ProtoReflect())
	for _, want := range []*mobulav1.GetTaskStreamResponse{full, {}, {Lanes: []*mobulav1.TaskLane{{}}}} {
		text, err := Marshal(want)
		if err != nil {
			t.Fatal(err)
		}
		got := new(mobulav1.GetTaskStreamResponse)
		if err := protojson.Unmarshal(text, got); err != nil || !proto.Equal(got, want) {
			t.Errorf("%s is read as %v, %v; want %v", text, got, err, want)
		}
	}
}
