package parse

import (
	"bytes"
	"context"
	"fmt"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/tools/go/packages"
)

// listing holds the go command's metadata for the matched packages and their dependencies.
type listing struct {
	// all has every package by its import path; tests are not in it.
	all map[string]*packages.Package
	// matched are the import paths of the packages that the patterns match, sorted.
	matched []string
	// tests has the files of the tests, by the import path of the tested package.
	tests map[string]*tests
	// reaching has the IDs of the packages, including test variants, that reach annotated code; see reach.
	reaching map[string]bool
	// annotates reports whether a package has annotated code, by import path; set once sources are parsed.
	annotates func(path string) bool
}

// tests are the tests of one package.
type tests struct {
	// internal and external are the test files of the package and of its _test package.
	internal, external []string
	// binary is the test binary.
	binary *packages.Package
	// importer is the external test package, if there is one.
	importer *packages.Package
}

// listMode asks for names, files and imports: nothing is compiled, and no types are loaded.
const listMode = packages.NeedName | packages.NeedFiles | packages.NeedImports | packages.NeedDeps | packages.NeedModule |
	packages.NeedForTest

// listPackages lists the packages. If it fails it adds problems.
func (r *run) listPackages(ctx context.Context) *listing {
	for _, pattern := range r.cfg.Patterns {
		if strings.HasSuffix(pattern, ".go") {
			dir := "./" + filepath.ToSlash(filepath.Dir(pattern))
			r.problems.add(token.Position{}, FileArgument, fmt.Sprintf("%s is a file", pattern),
				"stubs are generated for whole packages", "name the package, such as "+strings.TrimSuffix(dir, "/."))
		}
	}
	l := &listing{all: map[string]*packages.Package{}, tests: map[string]*tests{}, reaching: map[string]bool{}}
	if r.problems.any() {
		return l
	}
	roots, err := r.goList(ctx, nil)
	if err == nil && blocked(roots) {
		roots, err = r.goList(ctx, withoutGenerated(roots))
	}
	if err != nil {
		r.problems.add(token.Position{}, ListFailed, "the go command could not list the packages",
			driverPrefix.ReplaceAllString(oneLine(err.Error()), ""),
			"fix the errors that it reports and run mobula-gen again")
		return l
	}
	l.index(roots)
	r.checkList(l, roots)
	return l
}

// driverPrefix is the prefix that go/packages adds to the messages of the go command.
var driverPrefix = regexp.MustCompile(`^err: .*?: stderr: `)

// goList runs the go command; overlay replaces the content of files.
func (r *run) goList(ctx context.Context, overlay map[string][]byte) ([]*packages.Package, error) {
	return packages.Load(&packages.Config{
		Context: ctx, Mode: listMode, Dir: r.cfg.Dir, Env: r.cfg.Env, Tests: true, Overlay: overlay,
	}, r.cfg.Patterns...)
}

// blocked reports whether a package has an error, which a generated file may have caused.
func blocked(roots []*packages.Package) bool {
	found := false
	packages.Visit(roots, nil, func(p *packages.Package) { found = found || len(p.Errors) > 0 })
	return found
}

// withoutGenerated returns an overlay that reduces each generated file in the main module to its package clause.
func withoutGenerated(roots []*packages.Package) map[string][]byte {
	overlay := map[string][]byte{}
	seen := map[string]bool{}
	packages.Visit(roots, nil, func(p *packages.Package) {
		if p.Dir == "" || seen[p.Dir] || p.Module != nil && !p.Module.Main {
			return
		}
		seen[p.Dir] = true
		for _, name := range goFiles(p.Dir) {
			if path := filepath.Join(p.Dir, name); IsGenerated(name) && wasGenerated(path) {
				overlay[path] = []byte("package " + packageOf(p.Dir, name) + "\n")
			}
		}
	})
	return overlay
}

// packageOf returns the package name that a generated file must have. That is the name in the first other file of the
// same kind (test or not) in the directory. If there is no such file, it is a name that no other package has.
func packageOf(dir, name string) string {
	test := strings.HasSuffix(name, "_test.go")
	for _, n := range goFiles(dir) {
		if !IsGenerated(n) && (test || !strings.HasSuffix(n, "_test.go")) {
			if clause := clauseOf(filepath.Join(dir, n)); clause != "" {
				return clause
			}
		}
	}
	return "alone"
}

// clauseOf returns the name in the package clause of a file; empty if it has none.
func clauseOf(path string) string {
	f, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.PackageClauseOnly)
	if err != nil {
		return ""
	}
	return f.Name.Name
}

// wasGenerated reports whether a file is readable and has the header of a generated file.
func wasGenerated(path string) bool {
	b, err := os.ReadFile(path)
	return err == nil && HasHeader(b)
}

