package supervisor

import (
	"slices"
	"strings"
	"unicode/utf8"
)

// recordSeparator begins the lines that package logdir writes for its readers.
const recordSeparator = "\x1e"

// WholeCharacters returns the length of b without the incomplete character that it may end with.
func WholeCharacters(b []byte) int {
	for i := len(b) - 1; i >= max(0, len(b)-utf8.UTFMax); i-- {
		if utf8.RuneStart(b[i]) {
			if utf8.FullRune(b[i:]) {
				break
			}
			return i
		}
	}
	return len(b)
}

// ToText replaces the bytes that are not UTF-8.
func ToText(b []byte) string { return strings.ToValidUTF8(string(b), string(utf8.RuneError)) }

// textFilter turns the output of an entrypoint into the text of its log. It runs in the supervisor, so that an offset means the same in
// the copies of all owners.
type textFilter struct {
	incomplete []byte // the start of a character whose end has not arrived
	inLine     bool   // the last line has no end yet
}

// convert returns valid UTF-8. It indents the lines that a reader would take for marks of package logdir.
func (f *textFilter) convert(output []byte) string {
	output = slices.Concat(f.incomplete, output)
	n := WholeCharacters(output)
	f.incomplete = slices.Clone(output[n:])
	text := strings.ReplaceAll(ToText(output[:n]), "\n"+recordSeparator, "\n "+recordSeparator)
	if strings.HasPrefix(text, recordSeparator) && !f.inLine {
		text = " " + text
	}
	if text != "" {
		f.inLine = !strings.HasSuffix(text, "\n")
	}
	return text
}

// rest returns the end of the text.
func (f *textFilter) rest() string { return ToText(f.incomplete) }
