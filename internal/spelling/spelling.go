// Package spelling suggests the correct name for a misspelled one.
package spelling

import (
	"slices"
	"strings"
)

// wordMax limits the length of a word, because the work grows with the product of the lengths of two words.
const wordMax = 256

// Nearest returns the candidate with the smallest edit distance from word, if that distance is small for a word of that
// length. Otherwise it returns "". Among equally near candidates, it returns the first.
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

// NearestFunction is like Nearest for full names of functions, such as "import/path.Func". It ignores the directories,
// which most names have in common.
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
