package wire_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	_ "github.com/mobula-dev/mobula/gen/mobula/v1"
)

type fastMessage interface {
	proto.Message
	MarshalVT() ([]byte, error)
	UnmarshalVT(data []byte) error
}

// gRPC marshals by reflection and sessions use the generated code, so each must read the messages of the other.
func TestGeneratedCodeAgreesWithReflection(t *testing.T) {
	t.Parallel()
	compared := 0
	protoregistry.GlobalTypes.RangeMessages(func(kind protoreflect.MessageType) bool {
		for seed := range uint64(20) {
			want, ok := kind.New().Interface().(fastMessage)
			if !ok {
				break
			}
			compared++
			fillMessage(want.ProtoReflect(), rand.New(rand.NewPCG(seed, 0)), 2)
			data, err := want.MarshalVT()
			if got := kind.New().Interface(); err != nil || proto.Unmarshal(data, got) != nil ||
				!proto.Equal(got, want) {
				t.Errorf("%T: %v was encoded as %v (%v)", want, want, got, err)
			}
			if got, ok := kind.New().Interface().(fastMessage); !ok || got.UnmarshalVT(data) != nil ||
				!proto.Equal(got, want) {
				t.Errorf("%T: %v was decoded as %v", want, want, got)
			}
		}
		return true
	})
	if compared == 0 {
		t.Error("no message was compared")
	}
}

// fillMessage sets an unknown field, and about half of the fields that are not maps.
func fillMessage(m protoreflect.Message, r *rand.Rand, depth int) {
	m.SetUnknown(protowire.AppendVarint(protowire.AppendTag(nil, 9999, protowire.VarintType), r.Uint64()))
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		switch field := fields.Get(i); {
		case depth == 0 || field.IsMap() || r.IntN(2) == 0:
		case field.IsList():
			list := m.Mutable(field).List()
			for range 2 {
				list.Append(randomValue(list.NewElement(), r, depth))
			}
		default:
			m.Set(field, randomValue(m.NewField(field), r, depth))
		}
	}
}

func randomValue(zero protoreflect.Value, r *rand.Rand, depth int) protoreflect.Value {
	text, number := strings.Repeat("é", 50*r.IntN(3)), r.Uint64()>>r.IntN(64)
	switch v := zero.Interface().(type) {
	case protoreflect.Message:
		fillMessage(v, r, depth-1)
	case string:
		return protoreflect.ValueOfString(text)
	case []byte:
		return protoreflect.ValueOfBytes([]byte(text))
	case bool:
		return protoreflect.ValueOfBool(true)
	case int32:
		return protoreflect.ValueOfInt32(int32(number))
	case int64:
		return protoreflect.ValueOfInt64(int64(number))
	case uint32:
		return protoreflect.ValueOfUint32(uint32(number))
	case uint64:
		return protoreflect.ValueOfUint64(number)
	}
	return zero
}
