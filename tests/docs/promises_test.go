package docs

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// testDeclarations has the pattern of a test's first line for each pattern of file names.
var testDeclarations = map[string]*regexp.Regexp{
	"*_test.go":  regexp.MustCompile(`^func ((?:Test|Example)\w+)\(`),
	"test_*.py":  regexp.MustCompile(`^(?:async )?def (test_\w+)\(`),
	"*.check.ts": regexp.MustCompile(`^ *test\("([^"]+)"`),
	"*.test.ts":  regexp.MustCompile(`^ *test\("([^"]+)"`),
}

// testNames returns the names of the repository's tests in all languages.
func testNames(t *testing.T) map[string]bool {
	t.Helper()
	names := map[string]bool{}
	err := fs.WalkDir(os.DirFS(root), ".", func(file string, entry fs.DirEntry, err error) error {
		if err != nil || file == "." {
			return err
		}
		name := entry.Name()
		if entry.IsDir() && (name[0] == '.' ||
			slices.Contains([]string{"node_modules", "venv", "bin", "build", "dist", "site"}, name)) {
			return fs.SkipDir
		}
		for pattern, declaration := range testDeclarations {
			if matches, err := path.Match(pattern, name); err != nil || !matches {
				continue
			}
			for line := range strings.Lines(read(t, file)) {
				if found := declaration.FindStringSubmatch(line); found != nil {
					names[found[1]] = true
				}
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return names
}

// linkText matches a link, and captures its text.
var linkText = regexp.MustCompile(`\[([^\[\]]*)\]\([^)\s]+(?: "[^"]*")?\)`)

func TestEveryPromiseIsOnItsPageAndHasItsTests(t *testing.T) {
	t.Parallel()
	const file = "tests/docs/testdata/promises.txt"
	names, lines := testNames(t), strings.Split(read(t, file), "\n")
	var page, text string
	for i, line := range lines {
		if line == "" || strings.HasPrefix(line, "//") {
			continue
		}
		if line[0] != '"' {
			page, text = line, strings.Join(strings.Fields(linkText.ReplaceAllString(read(t, line), "$1")), " ")
			continue
		}
		phrase, tests, _ := strings.Cut(line[1:], `" | `)
		if !strings.Contains(text, phrase) {
			t.Errorf("%s:%d: %s does not say %q", file, i+1, page, phrase)
		}
		for name := range strings.SplitSeq(tests, " | ") {
			if !names[name] {
				t.Errorf("%s:%d: no test is named %q", file, i+1, name)
			}
		}
	}
	for _, document := range documents(t) {
		if path.Dir(document) == "docs/concepts" && !slices.Contains(lines, document) {
			t.Errorf("%s lacks the promises of %s", file, document)
		}
	}
}
