package kernel

import (
	"bytes"
	"slices"
)

// SortedIDs returns the keys of m in order, so that behaviour does not depend on the map's order.
func SortedIDs[K ~[16]byte, V any](m map[K]V) []K {
	keys := make([]K, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, func(a, b K) int { return bytes.Compare(a[:], b[:]) })
	return keys
}

// ExitsMax is how many exited workers, and how many dead actors, are kept for listings.
const ExitsMax = 1000 // limits.md: exits

// AppendBounded appends v to list. If the list has ExitsMax entries, it first drops the oldest tenth.
func AppendBounded[T any](list []T, v T) []T {
	if len(list) >= ExitsMax {
		list = append(list[:0], list[ExitsMax/10:]...)
	}
	return append(list, v)
}

// Without removes t from list, and keeps the order. Its cost depends only on the number of entries before t, which is
// usually small.
func Without[T any](list []*T, t *T) []*T {
	i := slices.Index(list, t)
	if i < 0 {
		return list
	}
	copy(list[1:], list[:i])
	list[0] = nil
	return list[1:]
}
