package docs

import (
	"strings"
	"testing"
)

// wordsMax limits the pages in docs/, counted as wc -w does.
const wordsMax = 110_000

func TestTheManualStaysWithinItsLimitOfWords(t *testing.T) {
	t.Parallel()
	words := 0
	for _, path := range documents(t) {
		if strings.HasPrefix(path, "docs/") {
			words += len(strings.Fields(read(t, path)))
		}
	}
	if words > wordsMax {
		t.Errorf(
			"docs/ has %d words, want at most %d: remove what another page, "+
				"a comment or an error message already says", words, wordsMax,
		)
	}
}
