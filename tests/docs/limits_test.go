package docs

// The page on limits is the manual's one source of figures. testdata/limits.txt says where the code has each of them.
// A guide gives a figure as the text of a link to that page. The link's title has some words from the row's first cell:
//
//	[100 KiB](../reference/limits.md#calls-and-values "an inline value")

import (
	"fmt"
	"go/constant"
	"go/token"
	"go/types"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const limitsPage = "docs/reference/limits.md"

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

func TestThePageOnLimitsHasTheFiguresOfTheCode(t *testing.T) {
	t.Parallel()
	const file = "tests/docs/testdata/limits.txt"
	inCode, code := map[string][]float64{}, sources{}
	var key string
	for i, line := range strings.Split(read(t, file), "\n") {
		place, name, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch {
		case line == "" || place == "//":
		case line[0] != '\t':
			key = line
		case place == "unchecked":
			inCode[key] = append(inCode[key], figures(name)...)
		case place == "=":
			value, err := code.formula(t, name)
			if err != nil {
				t.Errorf("%s:%d: %v", file, i+1, err)
			}
			inCode[key] = append(inCode[key], value)
		default:
			value, err := valueOf(code.text(t, place), name)
			if err != nil {
				t.Errorf("%s:%d: %s: %v", file, i+1, place, err)
			}
			inCode[key] = append(inCode[key], value)
		}
	}
	distinct := func(values []float64) []float64 { return slices.Compact(slices.Sorted(slices.Values(values))) }
	for _, row := range limits(t) {
		key = row.section + ": " + row.what
		if got, want := distinct(row.figures), distinct(inCode[key]); !slices.Equal(got, want) {
			t.Errorf("the row %q has the figures %.10g, but %s finds %.10g", key, got, file, want)
		}
		delete(inCode, key)
	}
	for unknown := range inCode {
		t.Errorf("%s names the row %q, which %s lacks", file, unknown, limitsPage)
	}
}

// sources caches source code by the path of its file or its Go package.
type sources map[string]string

var sourceComment = regexp.MustCompile(`(?m)(^|\s)(//|#) .*`)

// text returns the code of a file or a Go package, without tests and line comments.
func (s sources) text(t *testing.T, place string) string {
	t.Helper()
	if text, ok := s[place]; ok {
		return text
	}
	pattern := place
	if path.Ext(place) == "" {
		pattern += "/*.go"
	}
	files, err := fs.Glob(os.DirFS(root), pattern)
	if err != nil {
		t.Fatal(err)
	}
	var text strings.Builder
	for _, file := range files {
		if !strings.HasSuffix(file, "_test.go") {
			text.WriteString(sourceComment.ReplaceAllString(read(t, file), ""))
		}
	}
	s[place] = text.String()
	return s[place]
}

var operand = regexp.MustCompile(`\{(\S+) ([^}]+)\}`)

// formula evaluates an expression whose operands have the form "{place name}".
func (s sources) formula(t *testing.T, text string) (float64, error) {
	t.Helper()
	for _, m := range operand.FindAllStringSubmatch(text, -1) {
		value, err := valueOf(s.text(t, m[1]), m[2])
		if err != nil {
			return 0, fmt.Errorf("%s: %w", m[1], err)
		}
		// The decimal point prevents an integer division.
		text = strings.ReplaceAll(text, m[0], fmt.Sprintf("%f", value))
	}
	return evaluate(text)
}

var (
	constantLine = regexp.MustCompile(`^\s*(?:export )?(?:const )?(\w+(?:, \w+)*)(?::? +\w+)? += ([^;\n]+)`)
	inSeconds    = strings.NewReplacer("time.Second", "1", "time.Minute", "60", "time.Hour", "3600", "second",
		"1", "minute", "60")
)

// valueOf evaluates the constant with a name. If the name is not an identifier, it is the code before an expression,
// or the code around it with "…" in its place.
func valueOf(code, name string) (float64, error) {
	var found []string
	before, behind, surrounded := strings.Cut(name, "…")
	for line := range strings.Lines(code) {
		_, after, ok := strings.Cut(line, before)
		if !ok || strings.HasPrefix(after, "=") { // The text "x =" also occurs in the comparison "x == 0".
			continue
		}
		if surrounded {
			if expression, _, closed := strings.Cut(after, behind); closed {
				found = append(found, expression)
			}
			continue
		}
		if !token.IsIdentifier(name) {
			found = append(found, after[:strings.IndexAny(after+"\n", ",)\n")])
		} else if d := constantLine.FindStringSubmatch(line); d != nil {
			names, values := strings.Split(d[1], ", "), strings.Split(d[2], ", ")
			if i := slices.Index(names, name); i >= 0 && len(names) == len(values) {
				found = append(found, values[i])
			}
		}
	}
	if len(found) != 1 {
		return 0, fmt.Errorf("%q has %d definitions, want 1", name, len(found))
	}
	value, err := evaluate(inSeconds.Replace(found[0]))
	if strings.HasSuffix(name, "_MS") {
		value /= 1000
	}
	return value, err
}

// evaluate returns the value of a constant expression in Go's syntax.
func evaluate(expression string) (float64, error) {
	result, err := types.Eval(token.NewFileSet(), nil, token.NoPos, expression)
	if err != nil {
		return 0, fmt.Errorf("evaluate %q: %w", expression, err)
	}
	value, _ := constant.Float64Val(result.Value)
	return value, nil
}
