package client

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// ignoreList has patterns in the syntax of .gitignore. The last pattern that matches a path decides.
// The Python client has the same syntax in _runtime_env/ignore.py.
type ignoreList []pattern

type pattern struct {
	prefix           string           // the directory of the pattern's file; empty, or ends with a slash
	segments         []*regexp.Regexp // nil stands for "**"
	negated, dirOnly bool
}

func parseIgnore(prefix string, lines []string) (list ignoreList) {
	for _, line := range lines {
		if line = trimPattern(line); line == "" || line[0] == '#' {
			continue
		}
		p := pattern{prefix: prefix}
		line, p.negated = strings.CutPrefix(line, "!")
		if line, p.dirOnly = strings.CutSuffix(line, "/"); !strings.Contains(line, "/") {
			line = "**/" + line
		}
		var ok bool
		if p.segments, ok = parseGlob(strings.TrimPrefix(line, "/")); ok { // A malformed pattern matches nothing.
			list = append(list, p)
		}
	}
	return list
}

// trimPattern removes the white space around a pattern, except for an escaped space. Git would keep an indentation.
func trimPattern(line string) string {
	line = strings.TrimLeftFunc(line, unicode.IsSpace)
	trimmed := strings.TrimSpace(line)
	backslashes := len(trimmed) - len(strings.TrimRight(trimmed, `\`))
	return line[:min(len(line), len(trimmed)+backslashes%2)]
}

// parseGlob translates each part of a glob between slashes.
func parseGlob(glob string) (segments []*regexp.Regexp, ok bool) {
	const star = ".*"
	var expression string
	for glob += "/"; glob != ""; {
		element := firstElement.FindString(glob)
		glob = glob[len(element):]
		switch element {
		case "*":
			expression += star
		case "?":
			expression += "."
		case "[":
			if element, glob, ok = parseSet(glob); !ok {
				return nil, false
			}
			expression += element
		case "/", `\/`:
			segment, err := regexp.Compile("(?s)^" + expression + "$")
			if escapesNothing := element != "/" && glob == ""; err != nil || escapesNothing {
				return nil, false
			}
			if len(expression) > len(star) && strings.ReplaceAll(expression, star, "") == "" {
				segment = nil
			}
			segments, expression = append(segments, segment), ""
		default:
			expression += literal(lastRune(element))
		}
	}
	return segments, true
}

var (
	// firstElement matches one character, which may be escaped.
	firstElement = regexp.MustCompile(`(?s)^\\?.`)
	// firstMember matches a class, a character or a range between brackets. It captures the class, or the two ends.
	firstMember = regexp.MustCompile(`(?s)^(?:(\[:[^\]]*:\])|(\\.|[^\\])(?:-(\\.|[^\\\]]))?)`)
)

// parseSet translates the set that follows a "[", and returns the text after it.
func parseSet(glob string) (set, rest string, ok bool) {
	var negation, members string
	if strings.HasPrefix(glob, "!") || strings.HasPrefix(glob, "^") {
		negation, glob = "^", glob[1:]
	}
	for members == "" || !strings.HasPrefix(glob, "]") {
		m := firstMember.FindStringSubmatch(glob)
		switch {
		case m == nil:
			return "", "", false
		case m[1] != "":
			members += m[1]
		default: // A reversed range has only its first character.
			low, high := lastRune(m[2]), lastRune(cmp.Or(m[3], m[2]))
			members += literal(low) + "-" + literal(max(low, high))
		}
		glob = glob[len(m[0]):]
	}
	return "[" + negation + members + "]", glob[1:], true
}

func lastRune(text string) rune {
	r, _ := utf8.DecodeLastRuneInString(text)
	return r
}

// literal returns the regular expression for a character, inside or outside a set.
func literal(r rune) string { return fmt.Sprintf(`\x{%x}`, r) }

// ignores reports whether the list leaves a path out.
func (l ignoreList) ignores(name string, isDir bool) bool {
	for _, p := range slices.Backward(l) {
		if (isDir || !p.dirOnly) && matches(p.segments, strings.Split(strings.TrimPrefix(name, p.prefix), "/")) {
			return !p.negated
		}
	}
	return false
}

// matches reports whether the segments of a path match those of a pattern. A final "**" needs at least one segment,
// and any other needs none.
func matches(pattern []*regexp.Regexp, name []string) bool {
	switch {
	case len(pattern) == 0 || len(name) == 0:
		return len(pattern) == len(name)
	case pattern[0] == nil:
		return len(pattern) == 1 || matches(pattern[1:], name) || matches(pattern, name[1:])
	default:
		return pattern[0].MatchString(name[0]) && matches(pattern[1:], name[1:])
	}
}
