// Package spelling finds the name that somebody has probably meant.
package spelling

import (
	"slices"
	"strings"
)

// wordMax bounds the work, which grows with the product of two lengths.
const wordMax = 256

// Nearest returns the candidate that was probably meant by word: the one with the fewest edits, if they are few for a
// word of that length. It returns the empty string if none is near, and the first of several that are equally near.
func Nearest(word string, candidates []string) string {
	word = strings.ToLower(strings.ReplaceAll(word, "-", "_"))
	if len(word) > wordMax {
		return ""
	}
	best, least := "", (len(word)+2)/3+1
	for _, c := range candidates {
		if d := distance(word, strings.ToLower(c)); d < least {
			best, least = c, d
		}
	}
	return best
}

// distance returns the number of bytes to insert, delete or replace to get from a to b.
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			replaced := diagonal
			if a[i] != b[j] {
				replaced++
			}
			diagonal = row[j+1]
			row[j+1] = min(replaced, diagonal+1, row[j]+1)
		}
	}
	return row[len(b)]
}

// NearestFunction does the same for full names of functions, "import/path.Func". The directories, which most have in
// common, do not count.
func NearestFunction(name string, candidates []string) string {
	short := make([]string, len(candidates))
	for i, c := range candidates {
		short[i] = c[strings.LastIndexByte(c, '/')+1:]
	}
	if i := slices.Index(short, Nearest(name[strings.LastIndexByte(name, '/')+1:], short)); i >= 0 {
		return candidates[i]
	}
	return ""
}
