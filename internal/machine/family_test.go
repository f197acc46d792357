package machine

import (
	"fmt"
	"io/fs"
	"maps"
	"strings"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"
)

// addProcess adds a process that has used 10 ms itself and 20 ms in its children. Its sizes are in KiB.
func addProcess(root fstest.MapFS, pid, parent, group, resident, proportional int) {
	for name, text := range map[string]string{
		"stat":         fmt.Sprintf("%d (a) b) S %d %d 1 0 -1 0 0 0 0 0 1 0 1 1 20 0 1\n", pid, parent, group),
		"status":       fmt.Sprintf("RssAnon:\t%d kB\nRssShmem:\t9999 kB\n", resident),
		"smaps_rollup": fmt.Sprintf("Pss_Anon: %d kB\nAnonymous: %d kB\n", proportional, resident),
	} {
		root[fmt.Sprintf("proc/%d/%s", pid, name)] = &fstest.MapFile{Data: []byte(text)}
	}
}

func TestAFamilyHasItsGroupAndItsDescendantsAndCountsSharedPagesOnce(t *testing.T) {
	t.Parallel()
	root := fstest.MapFS{}
	addProcess(root, 10, 1, 10, 100, 55)
	addProcess(root, 11, 10, 10, 100, 55) // a fork that shares 90 KiB
	addProcess(root, 12, 1, 10, 5, 5)     // an orphan in the group
	addProcess(root, 13, 11, 13, 7, 7)    // a descendant with its own group
	addProcess(root, 20, 1, 20, 30, 1)
	addProcess(root, 30, 31, 30, 1000, 1000) // a family that is not measured
	addProcess(root, 31, 30, 31, 1000, 1000)
	want := map[int]ProcessUse{
		10: {CPU: 120 * time.Millisecond, Memory: 122 << 10}, 20: {CPU: 30 * time.Millisecond, Memory: 30 << 10},
	}
	if got := New(root, 1).FamilyMeter(0).Measure([]int{10, 20, 99}); !maps.Equal(got, want) {
		t.Errorf("the families use %v, want %v", got, want)
	}
}

func TestASubprocessCountsOnceItHasSettled(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		root := fstest.MapFS{}
		addProcess(root, 10, 1, 10, 100, 100)
		addProcess(root, 11, 10, 10, 100, 100) // between vfork and exec
		meter := New(root, 1).FamilyMeter(time.Second)
		if got := meter.Measure([]int{10})[10].Memory; got != 100<<10 {
			t.Errorf("at first the family has %d bytes", got)
		}
		addProcess(root, 11, 10, 10, 3, 3)
		time.Sleep(time.Second)
		if got := meter.Measure([]int{10})[10].Memory; got != 103<<10 {
			t.Errorf("later it has %d bytes", got)
		}
	})
}

// exitingFork is a /proc in which process 11 exits as soon as the overlap of its family is read.
type exitingFork struct{ root fstest.MapFS }

func (e exitingFork) Open(name string) (fs.File, error) {
	if strings.HasSuffix(name, "smaps_rollup") {
		addProcess(e.root, 10, 1, 10, 100, 100)
		addProcess(e.root, 11, 10, 10, 0, 0)
	}
	return e.root.Open(name)
}

func TestAForkThatExitsDuringAReadingDoesNotDoubleItsParent(t *testing.T) {
	t.Parallel()
	root := fstest.MapFS{}
	addProcess(root, 10, 1, 10, 100, 50)
	addProcess(root, 11, 10, 10, 100, 50)
	if got := New(exitingFork{root}, 1).FamilyMeter(0).Measure([]int{10})[10].Memory; got != 100<<10 {
		t.Errorf("the family has %d bytes", got)
	}
}
