package service

import (
	"bytes"
	"slices"

	"github.com/mobula-dev/mobula/internal/id"
)

// sortedIDs returns the keys of m in order, so that behaviour does not depend on the map's order.
func sortedIDs[K id.Actor | id.Worker, V any](m map[K]V) []K {
	keys := make([]K, 0, len(m))
	for k := range m {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, func(a, b K) int { return bytes.Compare(a[:], b[:]) })
	return keys
}

// exitsMax is how many exited workers, and how many dead actors, are kept for listings.
const exitsMax = 1000

// appendBounded appends v to list. If the list has exitsMax entries, it first drops the oldest tenth.
func appendBounded[T any](list []T, v T) []T {
	if len(list) >= exitsMax {
		list = append(list[:0], list[exitsMax/10:]...)
	}
	return append(list, v)
}

// without removes t from list. It is fastest when t is the first entry, which is the usual case.
func without[T any](list []*T, t *T) []*T {
	if len(list) > 0 && list[0] == t {
		list[0] = nil
		return list[1:]
	}
	return slices.DeleteFunc(list, func(x *T) bool { return x == t })
}

// mustEncode encodes a message that the node has built.
func mustEncode(m interface{ MarshalVT() ([]byte, error) }) []byte {
	encoded, err := m.MarshalVT()
	if err != nil {
		panic("invariant: encode a message: " + err.Error())
	}
	return encoded
}
