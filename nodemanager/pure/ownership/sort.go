package ownership

import (
	"bytes"
	"slices"
)

// sortByID sorts objects, so that effects do not depend on map order.
func sortByID(objects []*Object) {
	slices.SortFunc(objects, func(a, b *Object) int { return bytes.Compare(a.ID[:], b.ID[:]) })
}
