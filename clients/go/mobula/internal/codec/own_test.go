package codec

import (
	"math/big"
	"reflect"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/mobula-dev/mobula/tests/framework/long"
)

// hoarder keeps the memory that it is read from, against the contract of encoding.BinaryUnmarshaler.
type hoarder struct{ Kept []byte }

func (h hoarder) MarshalBinary() ([]byte, error) { return h.Kept, nil }

func (h *hoarder) UnmarshalBinary(b []byte) error {
	h.Kept = b
	return nil
}

// overwrite fills all memory of a value with other bytes, as the next object in the same shared memory does.
func overwrite(v Encoded) {
	for _, part := range append([][]byte{v.Meta, v.Refs}, v.Buffers...) {
		for i := range part {
			part[i] = ^part[i]
		}
	}
}

// owned checks that a value stays what it is when the memory that it was read from changes.
func owned[T any](t *testing.T, v T) {
	t.Helper()
	enc := encode(t, v)
	stored := make([]byte, StoredSize(enc))
	if err := WriteStored(stored, enc); err != nil {
		t.Fatal(err)
	}
	opened, err := OpenStored(stored)
	if err != nil {
		t.Fatal(err)
	}
	got, err := decode[T](opened, Options{Copy: func(dst, src []byte) { copy(dst, src) }})
	if err != nil {
		t.Fatal(err)
	}
	before, err := decode[T](opened, Options{})
	if err != nil {
		t.Fatal(err)
	}
	overwrite(opened)
	for _, read := range []T{got, before} {
		if a, ok := any(read).(proto.Message); ok {
			if !proto.Equal(a, any(v).(proto.Message)) { //nolint:errcheck,forcetypeassert // it is the same type
				t.Errorf("a %T changed with the memory it was read from", v)
			}
		} else if !reflect.DeepEqual(read, v) {
			t.Errorf("a %T changed with the memory it was read from", v)
		}
	}
}

func TestWhatIsReadBelongsToTheReader(t *testing.T) {
	t.Parallel()
	long.UnderRace(t, "it copies megabytes for seconds")
	for _, n := range []int{3, 200, 5000, 1 << 20} {
		text := strings.Repeat("x", n)
		owned(t, text)
		owned(t, []byte(text))
		owned(t, blob(text))
		owned(t, thirds(n))
		owned(t, make([]bool, n))
		owned(t, make([]time.Duration, min(n, 1000)))
		owned(t, []string{text, text})
		owned(t, [][]byte{[]byte(text), nil, {}})
		owned(t, map[string][]int32{text: make([]int32, n)})
		owned(t, &pair[*[]float32]{First: new(make([]float32, n))})
		owned(t, Tensor{DType: Float16, Shape: []int{n, 1}, Data: make([]byte, 2*n)})
		owned(t, hoarder{[]byte(text)})
		owned(t, []hoarder{{[]byte(text)}})
		owned(t, new(big.Int).SetBytes([]byte(text)))
		owned(t, wrapperspb.Bytes([]byte(text)))
		owned(t, []any{
			text, []byte(text), thirds(n), map[string]any{text: thirds(n)},
			Tensor{DType: Uint8, Shape: []int{n}, Data: []byte(text)},
		})
	}
	owned(t, [1000]float64{1, 2, 3})
	owned(t, [5000]byte{1, 2, 3})
}
