package codec

import (
	"strings"
	"unsafe"
)

// none is where empty slices point to.
var none [0]uint64

// own returns a copy of data that belongs to the result alone, aligned for any element type.
func (d *Decoder) own(data []byte) []byte {
	n := len(data)
	var b []byte
	switch {
	case n == 0:
		return unsafe.Slice((*byte)(unsafe.Pointer(&none)), 0)
	case n < 1<<10:
		words := make([]uint64, (n+7)/8)
		b = unsafe.Slice((*byte)(unsafe.Pointer(&words[0])), n)
	default:
		b = uncleared(n)
	}
	d.copyInto(b, data)
	return b
}

// text returns a copy of data as a string.
func (d *Decoder) text(data []byte) string {
	if len(data) < 1<<20 {
		return string(data)
	}
	return unsafe.String(unsafe.SliceData(d.own(data)), len(data)) // nobody else has the copy
}

// copyInto copies src to dst, which is as long.
func (d *Decoder) copyInto(dst, src []byte) {
	if d.copy == nil {
		copy(dst, src)
		return
	}
	d.copy(dst, src)
}

// uncleared returns n bytes, 1,024 at least, that hold anything: to clear what is copied over at once would cost half
// as much as the copy. strings.Builder is the standard library's way to such memory. Blocks of this size are aligned to
// eight bytes at least.
func uncleared(n int) []byte {
	var b strings.Builder
	b.Grow(n)
	b.WriteByte(0) // so that the string has an address
	return unsafe.Slice(unsafe.StringData(b.String()), n)
}
