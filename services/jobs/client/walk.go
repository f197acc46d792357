package client

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// walk calls visit for the directories and regular files below root that are not ignored, in the order of their names.
// It follows links. A path is ignored if the excludes, the .gitignore files or the .rayignore files above it say so.
// As in git, an inner file overrides the outer files of the same name.
func walk(root string, excludes []string, visit func(name string, info os.FileInfo) error) error {
	w := walker{root: root, visit: visit, ignoreFiles: []string{".gitignore", ".rayignore"}}
	if os.Getenv("RAY_RUNTIME_ENV_IGNORE_GITIGNORE") == "1" {
		w.ignoreFiles = w.ignoreFiles[1:]
	}
	info, err := os.Stat(root)
	if err != nil {
		return err
	}
	return w.below("", map[string]ignoreList{"excludes": parseIgnore("", excludes)}, []os.FileInfo{info})
}

type walker struct {
	root        string
	ignoreFiles []string
	visit       func(name string, info os.FileInfo) error
}

// below visits the content of a directory. prefix is empty or ends with a slash. above has the directory and those that
// contain it.
func (w walker) below(prefix string, lists map[string]ignoreList, above []os.FileInfo) error {
	dir := filepath.Join(w.root, prefix)
	for _, name := range w.ignoreFiles {
		if text, err := os.ReadFile(filepath.Join(dir, name)); err == nil {
			lines := strings.Split(strings.TrimPrefix(string(text), "\ufeff"), "\n")
			lists = maps.Clone(lists)
			lists[name] = slices.Concat(lists[name], parseIgnore(prefix, lines))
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
		case anyIgnores(lists, name, info.IsDir()):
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

func anyIgnores(lists map[string]ignoreList, name string, isDir bool) bool {
	for _, list := range lists {
		if list.ignores(name, isDir) {
			return true
		}
	}
	return false
}
