package tsgen

import (
	"strconv"
	"strings"
)

// lineMax is biome's default line length. A tab counts as two columns.
const lineMax = 80

func width(line string) int { return len([]rune(line)) + strings.Count(line, "\t") }

// signature is a type argument: a function type, a parameter list or a name.
type signature struct {
	params []string
	result string
	list   bool
	name   string
}

// text returns the type on one line.
func (s signature) text() string {
	switch {
	case s.name != "":
		return s.name
	case s.list:
		return "[" + strings.Join(s.params, ", ") + "]"
	default:
		return "(" + strings.Join(s.params, ", ") + ") => " + s.result
	}
}

// lines returns the type at an indentation, with a line for each parameter if it is too long.
func (s signature) lines(indent, after string) string {
	if line := indent + s.text() + after; width(line) <= lineMax || len(s.params) == 0 {
		return line + "\n"
	}
	open, end := "(", ") => "+s.result
	if s.list {
		open, end = "[", "]"
	}
	var b strings.Builder
	b.WriteString(indent + open + "\n")
	for _, p := range s.params {
		b.WriteString(indent + "\t" + p + ",\n")
	}
	b.WriteString(indent + end + after + "\n")
	return b.String()
}

// generic writes a call with type arguments. If there are no properties and the call fits on one line, its argument is
// just the name. Otherwise its argument is an object.
func (f *file) generic(before string, args []signature, name string, properties []string, last string) {
	var texts []string
	for _, a := range args {
		texts = append(texts, a.text())
	}
	head := before + "<" + strings.Join(texts, ", ") + ">("
	if line := head + name + ");"; len(properties) == 0 && last == "" && width(line) <= lineMax {
		f.p("%s", line)
		return
	}
	if name != "" {
		properties = append([]string{"name: " + name}, properties...)
	}
	if last != "" {
		properties = append(properties, last)
	}
	if width(head+"{") <= lineMax {
		f.p("%s{", head)
	} else {
		f.p("%s<", before)
		for i, a := range args {
			after := ","
			if i == len(args)-1 {
				after = ""
			}
			f.body.WriteString(a.lines("\t", after))
		}
		f.p(">({")
	}
	for _, p := range properties {
		f.p("\t%s,", broken("\t", p))
	}
	f.p("});")
}

// broken returns a property, with a line for each part of its value if it is too long.
func broken(indent, property string) string {
	if width(indent+property+",") <= lineMax {
		return property
	}
	key, value, _ := strings.Cut(property, ": ")
	open, inner, end := value[:1], value[1:len(value)-1], value[len(value)-1:]
	if open != "[" && open != "{" {
		return property
	}
	var b strings.Builder
	b.WriteString(key + ": " + open + "\n")
	for _, part := range split(strings.TrimSpace(inner)) {
		b.WriteString(indent + "\t" + broken(indent+"\t", part) + ",\n")
	}
	b.WriteString(indent + end)
	return b.String()
}

// split splits a list at its commas, but not within brackets.
func split(text string) []string {
	var out []string
	depth, start := 0, 0
	for i, r := range text {
		switch r {
		case '[', '(', '{':
			depth++
		case ']', ')', '}':
			depth--
		case ',':
			if depth == 0 {
				out = append(out, text[start:i])
				start = i + 2
			}
		}
	}
	return append(out, text[start:])
}

// object formats an object literal that follows a key. The argument key is the number of columns that the key takes.
func object(indent string, properties []string, key int) string {
	line := "{ " + strings.Join(properties, ", ") + " }"
	if width(indent+line)+key <= lineMax {
		return line
	}
	var b strings.Builder
	b.WriteString("{\n")
	for _, p := range properties {
		b.WriteString(indent + "\t" + broken(indent+"\t", p) + ",\n")
	}
	b.WriteString(indent + "}")
	return b.String()
}

// member writes an interface member whose type is generic, with a function type as its argument.
func (f *file) member(before string, s signature) {
	if line := before + "<" + s.text() + ">;"; width(line) <= lineMax {
		f.p("%s", line)
		return
	}
	f.p("%s<", before)
	f.body.WriteString(s.lines("\t\t", ""))
	f.p("\t>;")
}

// property returns a member of an interface with a plain type.
func property(before, typ string) string {
	line := before + " " + typ + ";"
	if width(line) <= lineMax {
		return line
	}
	if open := strings.IndexByte(typ, '<'); open > 0 && strings.HasSuffix(typ, ">") {
		return before + " " + typ[:open+1] + "\n\t\t" + typ[open+1:len(typ)-1] + "\n\t>;"
	}
	if parts := strings.Split(typ, " | "); len(parts) > 1 {
		return before + "\n\t\t| " + strings.Join(parts, "\n\t\t| ") + ";"
	}
	return line
}

// statement writes a call on one line if it fits, and else with a line for each argument.
func (f *file) statement(before string, args []string, after string) {
	if line := before + strings.Join(args, ", ") + after; width(line) <= lineMax {
		f.p("%s", line)
		return
	}
	f.p("%s", before)
	for _, a := range args {
		f.p("\t%s,", a)
	}
	f.p("%s", after)
}

// doc writes a comment, if there is one.
func (f *file) doc(indent, text string) {
	if text != "" {
		f.body.WriteString(comment(indent, text))
	}
}

// comment returns text as a JSDoc comment.
func comment(indent, text string) string {
	text = strings.ReplaceAll(strings.Trim(text, "\n"), "*/", "* /")
	if !strings.Contains(text, "\n") {
		return indent + "/** " + strings.TrimSpace(text) + " */\n"
	}
	var b strings.Builder
	b.WriteString(indent + "/**\n")
	for line := range strings.SplitSeq(text, "\n") {
		b.WriteString(strings.TrimRight(indent+" * "+line, " ") + "\n")
	}
	b.WriteString(indent + " */\n")
	return b.String()
}

// quote returns text as a TypeScript string literal.
func quote(text string) string {
	if strings.Contains(text, `"`) && !strings.ContainsAny(text, `'\`) {
		return "'" + text + "'"
	}
	return strconv.Quote(text)
}
