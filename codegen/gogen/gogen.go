// Package gogen writes Go stubs from the model of a package.
//
// The output is meant to be read, and should look hand-written. Declarations are sorted by name, and keep the doc
// comments and parameter names of the source. The output is deterministic: the same model gives the same bytes.
package gogen

import (
	"bytes"
	"fmt"
	"go/format"
	"strconv"
	"strings"

	"github.com/mobula-dev/mobula/codegen/model"
)

// The import paths of the packages that generated code uses.
const (
	mobulaPath = "github.com/mobula-dev/mobula/clients/go/mobula"
	stubPath   = mobulaPath + "/stub"
)

// Config holds the settings for one generated file.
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
	if len(m.Functions)+len(m.Actors)+len(m.Setups) == 0 && len(m.Codecs)+len(m.Registered) > 0 {
		f.typeRegistration()
		return f.bytes()
	}
	f.stubs()
	f.typeRegistration()
	f.setups()
	if len(m.Functions)+len(m.Actors) > 0 {
		f.registration()
		f.guards()
	}
	if cfg.Schema != "" {
		f.p("")
		f.say("init registers the package's schema, which a cluster keeps with the job and compares with the stubs " +
			"of callers in other languages.")
		f.p("func init() {\n%s(%q, %s)\n}", f.stub("Schema"), m.Path, lines(cfg.Schema))
	}
	return f.bytes()
}

// lines returns a Go literal for a multi-line string.
func lines(text string) string {
	if strconv.CanBackquote(strings.ReplaceAll(text, "\n", "")) {
		return "`\n" + text + "\n`"
	}
	return strconv.Quote(text)
}

// Takeover returns a file whose init function hands the process over to the runtime, if the process was started as a
// worker or a node. If tested is not empty, the file imports that package, so that the package's init functions run
// first. If cgo is true, the file imports "C", because the go command compiles cgo files last.
func Takeover(pkg, tested string, cgo bool, cfg Config) ([]byte, error) {
	f := newFile(&model.Package{Name: pkg}, cfg)
	f.blank, f.cgo = tested, cgo
	f.say("init runs after all other init functions of this program, because this file's name sorts last. " +
		"In a process that was started as a worker or a node, it does not return, so main and the tests do not run.")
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
	// blank is a package to import for its side effects.
	blank string
	// cgo is true if the file has to use cgo.
	cgo bool
	// funcs is the name of the variable that holds the registered functions and classes. fields maps their IDs to its
	// field names.
	funcs  string
	fields map[string]string
	// language is the language that the file calls, if that is not Go. In that case about and doc are the package's
	// documentation.
	language, about, doc string
}

func newFile(m *model.Package, cfg Config) *file {
	f := &file{
		cfg: cfg, model: m, imports: map[string]string{}, packages: map[string]string{}, fields: map[string]string{},
	}
	f.names = reserved(m, cfg.Scope)
	f.funcs = f.names.fresh("mobulaFuncs")
	return f
}

// p writes a line.
func (f *file) p(format string, args ...any) { fmt.Fprintf(&f.body, format+"\n", args...) }

// commentWidth is the column at which the generator's own comments are wrapped.
const commentWidth = 110

// say writes the generator's own text as a wrapped comment.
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

// comment copies a comment from the source, and keeps its line breaks.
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
	// go generate sets the build tag generate, so the constraint !generate hides this file from it. Otherwise go
	// generate would fail if the generator removed a file that it had already listed.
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
		b.WriteString("import \"C\" // files that use cgo are compiled last\n\n")
	}
	f.writeImports(&b)
	b.Write(f.body.Bytes())
	out, err := format.Source(b.Bytes())
	if err != nil {
		return nil, fmt.Errorf("format the generated file of package %s: %w", f.model.Name, err)
	}
	return out, nil
}
