// Limits writes docs/reference/limits.md. The text comes from limits.md.tmpl, and the figures come from the code.
//
// A comment at the end of a constant's line gives the name by which the template refers to it:
//
//	const refsMax = 1 << 20 // limits.md: refsInValue
//
// The comment works in Go, Python and TypeScript. Constants with the same name in that comment must be equal.
package main

//go:generate go run . ../..

import (
	"bytes"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"text/template"
)

//go:embed limits.md.tmpl
var pageTemplate string

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "limits:", err)
		os.Exit(1) //nolint:forbidigo // This is main.
	}
}

func run(args []string) error {
	if len(args) != 1 {
		return errors.New("want the root of the repository as the only argument")
	}
	page, err := render(pageTemplate, os.DirFS(args[0]))
	if err != nil {
		return err
	}
	path := filepath.Join(args[0], "docs", "reference", "limits.md")
	return os.WriteFile(path, page, 0o644) //nolint:gosec // The page is public.
}

// render fills a template with the marked constants of a repository. The template must use each of them.
func render(text string, repository fs.FS) ([]byte, error) {
	values, err := markedValues(repository)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if !regexp.MustCompile(`\.` + name + `[ )}]`).MatchString(text) {
			return nil, fmt.Errorf("the code marks %s, but the template does not use it", name)
		}
	}
	t, err := template.New("limits.md.tmpl").Option("missingkey=error").Funcs(functions).Parse(text)
	if err != nil {
		return nil, err
	}
	var page bytes.Buffer
	err = t.Execute(&page, values)
	return page.Bytes(), err
}
