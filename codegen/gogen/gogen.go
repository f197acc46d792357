// Package gogen writes Go stubs from the model of a package.
//
// The output is meant to be read. It has declarations in the order of their names, doc comments and parameter names from the source, and nothing that a
// person would not have written. It is deterministic: the same model gives the same bytes.
package gogen

import (
	"bytes"
	"fmt"
	"go/format"
	"strconv"
	"strings"

	"github.com/mobula-dev/mobula/codegen/model"
)

// Import paths of what generated code uses.
const (
	mobulaPath = "github.com/mobula-dev/mobula/clients/go/mobula"
	stubPath   = mobulaPath + "/stub"
)

// Config says what is to be written.
type Config struct {
	// Header is the first line.
	Header string
	// Build is the build constraint of the file, as an expression; empty for none.
	Build string
	// Scope has the identifiers that other files of the package declare.
	Scope map[string]bool
	// Schema is the package's schema as JSON, or empty. Only File uses it.
	Schema string
	// Contract is the contract that the stubs expect of their module. Only CrossLanguage uses it.
	Contract string
}

// File returns the file with the stubs of a package. An error is a bug in the generator: its output is not valid Go.
func File(m *model.Package, cfg Config) ([]byte, error) {
	f := newFile(m, cfg)
	f.stubs()
	f.registration()
	f.guards()
	if cfg.Schema != "" {
		f.p("")
		f.say("init registers the package's schema, which a cluster keeps with the job and compares with the stubs of callers in other languages.")
		f.p("func init() {\n%s(%q, %s)\n}", f.stub("Schema"), m.Path, lines(cfg.Schema))
	}
	return f.bytes()
}

// lines returns the literal of a text of several lines.
func lines(text string) string {
	if strconv.CanBackquote(strings.ReplaceAll(text, "\n", "")) {
		return "`\n" + text + "\n`"
	}
	return strconv.Quote(text)
}

// Takeover returns a file whose init function hands the process over to the runtime when it was started as a worker or a
// node. If tested is not empty, it is the import path of a package whose init functions have to come first; with cgo the file is one of those
// that use cgo, which the go command compiles last.
func Takeover(pkg, tested string, cgo bool, cfg Config) ([]byte, error) {
	f := newFile(&model.Package{Name: pkg}, cfg)
	f.blank, f.cgo = tested, cgo
	f.say("init is the last init function of this program: the name of this file puts it behind all others. In a process that was started as a worker or as a node it does not return: main, flags and tests are not for those.")
	f.p("func init() { %s.Takeover() }", f.use(stubPath, "stub"))
	return f.bytes()
}

// file is a file under construction.
type file struct {
	cfg   Config
	model *model.Package
	body  bytes.Buffer
	names names
	// imports are the local names of imported packages, by path.
	imports map[string]string
	// packages are the packages' own names, by path.
	packages map[string]string
	// blank is a package to import for its effects.
	blank string
	// cgo is true if the file has to use cgo.
	cgo bool
	// funcs is the variable that holds what is registered, and fields its fields by identity.
	funcs  string
	fields map[string]string
	// language is the language that the file calls, if that is not Go. In that case about and doc are the package's documentation.
	language, about, doc string
}

func newFile(m *model.Package, cfg Config) *file {
	f := &file{cfg: cfg, model: m, imports: map[string]string{}, packages: map[string]string{}, fields: map[string]string{}}
	f.names = reserved(m, cfg.Scope)
	f.funcs = f.names.fresh("mobulaFuncs")
	return f
}

// p writes a line.
func (f *file) p(format string, args ...any) { fmt.Fprintf(&f.body, format+"\n", args...) }

// commentWidth is how long lines of the file's own comments become.
const commentWidth = 110

// say writes the generator's own sentences as a comment.
func (f *file) say(format string, args ...any) {
	line := "//"
	for word := range strings.FieldsSeq(fmt.Sprintf(format, args...)) {
		if len(line)+1+len(word) > commentWidth && line != "//" {
			f.p("%s", line)
			line = "//"
		}
		line += " " + word
	}
	f.p("%s", line)
}

// comment writes text of the source as a comment.
func (f *file) comment(text string) {
	text = strings.TrimRight(text, "\n")
	if text == "" {
		return
	}
	for line := range strings.SplitSeq(text, "\n") {
		f.body.WriteString(strings.TrimRight("// "+line, " ") + "\n")
	}
}

// bytes puts the file together and formats it.
func (f *file) bytes() ([]byte, error) {
	var b bytes.Buffer
	b.WriteString(f.cfg.Header + "\n\n")
	// go generate sets the tag generate and reads only files that are built with it. It would stop at a file that it has listed and that
	// the generator removes.
	build := f.cfg.Build
	switch {
	case strings.Contains(build, "||"):
		build = "(" + build + ") && "
	case build != "":
		build += " && "
	}
	if f.language == "" {
		b.WriteString("//go:build " + build + "!generate\n\n")
	} else {
		about := file{}
		about.say("%s", f.about)
		about.source(f.doc)
		b.Write(about.body.Bytes())
	}
	fmt.Fprintf(&b, "package %s\n\n", f.model.Name)
	if f.cgo {
		b.WriteString("import \"C\" // files that use cgo are compiled behind all others\n\n")
	}
	f.writeImports(&b)
	b.Write(f.body.Bytes())
	out, err := format.Source(b.Bytes())
	if err != nil {
		return nil, fmt.Errorf("format the generated file of package %s: %w", f.model.Name, err)
	}
	return out, nil
}
