package main

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/mobula-dev/mobula/codegen/parse"
	"github.com/mobula-dev/mobula/codegen/schema"
	schemav1 "github.com/mobula-dev/mobula/gen/mobula/schema/v1"
)

// compare reports the changes since an old schema, and which of them break callers.
func (s session) compare(r *report, c command, packages []*parse.Package) {
	root, err := filepath.Abs(s.dir)
	if err != nil {
		root = s.dir
	}
	path := c.old
	if !filepath.IsAbs(path) {
		path = filepath.Join(root, path)
	}
	content, err := os.ReadFile(path)
	if err != nil {
		r.Problems = append(r.Problems, *fileFailed(c.old, "the schema cannot be read", err))
		return
	}
	old, err := schema.Read(content)
	if err != nil {
		r.Problems = append(r.Problems, noSchema(c.old, err))
		return
	}
	all, problems := describe(root, packages, c.schemas)
	if r.Problems = append(r.Problems, problems...); len(problems) > 0 {
		return
	}
	now := make([]*schemav1.Schema, 0, len(all))
	for _, d := range all {
		now = append(now, d.Schema)
	}
	changes, err := schema.Compare(old, now)
	if err != nil {
		r.Problems = append(r.Problems, noSchema(c.old, err))
		return
	}
	r.Calls = changes
	if c.json {
		return
	}
	for _, ch := range changes {
		word := "ok    "
		if ch.Breaks {
			word = "breaks"
		}
		s.print(s.out, "%s  %s: %s\n", word, ch.ID, ch.What)
	}
}

// breaks reports whether a change breaks callers.
func breaks(changes []schema.Change) bool {
	return slices.ContainsFunc(changes, func(c schema.Change) bool { return c.Breaks })
}

// noSchema returns the problem for a file that is not a valid schema.
func noSchema(path string, err error) parse.Problem {
	return parse.Problem{
		Path: path, Code: parse.NoSchema, What: "the file is not a schema", Why: err.Error(),
		Fix: "write it with mobula-gen -schema, or with the generator of the functions' own language",
	}
}

// errNoOld is returned if the breaking command is given no old schema.
var errNoOld = fmt.Errorf(
	"breaking needs a schema to compare with: write one with -schema old.json at the version that is in use",
)
