package parse

import (
	"context"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/tools/go/packages"
)

// checker type-checks the needed parts of packages. It checks each package once, and up to GOMAXPROCS packages at a
// time.
type checker struct {
	fset    *token.FileSet
	list    *listing
	sources map[string]*source
	// reduction removes the parts of a package that need not be checked.
	reduction *reduction
	// slots limits the goroutines that parse or check. A goroutine holds no slot while it waits for imports.
	slots chan struct{}
	files atomic.Int64

	mu    sync.Mutex
	nodes map[string]*node // by ID; guarded by mu

	docsOnce sync.Once
	docsOf   map[token.Pos]string // see docs

	catalogOnce sync.Once
	catalogOf   *catalog // see catalog
}

// node holds the result of checking one package.
type node struct {
	once sync.Once
	// The fields below are written only inside once.Do.
	pkg *types.Package
	// errs are the errors of the type checker. Most of them are harmless consequences of the reduction.
	errs []types.Error
}

func newChecker(fset *token.FileSet, list *listing, sources map[string]*source) *checker {
	return &checker{
		fset: fset, list: list, sources: sources, reduction: newReduction(sources),
		slots: make(chan struct{}, runtime.GOMAXPROCS(0)), nodes: map[string]*node{},
	}
}

// load checks packages, given by import path, with all that their declarations need.
func (c *checker) load(ctx context.Context, paths []string) {
	var wg sync.WaitGroup
	for _, path := range paths {
		wg.Go(func() { c.check(ctx, c.list.all[path]) })
	}
	wg.Wait()
}

// node returns the node of a package.
func (c *checker) node(id string) *node {
	c.mu.Lock()
	defer c.mu.Unlock()
	n := c.nodes[id]
	if n == nil {
		n = &node{}
		c.nodes[id] = n
	}
	return n
}

// check checks a package on first use, and returns its node. Waiting for imports cannot deadlock, because a listing
// with an import cycle has already been refused.
func (c *checker) check(ctx context.Context, meta *packages.Package) *node {
	n := c.node(meta.ID)
	n.once.Do(func() {
		if meta.PkgPath == "unsafe" {
			n.pkg = types.Unsafe
			return
		}
		files := c.parse(ctx, meta)
		imports := c.imports(ctx, meta, files)
		c.slots <- struct{}{}
		defer func() { <-c.slots }()
		c.files.Add(int64(len(files)))
		cfg := types.Config{
			Importer: imports, FakeImportC: true, IgnoreFuncBodies: true,
			Sizes: types.SizesFor("gc", runtime.GOARCH),
			Error: func(err error) {
				if te, ok := errors.AsType[types.Error](err); ok {
					n.errs = append(n.errs, te)
				}
			},
		}
		// The error is the first of n.errs.
		n.pkg, _ = cfg.Check(meta.PkgPath, c.fset, files, nil)
	})
	return n
}

// parse returns the files of a package, reduced to what types can depend on.
func (c *checker) parse(ctx context.Context, meta *packages.Package) []*ast.File {
	if ctx.Err() != nil {
		return nil
	}
	if s := c.sources[meta.PkgPath]; s != nil {
		s.nilResults = nilResults(s.files)
		for _, f := range s.files {
			c.reduction.reduce(f, meta, s)
		}
		if f := handles(c.fset, s); f != nil {
			return append(slices.Clip(s.files), f)
		}
		return s.files
	}
	c.slots <- struct{}{}
	defer func() { <-c.slots }()
	var files []*ast.File
	for _, path := range meta.GoFiles {
		// If a file has syntax errors, its valid parts are used. The compiler reports the errors later.
		f, _ := parser.ParseFile(c.fset, path, nil, parser.SkipObjectResolution)
		if f != nil {
			c.reduction.reduce(f, meta, nil)
			files = append(files, f)
		}
	}
	return files
}

// handles returns a file that declares the handle types of a package, as its generated file does.
func handles(fset *token.FileSet, s *source) *ast.File {
	if len(s.marks.actors) == 0 {
		return nil
	}
	var b strings.Builder
	b.WriteString("package " + s.meta.Name + "\nimport mobula_gen_runtime " + strconv.Quote(RuntimePath) + "\n")
	for _, a := range s.marks.actors {
		b.WriteString("type " + a.spec.Name.Name + "Handle struct{ mobula_gen_runtime.Handle }\n")
	}
	f, err := parser.ParseFile(fset, filepath.Join(s.meta.Dir, StubFile), b.String(), parser.SkipObjectResolution)
	if err != nil {
		return nil // the name of the package or of the type is broken, which is reported elsewhere
	}
	return f
}

// importer has the imports of one package.
type importer map[string]*types.Package

// Import implements types.Importer.
func (im importer) Import(path string) (*types.Package, error) {
	if p := im[path]; p != nil {
		return p, nil
	}
	return nil, errors.New("package " + path + " cannot be found")
}

// imports type-checks the packages that the files import.
func (c *checker) imports(ctx context.Context, meta *packages.Package, files []*ast.File) importer {
	out := importer{}
	var mu sync.Mutex // guards out
	var wg sync.WaitGroup
	for _, f := range files {
		for _, spec := range f.Imports {
			path := importPath(spec)
			if _, ok := out[path]; ok || path == "C" {
				continue
			}
			out[path] = nil
		}
	}
	paths := make([]string, 0, len(out))
	for path := range out {
		paths = append(paths, path)
	}
	for _, path := range paths {
		imported := meta.Imports[path]
		if imported == nil {
			imported = c.list.all[path]
		}
		wg.Go(func() {
			pkg := standIn(path)
			if imported != nil {
				pkg = c.check(ctx, imported).pkg
			}
			mu.Lock()
			defer mu.Unlock()
			out[path] = pkg
		})
	}
	wg.Wait()
	return out
}

// importPath returns the path of an import; empty if it is not a string.
func importPath(spec *ast.ImportSpec) string {
	path, err := strconv.Unquote(spec.Path.Value)
	if err != nil {
		return ""
	}
	return path
}

// runtimeDeclarations are the declarations of the client library that generated handles need.
const runtimeDeclarations = `package mobula
type Handle struct{ _ int }
func (Handle) MobulaEncodeRef() (r struct{}, err error)
func (*Handle) MobulaDecodeRef(src any, r struct{}) error
`

// standIn returns a minimal version of the client library, for a module that does not import the library yet. It
// returns nil for any other path.
func standIn(path string) *types.Package {
	if path != RuntimePath {
		return nil
	}
	fset := token.NewFileSet()
	f, err := parser.ParseFile(fset, "mobula.go", runtimeDeclarations, parser.SkipObjectResolution)
	if err != nil {
		return nil
	}
	cfg := types.Config{IgnoreFuncBodies: true, Error: func(error) {}}
	pkg, _ := cfg.Check(path, fset, []*ast.File{f}, nil) // Errors about missing bodies do not matter.
	return pkg
}
