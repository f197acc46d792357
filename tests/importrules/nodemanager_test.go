package importrules

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// nodeLayers lists the layers of the node manager from top to bottom. docs/ARCHITECTURE.md draws them.
var nodeLayers = []string{"nodemanager/cluster", "nodemanager/node", "nodemanager/system", "nodemanager/pure"}

// nodeTestDir has the harness with which the tests of these packages start nodes.
const nodeTestDir = "nodemanager/nodetest"

// packageLinesMax is how many lines one of these packages may have, without its tests.
const packageLinesMax = 9000

// nodeLayerOf returns the index in nodeLayers of the layer that holds dir, or -1 if no layer does.
func nodeLayerOf(dir string) int {
	return slices.IndexFunc(nodeLayers, func(layer string) bool { return within(dir, layer) })
}

func nodeLayersImportDownwards(m *module) []string {
	var bad []string
	for _, f := range m.files {
		if !within(f.dir, "nodemanager") || f.dir == nodeTestDir {
			continue
		}
		own := nodeLayerOf(f.dir)
		if own < 0 {
			bad = append(bad, f.path+" is in no layer of the node manager: see docs/ARCHITECTURE.md")
		}
		for _, dir := range f.local {
			if imported := nodeLayerOf(dir); !f.test && imported >= 0 && imported < own {
				bad = append(bad, fmt.Sprintf("%s imports %s, which is on a higher layer", f.path, dir))
			}
		}
	}
	return bad
}

// nodeDirs returns the directories of the packages that share the node's lock.
func nodeDirs() []string {
	m, _ := load(os.DirFS(moduleRoot))
	return slices.DeleteFunc(m.dirs, func(dir string) bool { return !withinAny(dir, nodeLayers[:2]...) })
}

// misfitPackages returns one sentence for each of dirs that is too long, or has no code.
func misfitPackages(t *testing.T, fsys fs.FS, dirs []string) (violations []string) {
	t.Helper()
	m, err := load(fsys)
	if err != nil {
		t.Fatal(err)
	}
	lines := make(map[string]int)
	for _, f := range m.files {
		if f.test || !slices.Contains(dirs, f.dir) {
			continue
		}
		src, err := fs.ReadFile(fsys, f.path)
		if err != nil {
			t.Fatal(err)
		}
		lines[f.dir] += bytes.Count(src, []byte("\n"))
	}
	for _, dir := range dirs {
		if count := lines[dir]; count == 0 {
			violations = append(violations, dir+" is listed, but does not exist")
		} else if count > packageLinesMax {
			violations = append(
				violations,
				fmt.Sprintf("%s has %d lines, and may have %d", dir, count, packageLinesMax),
			)
		}
	}
	return violations
}

func TestNoPackageOfTheNodeManagerIsTooLarge(t *testing.T) {
	t.Parallel()
	for _, violation := range misfitPackages(t, os.DirFS(moduleRoot), nodeDirs()) {
		t.Error(violation)
	}
}

func TestLargeAndMissingPackagesAreFound(t *testing.T) {
	t.Parallel()
	withLines := func(count int) *fstest.MapFile {
		return &fstest.MapFile{Data: []byte("package p" + strings.Repeat("\n", count))}
	}
	got := misfitPackages(t, fstest.MapFS{
		"go.mod":          {Data: []byte("module example.com/m\n")},
		"fits/a.go":       withLines(9000),
		"fits/a_test.go":  withLines(1),
		"fits/below/a.go": withLines(1),
		"large/a.go":      withLines(9000),
		"large/b.go":      withLines(1),
	}, []string{"fits", "large", "gone"})
	want := []string{"large has 9001 lines, and may have 9000", "gone is listed, but does not exist"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
