package docs

// The page on limits is the manual's one source of figures, and tools/limits generates it from the code.
// A guide gives a figure as the text of a link to that page. The link's title has words from the row's first cell:
//
//	[100 KiB](../reference/limits.md#calls-and-values "an inline value")

import (
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const limitsPage = "docs/reference/limits.md"

// linkText matches a link, and captures its text.
var linkText = regexp.MustCompile(`\[([^\[\]]*)\]\([^)\s]+(?: "[^"]*")?\)`)

// limit is a row of the page on limits.
type limit struct {
	section string // the anchor of the heading above the row
	what    string // the first cell, without its markup
	figures []float64
}

func limits(t *testing.T) []limit {
	t.Helper()
	var rows []limit
	var section string
	plain := strings.NewReplacer("`", "", "*", "").Replace(linkText.ReplaceAllString(read(t, limitsPage), "$1"))
	for line := range strings.Lines(plain) {
		if strings.HasPrefix(line, "## ") {
			section = anchors(line)[0]
		}
		if cells := strings.Split(line, "|"); strings.HasPrefix(line, "| ") && cells[1] != " What " {
			rows = append(rows, limit{section, strings.TrimSpace(cells[1]), figures(cells[2])})
		}
	}
	return rows
}

var (
	numberWords = map[string]float64{
		"a":     1,
		"an":    1,
		"one":   1,
		"two":   2,
		"three": 3,
		"four":  4,
		"five":  5,
		"six":   6,
		"seven": 7,
		"eight": 8,
		"nine":  9,
		"ten":   10,
	}
	units = map[string]float64{
		"":       1,
		"%":      1,
		"kib":    1 << 10,
		"mib":    1 << 20,
		"gib":    1 << 30,
		"mb":     1e6,
		"second": 1,
		"minute": 60,
		"hour":   3600,
		"day":    86_400,
	}
	figure = regexp.MustCompile(`(-?\b\d+(?:[,.]\d+)*|\b(?:` +
		strings.Join(slices.Sorted(maps.Keys(numberWords)), "|") + `)\b)` +
		` ?(%|[kmg]ib|mb|second|minute|hour|day)?`)
)

// figures returns the numbers in a text. Sizes are in bytes, times are in seconds, and percentages are fractions.
func figures(text string) []float64 {
	var all []float64
	for _, m := range figure.FindAllStringSubmatch(strings.ToLower(text), -1) {
		number, unit := m[1], m[2]
		if unit == "" && slices.Contains([]string{"a", "an", "one"}, number) {
			continue
		}
		value, err := strconv.ParseFloat(strings.ReplaceAll(number, ",", ""), 64)
		if err != nil {
			value = numberWords[number]
		}
		if unit == "%" {
			value /= 100
		}
		all = append(all, value*units[unit])
	}
	return all
}

func TestFiguresAreReadWithTheirUnits(t *testing.T) {
	t.Parallel()
	got := figures("A job has 1,024 tasks of 2 KiB, and -9 or 95% for ten minutes, or an hour.")
	if want := []float64{1024, 2048, -9, 0.95, 600, 3600}; !slices.Equal(got, want) {
		t.Errorf("the figures are %v, want %v", got, want)
	}
}

var limitLink = regexp.MustCompile(`\[([^\[\]]*)\]\([./a-z]*limits\.md(?:#([a-z-]+))?(?: "([^"]*)")?\)`)

func TestTheGuidesGiveTheFiguresOfThePageOnLimits(t *testing.T) {
	t.Parallel()
	rows := limits(t)
	for _, document := range documents(t) {
		for _, l := range limitLink.FindAllStringSubmatch(read(t, document), -1) {
			text, section, title := l[1], l[2], l[3]
			var known []float64
			matches := 0
			for _, row := range rows {
				if row.section == section && strings.Contains(row.what, title) {
					known, matches = append(known, row.figures...), matches+1
				}
			}
			if title != "" && matches != 1 {
				t.Errorf("%s: the title of %s matches %d rows, want 1", document, l[0], matches)
			}
			if slices.ContainsFunc(figures(text), func(f float64) bool { return !slices.Contains(known, f) }) {
				t.Errorf("%s: %s has a figure that is not in its row of %s", document, l[0], limitsPage)
			}
		}
	}
}
