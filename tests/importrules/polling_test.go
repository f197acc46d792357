package importrules

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"testing"
)

var (
	// takesCondition matches a whole function whose last parameter is a condition.
	takesCondition = regexp.MustCompile(
		`(?m)^func (?:\(.*?\) )?(\w+)\(.*func\(\) (?:bool|error|string)\).*\{\n(?:\t.*\n|\n)*\}`,
	)
	// pausesInLoop matches a loop at the top level of a function that is followed by a pause.
	pausesInLoop = regexp.MustCompile(`(?s)\n\tfor .*(time\.Sleep\(|time\.After\(|<-tick|pause\.Wait\()`)
)

func TestOnlyPackageWaitPollsConditions(t *testing.T) {
	t.Parallel()
	fsys := os.DirFS(moduleRoot)
	m, err := load(fsys)
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for _, f := range m.files {
		if !f.test && !withinAny(f.dir, "tests/framework", nodeTestDir) {
			continue
		}
		src, err := fs.ReadFile(fsys, f.path)
		if err != nil {
			t.Fatal(err)
		}
		for _, function := range takesCondition.FindAllStringSubmatch(string(src), -1) {
			if pausesInLoop.MatchString(function[0]) {
				found = append(found, f.path+": "+function[1])
			}
		}
	}
	if want := []string{"tests/framework/wait/wait.go: Poll"}; !slices.Equal(found, want) {
		t.Errorf("these functions poll a condition: %q; want only %q", found, want)
	}
}
