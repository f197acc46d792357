package wire

import (
	"bytes"
	"math"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

type fastDecoder interface {
	proto.Message
	UnmarshalVT([]byte) error
	MarshalVT() ([]byte, error)
	MarshalToVT([]byte) (int, error)
}

// The generated decoders and encoders must agree with the protobuf library, also on truncated input.
func TestGeneratedDecodersAgreeWithReflection(t *testing.T) {
	t.Parallel()
	checked := 0
	protoregistry.GlobalTypes.RangeMessages(func(mt protoreflect.MessageType) bool {
		got, ok := mt.New().Interface().(fastDecoder)
		if !ok {
			return true
		}
		checked++
		for _, data := range sampleFields(mt.Descriptor()) {
			for end := range len(data) + 1 {
				proto.Reset(got)
				want := mt.New().Interface()
				err, wantErr := got.UnmarshalVT(data[:end]), proto.Unmarshal(data[:end], want)
				if (err == nil) != (wantErr == nil) || err == nil && !proto.Equal(got, want) {
					t.Errorf("%s from %x: got {%v}, %v; want {%v}, %v", mt.Descriptor().Name(), data[:end],
						got, err, want, wantErr)
				}
				if err == nil {
					checkEncoders(t, got)
				}
			}
		}
		return true
	})
	if checked == 0 {
		t.Error("no message has a generated decoder")
	}
}

func checkEncoders(t *testing.T, m fastDecoder) {
	t.Helper()
	want, _ := proto.Marshal(m)
	if got, err := m.MarshalVT(); err != nil || !bytes.Equal(got, want) {
		t.Errorf("MarshalVT of %T{%v}: got %x, %v; want %x", m, m, got, err, want)
	}
	buffer := make([]byte, len(want)+8)
	if n, err := m.MarshalToVT(buffer); err != nil || !bytes.Equal(buffer[:n], want) {
		t.Errorf("MarshalToVT of %T{%v}: got %x, %v; want %x", m, m, buffer[:n], err, want)
	}
}

// sampleFields returns encoded fields: two illegal tags, an unknown field, and values for the message's integers,
// strings and bytes.
func sampleFields(md protoreflect.MessageDescriptor) [][]byte {
	integer := func(number protowire.Number, value uint64) []byte {
		return protowire.AppendVarint(protowire.AppendTag(nil, number, protowire.VarintType), value)
	}
	samples := [][]byte{integer(0, 1), protowire.AppendTag(nil, 1, protowire.EndGroupType), integer(9999, 300)}
	for i := range md.Fields().Len() {
		switch f := md.Fields().Get(i); f.Kind() { //nolint:exhaustive // The other kinds are not sampled.
		case protoreflect.StringKind, protoreflect.BytesKind:
			samples = append(samples,
				protowire.AppendString(protowire.AppendTag(nil, f.Number(), protowire.BytesType), "text"))
		case protoreflect.BoolKind, protoreflect.EnumKind, protoreflect.Int32Kind, protoreflect.Int64Kind,
			protoreflect.Uint32Kind, protoreflect.Uint64Kind:
			samples = append(samples, integer(f.Number(), 300), integer(f.Number(), math.MaxUint64))
		}
	}
	return samples
}
