package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/mobula-dev/mobula/codegen/gogen"
	"github.com/mobula-dev/mobula/codegen/parse"
	"github.com/mobula-dev/mobula/codegen/schema"
)

// change is one file that is out of date.
type change struct {
	// Path is relative to the working directory where that is shorter.
	Path string `json:"path"`
	// Kind is create, update or remove.
	Kind string `json:"change"`
	// Diff is a unified diff from the file's current content to its new content.
	Diff string `json:"diff"`

	file    string // absolute
	pkg     string // the name of its package
	old     []byte
	content []byte // nil to remove
}

// plan returns the files to change, and the problems that prevent it.
func plan(dir string, packages []*parse.Package) ([]change, []parse.Problem) {
	changes, problems := []change{}, []parse.Problem(nil)
	root, err := filepath.Abs(dir)
	if err != nil {
		root = dir
	}
	for _, p := range packages {
		files, err := generate(p)
		if err != nil {
			problems = append(problems, parse.Problem{
				Path: parse.Relative(root, p.Dir),
				Code: parse.GeneratorBroken,
				What: "the generated code is not valid Go",
				Why:  err.Error(),
				Fix:  "please report this with the declarations of the package",
			})
			continue
		}
		for _, f := range files {
			c, problem := compare(root, f)
			switch {
			case problem != nil:
				problems = append(problems, *problem)
			case c != nil:
				c.pkg = p.Name
				changes = append(changes, *c)
			}
		}
	}
	return changes, problems
}

// generated is the desired state of a file. If content is nil, the file must not exist.
type generated struct {
	file    string
	content []byte
}

// generate returns the files of one package.
func generate(p *parse.Package) ([]generated, error) {
	at := func(name string) string { return filepath.Join(p.Dir, name) }
	var out []generated
	if p.Model != nil {
		described, err := schema.Compact(schema.Lift(schema.Of(p.Model)))
		if err != nil {
			return nil, err
		}
		stubs, err := gogen.File(p.Model, gogen.Config{
			Header: parse.Header, Build: p.Build, Scope: p.Scope, Schema: described,
		})
		if err != nil {
			return nil, fmt.Errorf("write stubs: %w", err)
		}
		out = append(out, generated{at(parse.StubFile), stubs})
	}
	for _, t := range p.Takeovers {
		content, err := gogen.Takeover(t.Package, t.Tested, t.Cgo,
			gogen.Config{Header: parse.Header, Build: t.Build, Scope: t.Scope})
		if err != nil {
			return nil, fmt.Errorf("write takeover: %w", err)
		}
		out = append(out, generated{at(t.File), content})
	}
	for _, name := range parse.GeneratedIn(p.Dir) { // written by earlier runs, including those of earlier versions
		if name == parse.StubFile && p.Model == nil && parse.Annotated(p.Dir) {
			continue // the stubs of another platform, or of other tags
		}
		if !slices.ContainsFunc(out, func(g generated) bool { return g.file == at(name) }) {
			out = append(out, generated{file: at(name)})
		}
	}
	return out, nil
}

// compare returns the change that brings a file up to date, or nil if it is up to date.
func compare(root string, g generated) (*change, *parse.Problem) {
	path := parse.Relative(root, g.file)
	old, err := os.ReadFile(g.file)
	missing := errors.Is(err, fs.ErrNotExist)
	if err != nil && !missing {
		return nil, fileFailed(path, "the file cannot be read", err)
	}
	usersFile := !missing && !wasGenerated(g.file, old)
	switch {
	case missing && g.content == nil, usersFile && g.content == nil,
		!missing && g.content != nil && bytes.Equal(old, g.content):
		return nil, nil
	case usersFile:
		return nil, &parse.Problem{
			Path: path, Code: parse.FileNameTaken, What: "the file has the name of a generated one",
			Why: "it does not begin with the header of mobula-gen, which never touches such files", Fix: "rename it",
		}
	}
	c := &change{
		Path: path, Kind: "update", Diff: unified(path, old, g.content), file: g.file, old: old, content: g.content,
	}
	if missing {
		c.Kind = "create"
	} else if g.content == nil {
		c.Kind = "remove"
	}
	return c, nil
}

// wasGenerated reports whether mobula-gen wrote a file.
func wasGenerated(path string, content []byte) bool {
	switch filepath.Ext(path) {
	case ".json":
		_, err := schema.Read(content)
		return err == nil
	case ".typed":
		return len(content) == 0
	default:
		return parse.HasHeader(content)
	}
}

// apply makes the changes, and continues after a failure. Each file is either fully updated or unchanged.
func apply(changes []change) []parse.Problem {
	var problems []parse.Problem
	for _, c := range changes {
		var err error
		if c.content == nil {
			err = os.Remove(c.file)
		} else {
			err = write(c.file, c.content)
		}
		if err != nil {
			problems = append(problems, *fileFailed(c.Path, "the file cannot be written", err))
		}
	}
	return problems
}

// sourceMode is the mode of generated files: source that everybody may read.
const sourceMode = 0o644

// folderMode is the mode of their directories.
const folderMode = 0o755

// write replaces a file atomically. The temporary file's name begins with a dot, so that the go command ignores it.
func write(path string, content []byte) (err error) {
	//nolint:gosec // Generated code is source, which other users may read.
	if err := os.MkdirAll(filepath.Dir(path), folderMode); err != nil {
		return fmt.Errorf("make the directory: %w", err)
	}
	f, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*.tmp")
	if err != nil {
		return fmt.Errorf("make a temporary file: %w", err)
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(f.Name()))
		}
	}()
	_, err = f.Write(content)
	if err == nil {
		err = f.Chmod(sourceMode)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("write the temporary file: %w", err)
	}
	if err := os.Rename(f.Name(), path); err != nil {
		return fmt.Errorf("replace the file: %w", err)
	}
	return nil
}

// fileFailed is the problem of a failed file operation.
func fileFailed(path, what string, err error) *parse.Problem {
	return &parse.Problem{
		Path: path, Code: parse.FileFailed, What: what, Why: err.Error(), Fix: "correct that and run mobula-gen again",
	}
}
