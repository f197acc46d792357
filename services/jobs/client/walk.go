package client

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// walk calls visit for the directories and regular files below root that are not ignored, in the order of their names.
// It follows links. A path is ignored if the excludes say so, or any .gitignore or .rayignore above it.
func walk(root string, excludes []string, visit func(name string, info os.FileInfo) error) error {
	w := walker{root: root, visit: visit, ignoreFiles: []string{".gitignore", ".rayignore"}}
	if os.Getenv("RAY_RUNTIME_ENV_IGNORE_GITIGNORE") == "1" {
		w.ignoreFiles = w.ignoreFiles[1:]
	}
	info, err := os.Stat(root)
	if err != nil {
		return err
	}
	return w.below("", []ignoreList{parseIgnore("", excludes)}, []os.FileInfo{info})
}

type walker struct {
	root        string
	ignoreFiles []string
	visit       func(name string, info os.FileInfo) error
}

// below visits the content of a directory. prefix is empty or ends with a slash. above has the directory and those that
// contain it.
func (w walker) below(prefix string, lists []ignoreList, above []os.FileInfo) error {
	dir := filepath.Join(w.root, prefix)
	for _, name := range w.ignoreFiles {
		if text, err := os.ReadFile(filepath.Join(dir, name)); err == nil {
			lists = append(slices.Clip(lists), parseIgnore(prefix, strings.Split(string(text), "\n")))
		}
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		name := prefix + e.Name()
		info, err := os.Stat(filepath.Join(dir, e.Name()))
		switch {
		case err != nil: // a link to nothing
			continue
		case slices.ContainsFunc(lists, func(l ignoreList) bool { return l.ignores(name, info.IsDir()) }):
		case info.Mode().IsRegular():
			err = w.visit(name, info)
		case info.IsDir() && !slices.ContainsFunc(above, func(outer os.FileInfo) bool {
			return os.SameFile(outer, info)
		}):
			if err = w.visit(name, info); err == nil {
				err = w.below(name+"/", lists, append(slices.Clip(above), info))
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ignoreList has the patterns of one ignore file, in the syntax of .gitignore.
type ignoreList struct {
	prefix   string // the file's directory
	patterns []pattern
}

type pattern struct {
	segments         []string
	negated, dirOnly bool
}

func parseIgnore(prefix string, lines []string) ignoreList {
	list := ignoreList{prefix: prefix}
	for _, line := range lines {
		if line = strings.TrimRight(line, "\r"); !strings.HasSuffix(line, `\ `) {
			line = strings.TrimSpace(line)
		}
		if line == "" || line[0] == '#' {
			continue
		}
		var p pattern
		line, p.negated = strings.CutPrefix(line, "!")
		if line, p.dirOnly = strings.CutSuffix(line, "/"); !strings.Contains(line, "/") {
			line = "**/" + line
		}
		p.segments = strings.Split(strings.ReplaceAll(strings.TrimPrefix(line, "/"), "[!", "[^"), "/")
		list.patterns = append(list.patterns, p)
	}
	return list
}

// ignores reports whether the last pattern that matches a path leaves it out.
func (l ignoreList) ignores(name string, isDir bool) bool {
	segments := strings.Split(strings.TrimPrefix(name, l.prefix), "/")
	for _, p := range slices.Backward(l.patterns) {
		if (isDir || !p.dirOnly) && matches(p.segments, segments) {
			return !p.negated
		}
	}
	return false
}

// matches reports whether the segments of a path match those of a pattern. A final "**" needs at least one segment, and
// any other needs none.
func matches(pattern, name []string) bool {
	switch {
	case len(pattern) == 0 || len(name) == 0:
		return len(pattern) == len(name)
	case pattern[0] == "**":
		return len(pattern) == 1 || matches(pattern[1:], name) || matches(pattern, name[1:])
	default:
		ok, _ := path.Match(pattern[0], name[0]) // A malformed pattern matches nothing.
		return ok && matches(pattern[1:], name[1:])
	}
}
