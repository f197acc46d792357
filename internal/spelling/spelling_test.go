package spelling

import (
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestNearestFindsWhatWasMeant(t *testing.T) {
	t.Parallel()
	names := []string{"cpu", "gpu", "label", "max_restarts", "max_retries", "memory", "retry_errors", "NewTill"}
	for word, want := range map[string]string{
		"max_retry":                 "max_retries",
		"Max-Retries":               "max_retries",
		"cpus":                      "cpu",
		"memroy":                    "memory",
		"mem":                       "",
		"lables":                    "label",
		"maxretries":                "max_retries",
		"retry_exceptions":          "",
		"newtil":                    "NewTill",
		"x":                         "",
		"":                          "",
		"colour":                    "",
		strings.Repeat("cpu", 1000): "",
	} {
		if got := Nearest(word, names); got != want {
			t.Errorf("Nearest(%.20q) = %q, want %q", word, got, want)
		}
	}
}

// slowDistance is distance by its definition.
func slowDistance(a, b string) int {
	switch {
	case a == "":
		return len(b)
	case b == "":
		return len(a)
	case a[0] == b[0]:
		return slowDistance(a[1:], b[1:])
	default:
		return 1 + min(slowDistance(a[1:], b), slowDistance(a, b[1:]), slowDistance(a[1:], b[1:]))
	}
}

func TestDistanceIsTheLeastNumberOfEdits(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		word := rapid.StringMatching(`[abc]{0,6}`)
		a, b := word.Draw(t, "a"), word.Draw(t, "b")
		if got, want := distance(a, b), slowDistance(a, b); got != want {
			t.Errorf("distance(%q, %q) = %d, want %d", a, b, got, want)
		}
	})
}
