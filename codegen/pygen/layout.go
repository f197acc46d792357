package pygen

import (
	"slices"
	"strconv"
	"strings"

	"github.com/mobula-dev/mobula/codegen/schema"
)

// lineMax is the default line length of ruff and black.
const lineMax = 88

// call writes a call, a decorator or a class header. If it does not fit on one line, each argument gets its own line.
func (f *file) call(indent, before string, args []string, after string) {
	layout(&f.body, indent, before, args, after)
}

func layout(b *strings.Builder, indent, before string, args []string, after string) {
	line := indent + before + "(" + strings.Join(args, ", ") + ")" + after
	if width(line) <= lineMax || len(args) == 0 {
		b.WriteString(line + "\n")
		return
	}
	b.WriteString(indent + before + "(\n")
	// The formatter adds no trailing comma after a single argument.
	if inner := indent + "    " + strings.Join(args, ", "); len(args) == 1 && !strings.HasPrefix(args[0], "*") {
		b.WriteString(inner + "\n")
	} else {
		for _, a := range args {
			b.WriteString(wrapped(indent+"    ", a, ","))
		}
	}
	b.WriteString(indent + ")" + after + "\n")
}

// signature writes the header of a function, and wraps it if it is too long.
func (f *file) signature(indent, name string, params []string, result string) {
	line := indent + "def " + name + "(" + strings.Join(params, ", ") + ") -> " + result + ":"
	if width(line) <= lineMax || len(params) == 0 {
		f.p("%s", line)
		return
	}
	f.p("%sdef %s(", indent, name)
	for _, p := range params {
		comma := ","
		f.body.WriteString(wrapped(indent+"    ", p, comma))
	}
	f.body.WriteString(wrapped(indent, ") -> "+result, ":"))
}

// annotation writes a field with its type, and its value if there is one.
func (f *file) annotation(indent, name, typ, value string) {
	after := ""
	if value != "" {
		after = " = " + value
	}
	f.body.WriteString(wrapped(indent, name+": "+typ, after))
}

// wrapped returns a line, broken inside its last brackets where it is too long.
func wrapped(indent, text, after string) string {
	if width(indent+text+after) <= lineMax || !strings.HasSuffix(text, "]") {
		return indent + text + after + "\n"
	}
	open, depth := len(text)-1, 0
	for ; open >= 0; open-- {
		switch text[open] {
		case ']':
			depth++
		case '[':
			depth--
		}
		if depth == 0 {
			break
		}
	}
	inner := text[open+1 : len(text)-1]
	var out strings.Builder
	out.WriteString(indent + text[:open+1] + "\n")
	if parts := split(inner); len(parts) == 1 || width(indent+"    "+inner) <= lineMax {
		out.WriteString(wrapped(indent+"    ", inner, ""))
	} else {
		for _, part := range parts {
			out.WriteString(wrapped(indent+"    ", part, ","))
		}
	}
	out.WriteString(indent + "]" + after + "\n")
	return out.String()
}

// split splits the arguments of a type.
func split(text string) []string {
	var out []string
	depth, start := 0, 0
	for i, r := range text {
		switch r {
		case '[':
			depth++
		case ']':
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

// width is how many columns a line has.
func width(line string) int { return len([]rune(line)) }

// doc writes a docstring, if there is one.
func (f *file) doc(indent, text string) {
	if text != "" {
		f.body.WriteString(docstring(indent, text))
	}
}

// docstring returns text as a docstring.
func docstring(indent, text string) string {
	text = strings.TrimRight(strings.ReplaceAll(text, "\t", "    "), " \n")
	text = strings.ReplaceAll(strings.ReplaceAll(text, `\`, `\\`), `"""`, `\"\"\"`)
	if strings.HasSuffix(text, `"`) {
		text = text[:len(text)-1] + `\"`
	}
	lines := strings.Split(strings.TrimLeft(text, " \n"), "\n")
	common := -1 // the common indentation of all lines after the first, which formatters remove
	for _, line := range lines[1:] {
		if rest := strings.TrimLeft(line, " "); rest != "" && (common < 0 || len(line)-len(rest) < common) {
			common = len(line) - len(rest)
		}
	}
	for i, line := range lines {
		if line = strings.TrimRight(line, " "); i > 0 && line != "" {
			line = indent + line[common:]
		}
		lines[i] = line
	}
	end := `"""`
	if len(lines) > 1 {
		end = "\n" + indent + end
	}
	return indent + `"""` + strings.Join(lines, "\n") + end + "\n"
}

// quote returns text as a Python string literal.
func quote(text string) string {
	quoted := strconv.Quote(text)
	if strings.Contains(text, `"`) && !strings.Contains(text, `'`) && !strings.Contains(text, `\`) {
		return "'" + strings.ReplaceAll(quoted[1:len(quoted)-1], `\"`, `"`) + "'"
	}
	return quoted
}

// keywords are the words that cannot be names.
var keywords = map[string]bool{
	"False":    true,
	"None":     true,
	"True":     true,
	"and":      true,
	"as":       true,
	"assert":   true,
	"async":    true,
	"await":    true,
	"break":    true,
	"class":    true,
	"continue": true,
	"def":      true,
	"del":      true,
	"elif":     true,
	"else":     true,
	"except":   true,
	"finally":  true,
	"for":      true,
	"from":     true,
	"global":   true,
	"if":       true,
	"import":   true,
	"in":       true,
	"is":       true,
	"lambda":   true,
	"nonlocal": true,
	"not":      true,
	"or":       true,
	"pass":     true,
	"raise":    true,
	"return":   true,
	"try":      true,
	"while":    true,
	"with":     true,
	"yield":    true,
}

// builtins are the names that generated annotations and declarations use, so they must not be shadowed.
var builtins = map[string]bool{
	"bool":        true,
	"bytes":       true,
	"classmethod": true,
	"complex":     true,
	"datetime":    true,
	"dict":        true,
	"field":       true,
	"float":       true,
	"int":         true,
	"list":        true,
	"np":          true,
	"object":      true,
	"str":         true,
	"stubs":       true,
	"timedelta":   true,
	"tuple":       true,
	"dataclass":   true,
	"annotations": true,
	"mobula":      true,
}

// word appends an underscore to a name that is a keyword.
func word(name string) string {
	if keywords[name] {
		return name + "_"
	}
	return name
}

// safe appends an underscore to a name that is a keyword or would shadow a name in builtins.
func safe(name string) string {
	if builtins[name] {
		return name + "_"
	}
	return word(name)
}

// class returns a class name that does not shadow a reserved name.
func class(name string) string {
	if name = word(schema.Pascal(name)); slices.Contains(reserved, name) {
		return name + "_"
	}
	return name
}
