package supervisor

import (
	"bytes"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/mobula-dev/mobula/internal/logdir"
)

// recordSeparator begins the lines that earlier versions of package logdir wrote for its readers.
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

// textFilter turns the output of an entrypoint into the text of its log. It runs in the supervisor, so that an offset
// means the same in the copies of all owners.
type textFilter struct {
	incomplete []byte // the start of a character or of a mark, whose end has not arrived
	inLine     bool   // the last line has no end yet
}

// convert returns valid UTF-8. It indents the lines that a reader would take for marks of package logdir.
func (f *textFilter) convert(output []byte) string {
	output = slices.Concat(f.incomplete, output)
	n := WholeCharacters(output)
	last := bytes.LastIndexByte(output, '\n') + 1
	//nolint:gocritic // The line may become a mark.
	if (last > 0 || !f.inLine) && strings.HasPrefix(logdir.MarkPrefix, string(output[last:])) {
		n = last
	}
	f.incomplete = slices.Clone(output[n:])
	text := ToText(output[:n])
	for _, prefix := range []string{logdir.MarkPrefix, recordSeparator} {
		if text = strings.ReplaceAll(text, "\n"+prefix, "\n "+prefix); strings.HasPrefix(text, prefix) && !f.inLine {
			text = " " + text
		}
	}
	if text != "" {
		f.inLine = !strings.HasSuffix(text, "\n")
	}
	return text
}

// rest returns the end of the text.
func (f *textFilter) rest() string { return ToText(f.incomplete) }
