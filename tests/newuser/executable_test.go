package newuser

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/internal/version"
)

// Every Go program contains a node, so every user links what the node imports. These tests show changes of that in
// review. They set no limit on the size.

var update = flag.Bool("update", false, "rewrite testdata/linked-packages.txt")

const (
	linkedPackagesFile = "testdata/linked-packages.txt"
	sizesFile          = "testdata/executable-sizes.txt"
	// growthWithoutNote is how much a release may enlarge a user's executable unless its changelog says so.
	growthWithoutNote = 1.05
)

// notEmbedded lists the folders below nodemanager that an embedded node never runs.
var notEmbedded = []string{
	"cluster", "nodetest", "system/channel", "pure/bundleplan", "pure/objectpull", "pure/ownertransfer", "pure/standby",
}

// linkedPackages returns the packages that a small program links, without those of the standard library.
func linkedPackages(t *testing.T) []string {
	t.Helper()
	const format = "{{if not .Standard}}{{.ImportPath}}{{end}}"
	list := exec.Command("go", "list", "-deps", "-f", format, "../../examples/hello")
	list.Env, list.Stderr = append(os.Environ(), "GOOS=linux", "GOARCH=amd64"), t.Output()
	output, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	return slices.Sorted(strings.FieldsSeq(string(output)))
}

func TestAProgramLinksNothingOfTheCluster(t *testing.T) {
	t.Parallel()
	const nodeManager = "github.com/mobula-dev/mobula/nodemanager/"
	linked := linkedPackages(t)
	if !slices.Contains(linked, nodeManager+"node/service") {
		t.Fatalf("the program has no embedded node: it links %q", linked)
	}
	for _, folder := range notEmbedded {
		if _, err := os.Stat("../../nodemanager/" + folder); err != nil {
			t.Error(err)
		}
		for _, p := range linked {
			if strings.HasPrefix(p+"/", nodeManager+folder+"/") {
				t.Errorf("every user's program links %s: a node must reach it through kernel.Cluster", p)
			}
		}
	}
}

func TestAProgramLinksTheListedPackages(t *testing.T) {
	t.Parallel()
	linked := linkedPackages(t)
	if *update {
		if err := os.WriteFile(linkedPackagesFile, []byte(strings.Join(linked, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	listed := strings.Fields(readText(t, linkedPackagesFile))
	if !slices.Equal(linked, listed) {
		t.Errorf("Every user's program now links %q, and no longer %q. If that is intended, run:\n"+
			"go test ./tests/newuser -run %s -update", except(linked, listed), except(listed, linked), t.Name())
	}
}

func TestEachReleaseRecordsTheSizeOfAProgramAndExplainsItsGrowth(t *testing.T) {
	t.Parallel()
	changelog := func(release string) string { return readText(t, "../../changelog/"+release+".md") }
	if err := checkSizes(readText(t, sizesFile), version.Release, changelog); err != nil {
		t.Errorf("%s: %v", sizesFile, err)
	}
}

func TestAMissingSizeAndUnexplainedGrowthAreFound(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ sizes, note, want string }{
		{"1.0 100\n2.0 105\n", "", ""},
		{"1.0 100\n2.0 106\n", "A Go program's executable is larger, because it has a dashboard.", ""},
		{"1.0 100\n2.0 106\n", "Tasks are faster.", "has grown by 6.0 %"},
		{"1.0 100\n", "", "add the size for 2.0"},
		{"1.0 large\n", "", "read the line"},
	} {
		err := checkSizes(c.sizes, "2.0", func(string) string { return c.note })
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%q with the note %q gives %v, want %q", c.sizes, c.note, err, c.want)
		}
	}
}

// checkSizes checks the text of sizesFile. changelog returns the changelog of a release.
func checkSizes(sizes, current string, changelog func(release string) string) error {
	var release string
	var size float64
	for line := range strings.Lines(sizes) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		before := size
		if _, err := fmt.Sscan(line, &release, &size); err != nil {
			return fmt.Errorf("read the line %q: %w", line, err)
		}
		if before > 0 && size > before*growthWithoutNote &&
			!strings.Contains(changelog(release), "executable is larger") {
			return fmt.Errorf("a user's executable has grown by %.1f %% in %s: "+
				"say in that release's changelog why the executable is larger", 100*(size/before-1), release)
		}
	}
	if release != current {
		return fmt.Errorf("add the size for %s", current)
	}
	return nil
}

// except returns the elements of all that are not in others.
func except(all, others []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return slices.Contains(others, s) })
}

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
