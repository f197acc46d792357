package service

import (
	"bytes"
	"slices"
)

// sortedIDs returns the keys of m in order, so that behaviour does not depend on the map's order.
func sortedIDs[K ~[16]byte, V any](m map[K]V) []K {
	keys := make([]K, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, func(a, b K) int { return bytes.Compare(a[:], b[:]) })
	return keys
}

// exitsMax is how many exited workers, and how many dead actors, are kept for listings.
const exitsMax = 1000 // limits.md: exits

// appendBounded appends v to list. If the list has exitsMax entries, it first drops the oldest tenth.
func appendBounded[T any](list []T, v T) []T {
	if len(list) >= exitsMax {
		list = append(list[:0], list[exitsMax/10:]...)
	}
	return append(list, v)
}

// without removes t from list, and keeps the order. Its cost depends only on the number of entries before t, which is
// usually small.
func without[T any](list []*T, t *T) []*T {
	i := slices.Index(list, t)
	if i < 0 {
		return list
	}
	copy(list[1:], list[:i])
	list[0] = nil
	return list[1:]
}

// mustEncode encodes a message that the node has built.
func mustEncode(m interface{ MarshalVT() ([]byte, error) }) []byte {
	encoded, err := m.MarshalVT()
	if err != nil {
		panic("invariant: encode a message: " + err.Error())
	}
	return encoded
}
