package mobula

import (
	"encoding/binary"
	"fmt"
	"math"

	"github.com/mobula-dev/mobula/clients/go/mobula/internal/codec"
)

// Tensor is an array of numbers or bools with any number of dimensions, like a NumPy array. A one-dimensional Tensor
// can also be sent and read as a slice.
type Tensor = codec.Tensor

// Element lists the element types of TensorOf and Elements. If a Tensor has a DType that Go lacks, such as float16,
// read its elements from Data.
type Element interface {
	bool | int8 | uint8 | int16 | uint16 | int32 | uint32 | int64 | uint64 | float32 | float64 | complex64 | complex128
}

// dtypeOf returns the type of elements.
func dtypeOf[T Element]() codec.DType {
	var zero T
	switch any(zero).(type) {
	case bool:
		return codec.Bool
	case int8:
		return codec.Int8
	case uint8:
		return codec.Uint8
	case int16:
		return codec.Int16
	case uint16:
		return codec.Uint16
	case int32:
		return codec.Int32
	case uint32:
		return codec.Uint32
	case int64:
		return codec.Int64
	case uint64:
		return codec.Uint64
	case float32:
		return codec.Float32
	case float64:
		return codec.Float64
	case complex64:
		return codec.Complex64
	default:
		return codec.Complex128
	}
}

// TensorOf returns a Tensor with the given elements in row-major order. The shape lists the outermost dimension first.
// Without a shape, the Tensor has one dimension. TensorOf panics if the shape does not match the number of elements.
func TensorOf[T Element](elements []T, shape ...int) Tensor {
	if len(shape) == 0 {
		shape = []int{len(elements)}
	}
	count := 1
	for _, n := range shape {
		if n < 0 || n > 0 && count > math.MaxInt/n {
			panic(fmt.Sprintf("mobula.TensorOf: shape %v", shape))
		}
		count *= n
	}
	if count != len(elements) {
		panic(fmt.Sprintf("mobula.TensorOf: %d elements for shape %v, which has %d", len(elements), shape, count))
	}
	data, err := binary.Append(nil, binary.LittleEndian, elements)
	if err != nil { // all elements have a size
		panic(fmt.Sprintf("mobula.TensorOf: %v", err))
	}
	return Tensor{DType: dtypeOf[T](), Shape: shape, Data: data}
}

// Elements returns the elements of a Tensor in row-major order. It fails if they are not of type T.
func Elements[T Element](t Tensor) ([]T, error) {
	want := dtypeOf[T]()
	if t.DType != want && len(t.Data) > 0 {
		return nil, fmt.Errorf("the elements of the tensor are %v, not %v", t.DType, want)
	}
	out := make([]T, len(t.Data)/want.Size())
	if _, err := binary.Decode(t.Data, binary.LittleEndian, out); err != nil {
		return nil, fmt.Errorf("read the elements of a tensor: %w", err)
	}
	return out, nil
}
