package smallsort_test

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/mobula-dev/mobula/internal/smallsort"
)

func TestFuncSortsLikeTheStandardLibrary(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		got := rapid.SliceOf(rapid.String()).Draw(t, "words")
		want := slices.Sorted(slices.Values(got))
		smallsort.Func(got, strings.Compare)
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
