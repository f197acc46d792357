// Package codedigest tells whether two deployments of an actor have different code.
//
// Its results are values of Template.code_digest: entries of the form METHOD:DIGEST, separated by spaces. The method
// names everything besides the code on which a digest depends. So the same code never differs from itself, wherever it
// was built or installed. The result is empty if the code cannot be read.
package codedigest

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// bytesMax limits the size of a module, and of one section of a program.
const bytesMax = 256 << 20

// Differ reports whether any method that both have used has given different digests.
func Differ(a, b string) bool {
	for ours := range strings.FieldsSeq(a) {
		method, _, _ := strings.Cut(ours, ":")
		for theirs := range strings.FieldsSeq(b) {
			if theirs != ours && strings.HasPrefix(theirs, method+":") {
				return true
			}
		}
	}
	return false
}

// Python returns the digest of the module of "module.Class", in the first directory that has the module.
func Python(class string, dirs []string) string {
	module := strings.ReplaceAll(class[:max(0, strings.LastIndex(class, "."))], ".", "/")
	for _, dir := range dirs {
		for _, suffix := range []string{"/__init__.py", ".py"} {
			if text, ok := readModule(filepath.Join(dir, module+suffix)); ok {
				return "file:" + sum(text)
			}
		}
	}
	return ""
}

// TypeScript returns the digest of the module of "./module.js#Class", for workers that start in dir.
func TypeScript(class, dir string) string {
	path := strings.TrimPrefix(class[:max(0, strings.LastIndex(class, "#"))], "file://")
	if strings.HasPrefix(path, ".") {
		path = filepath.Join(dir, path)
	}
	text, ok := readModule(path)
	if !ok {
		return ""
	}
	if at := bytes.LastIndex(text, []byte("\n//# sourceMappingURL=")); at >= 0 {
		text = text[:at]
	}
	if len(dir) > 1 && bytes.Contains(text, []byte(dir)) { // A bundler may have written the directory into the module.
		return "bundle:" + sum(bytes.ReplaceAll(text, []byte(dir), nil))
	}
	return "file:" + sum(text)
}

func readModule(path string) ([]byte, bool) {
	if info, err := os.Stat(path); !filepath.IsAbs(path) || err != nil || !info.Mode().IsRegular() ||
		info.Size() > bytesMax {
		return nil, false
	}
	text, err := os.ReadFile(path)
	return text, err == nil
}

func sum(parts ...[]byte) string {
	h := sha256.New()
	for _, part := range parts {
		h.Write(part)
	}
	return fmt.Sprintf("%.16x", h.Sum(nil))
}