// HasHeader reports whether mobula-gen wrote the content. The header must be a whole line, and only line comments and
// empty lines may precede it.
func HasHeader(content []byte) bool {
	for line := range bytes.Lines(content) {
		line = bytes.TrimRight(line, "\r\n")
		switch {
		case string(line) == Header, string(line) == "#"+Header[len("//"):]:
			return true
		case len(line) > 0 && !bytes.HasPrefix(line, []byte("//")) && !bytes.HasPrefix(line, []byte("#")):
			return false
		}
	}
	return false
}

// index fills the listing.
func (l *listing) index(roots []*packages.Package) {
	packages.Visit(roots, nil, func(p *packages.Package) {
		if p.ForTest == "" && !isTestBinary(p) {
			l.all[p.PkgPath] = p
		}
	})
	for _, p := range roots {
		switch {
		case isTestBinary(p):
			l.testsOf(strings.TrimSuffix(p.PkgPath, ".test")).binary = p
		case p.ForTest == "":
			l.matched = append(l.matched, p.PkgPath)
		case p.PkgPath == p.ForTest:
			l.testsOf(p.ForTest).internal = testFiles(p.GoFiles)
		case p.PkgPath == p.ForTest+"_test":
			t := l.testsOf(p.ForTest)
			t.external, t.importer = testFiles(p.GoFiles), p
		}
	}
	slices.Sort(l.matched)
	l.matched = slices.Compact(l.matched)
}

func (l *listing) testsOf(path string) *tests {
	if l.tests[path] == nil {
		l.tests[path] = &tests{}
	}
	return l.tests[path]
}

// isTestBinary reports whether p is the main package that the go command generates for a test binary.
func isTestBinary(p *packages.Package) bool {
	return strings.HasSuffix(p.ID, ".test") && p.Name == "main" && p.ForTest == "" &&
		strings.HasSuffix(p.PkgPath, ".test")
}

// testFiles returns the test files in a list, except generated files.
func testFiles(files []string) []string {
	var out []string
	for _, f := range files {
		if strings.HasSuffix(f, "_test.go") && !IsGenerated(filepath.Base(f)) {
			out = append(out, f)
		}
	}
	return out
}

// own reports whether a package belongs to a main module rather than to a dependency.
func own(p *packages.Package) bool { return p != nil && p.Module != nil && p.Module.Main }

// checkList adds problems for packages that the go command could not find, and for packages that mobula-gen must not
// write to.
func (r *run) checkList(l *listing, roots []*packages.Package) {
	packages.Visit(roots, nil, func(p *packages.Package) {
		for _, e := range p.Errors {
			text := oneLine(e.Msg)
			switch {
			case strings.Contains(text, "import cycle not allowed"):
				r.problems.add(position(r.cfg.Dir, e.Pos), ImportCycle, "packages have an import cycle", text,
					"move the shared code into a third package")
			case len(p.GoFiles)+len(p.OtherFiles)+len(p.IgnoredFiles) == 0:
				r.problems.add(position(r.cfg.Dir, e.Pos), PackageMissing,
					fmt.Sprintf("package %s cannot be found", p.PkgPath), text,
					"correct the import, or fetch its module with go get")
			}
		}
	})
	for _, path := range l.matched {
		p := l.all[path]
		if !own(p) && !r.problems.any() {
			r.problems.add(token.Position{}, OutsideModule, fmt.Sprintf("package %s is not in the main module", path),
				"stubs are written beside the source, and a dependency's directory is not yours",
				"run mobula-gen in its own module")
		}
	}
	if len(l.matched) == 0 && !r.problems.any() {
		r.problems.add(token.Position{}, NothingMatched, "no packages match "+strings.Join(r.cfg.Patterns, " "),
			"the go command found no Go files there", "run mobula-gen in a module, or name its packages")
	}
}

// position parses "file:line:column". The column, or the line and the column, may be missing.
func position(dir, text string) token.Position {
	var p token.Position
	rest := text
	var numbers []int
	for len(numbers) < 2 {
		i := strings.LastIndexByte(rest, ':')
		if i < 0 {
			break
		}
		n, err := strconv.Atoi(rest[i+1:])
		if err != nil {
			break
		}
		numbers, rest = append(numbers, n), rest[:i]
	}
	switch len(numbers) {
	case 1:
		p.Line, p.Column = numbers[0], 1
	case 2:
		p.Line, p.Column = numbers[1], numbers[0]
	}
	if rest != "" && rest != "-" {
		p.Filename = rest
		if !filepath.IsAbs(rest) {
			p.Filename = filepath.Join(dir, rest)
		}
	}
	return p
}

// oneLine joins the lines of a message.
func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }

// reach reports whether a package or any of its dependencies has annotated code.
func (l *listing) reach(p *packages.Package) bool {
	if reached, ok := l.reaching[p.ID]; ok {
		return reached
	}
	l.reaching[p.ID] = false // stops import cycles, which only a broken listing has
	reached := l.annotates(p.PkgPath)
	if !own(p) {
		reached = slices.ContainsFunc(p.GoFiles, func(f string) bool { return filepath.Base(f) == StubFile })
	}
	for _, imported := range p.Imports {
		reached = reached || l.reach(imported)
	}
	l.reaching[p.ID] = reached
	return reached
}
