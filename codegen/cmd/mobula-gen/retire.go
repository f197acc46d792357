package main

import (
	"bytes"
	"go/parser"
	"go/token"
	"strings"

	"github.com/mobula-dev/mobula/codegen/parse"
)

// retired is the comment that marks a placeholder for a file that could not be removed.
const retired = "// Nothing is generated here any more. The next run of mobula-gen removes this file.\n"

// retire postpones the removals that would make go generate fail. That command lists files before it reads them, and
// stops if a listed file has disappeared. Current generated files are never listed, because they have the build
// constraint !generate.
//
// A file from an older generator lacks that constraint. It is replaced with an empty placeholder, which the next run
// removes. The check command accepts the placeholder.
func retire(changes []change, generate, check bool) []change {
	out := changes[:0]
	for _, c := range changes {
		switch {
		case c.content != nil:
		case check && bytes.Contains(c.old, []byte(retired)):
			continue
		case generate && !bytes.Contains(c.old, []byte("!generate\n")):
			c.Kind, c.content = "update", placeholder(c)
			c.Diff = unified(c.Path, c.old, c.content)
		}
		out = append(out, c)
	}
	return out
}

// placeholder returns a file without declarations. It uses the package's current name, which may have changed since the
// old file was written.
func placeholder(c change) []byte {
	name := c.pkg
	if f, err := parser.ParseFile(token.NewFileSet(), "", c.old, parser.PackageClauseOnly); err == nil &&
		strings.HasSuffix(f.Name.Name, "_test") {
		name += "_test"
	}
	return []byte(parse.Header + "\n\n//go:build !generate\n\n" + retired + "\npackage " + name + "\n")
}
