// Package smallsort sorts slices with little machine code.
//
// The compiler copies the algorithm of slices.SortFunc for each element type that is not a pointer. Each copy adds
// about 30 kB to every user's program, because that program contains a node. Use this package for such types, unless
// the sort is on the path of every task.
package smallsort

import "sort"

// Func sorts like slices.SortFunc, but it allocates and is slower.
func Func[E any](elements []E, compare func(a, b E) int) {
	sort.Slice(elements, func(i, j int) bool { return compare(elements[i], elements[j]) < 0 })
}
