// Command patchruntime writes the changes to the Go runtime that package seeded needs, as an overlay for go build. It
// changes no file of the Go installation.
//
// Usage:
//
//	patchruntime GOROOT DIRECTORY
//	go test -overlay DIRECTORY/overlay.json ./tests/simulator
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// edit replaces every occurrence of a text in a file of the standard library.
type edit struct{ file, old, replacement string }

// after returns the edit that inserts a line.
func after(file, line, inserted string) edit { return edit{file, line, line + inserted + "\n"} }

var edits = []edit{
	// The keys of the hash function for maps are the same in every process.
	{"runtime/rand.go", "\tglobalRand.state.Init(*seed)\n", "\tclear(seed[:])\n\tglobalRand.state.Init(*seed)\n"},
	// Maps and hash/maphash get a number that only seeded.Advance changes.
	after("runtime/rand.go", "func rand() uint64 {\n",
		"if simulationKey != 0 { return simulationMix(simulationKey)&^0xffffffff00000000 | "+mapMark+"<<32 }"),
	// The order of such a map does not depend on the addresses in its keys. Contexts, for example, keep their children
	// in one.
	{"internal/runtime/maps/map.go", "typ.Hasher(", "simulationHash(typ, "},
	{"internal/runtime/maps/runtime.go", "typ.Hasher(", "simulationHash(typ, "},
	{"internal/runtime/maps/table.go", "typ.Hasher(", "simulationHash(typ, "},
	{
		"math/rand/v2/rand.go", "//go:linkname runtime_rand runtime.rand\n",
		"//go:linkname runtime_rand runtime.simulationRand\n",
	},
	{"runtime/select.go", "cheaprandn(uint32(norder + 1))", "uint32(simulationRand() % uint64(norder+1))"},
	{"runtime/time.go", "t.rand = cheaprand()", "t.rand = uint32(simulationRand())"},
	// A goroutine that becomes runnable runs next or last, as the seed says. Goroutines outside the simulation always
	// run last.
	after("runtime/proc.go", "func runqput(pp *p, gp *g, next bool) {\n",
		"if simulationKey != 0 && next { next = gp.bubble != nil && simulationRand()&1 == 0 }"),
	// A goroutine keeps the processor until it blocks, also during a system call.
	after("runtime/proc.go", "func retake(now int64) uint32 {\n", "if simulationKey != 0 { return 0 }"),
	// The monitor thread can pass that check just before a run begins, and continue during the run. So the check is
	// repeated where the key cannot change: while the goroutine is held in its system call, and on its own thread.
	after("runtime/proc.go", "\t\t// is at worst stuck spinning in exitsyscall.\n",
		"if simulationKey != 0 { thread.resume(); goto done }"),
	after("runtime/preempt.go", "func canPreemptM(mp *m) bool {\n", "if simulationKey != 0 { return false }"),
	{"runtime/proc.go", "if pp.schedtick%61 == 0 &&", "if simulationKey == 0 && pp.schedtick%61 == 0 &&"},
	// Virtual time passes while goroutines wait for a mutex. A mutex also measures its waits in virtual time.
	after("runtime/runtime2.go", "var isIdleInSynctest = [len(waitReasonStrings)]bool{\n",
		"waitReasonSyncMutexLock: true,"),
	after("runtime/sema.go", "func internal_sync_nanotime() int64 {\n",
		"if b := getg().bubble; b != nil { return b.now }"),
	// Most goroutines of a node would otherwise grow their stacks several times, which takes a tenth of a run.
	{"runtime/stack.go", "var startingStackSize uint32 = fixedStack", "var startingStackSize uint32 = 16 << 10"},
	after("runtime/stack.go", "func gcComputeStartingStackSize() {\n", "if simulationPatched { return }"),
}

// alternatives has the edits that differ between the versions of Go. Of each list, the first edit that fits applies.
var alternatives = [][]edit{{
	// Maps whose keys are single pointers have their own functions. Since Go 1.27, those compute the hash themselves.
	{
		"internal/runtime/maps/runtime_fast64.go", "if memHashAESImplemented && UseAeshash {\n",
		"if simulationIgnoresKey(typ, m.seed) { hash = m.seed } else if memHashAESImplemented && UseAeshash {\n",
	},
	{"internal/runtime/maps/runtime_fast64.go", "typ.Hasher(", "simulationHash(typ, "},
}}

// mapMark is the upper half of the seed of every map that a simulation has created.
const mapMark = "0x51f0a7ed"

// addedToMaps becomes internal/runtime/maps/simulation.go. All keys with pointers get the same hash, which limits a map
// to about 900 of them.
const addedToMaps = `package maps

import (
	"internal/abi"
	"unsafe"
)

func simulationIgnoresKey(typ *abi.MapType, seed uintptr) bool {
	return seed>>32 == ` + mapMark + ` && typ.Key.Pointers() && typ.Key.Kind() != abi.String
}

func simulationHash(typ *abi.MapType, key unsafe.Pointer, seed uintptr) uintptr {
	if simulationIgnoresKey(typ, seed) {
		return seed
	}
	return typ.Hasher(key, seed)
}
`

// addedToRuntime becomes runtime/simulation.go.
const addedToRuntime = `package runtime

import _ "unsafe"

//go:linkname simulationPatched
var simulationPatched = true

// simulationKey is 0 outside a simulation.
//
//go:linkname simulationKey
var simulationKey uint64

//go:linkname simulationStream
var simulationStream uint64

// simulationMix is the output function of SplitMix64.
//
//go:nosplit
func simulationMix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

//go:linkname simulationRand
//go:nosplit
func simulationRand() uint64 {
	if simulationKey == 0 {
		return rand()
	}
	if gp := getg(); gp.bubble == nil && gp == gp.m.curg { // The goroutine is outside the simulation.
		return rand()
	}
	simulationStream += 0x9e3779b97f4a7c15
	return simulationMix(simulationStream)
}
`

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "patchruntime:", err)
		os.Exit(1) //nolint:forbidigo // This is main.
	}
}

func run(args []string) error {
	if len(args) != 2 {
		return errors.New("usage: patchruntime GOROOT DIRECTORY")
	}
	source, dir := filepath.Join(args[0], "src"), args[1]
	files, err := patch(source)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o750); err != nil {
		return err
	}
	replace := make(map[string]string)
	for name, text := range files {
		// With the suffix .go, the directory would be a package.
		path := filepath.Join(dir, strings.ReplaceAll(name, "/", "_")+".txt")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			return err
		}
		replace[filepath.Join(source, name)] = path
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(dir, "overlay.json"), overlay, 0o600)
}

// patch returns the new contents of the changed files, by their paths below source.
func patch(source string) (map[string]string, error) {
	files := map[string]string{
		"runtime/simulation.go": addedToRuntime, "internal/runtime/maps/simulation.go": addedToMaps,
	}
	for _, e := range edits {
		if err := applyFirst(source, files, e); err != nil {
			return nil, err
		}
	}
	for _, choices := range alternatives {
		if err := applyFirst(source, files, choices...); err != nil {
			return nil, err
		}
	}
	return files, nil
}

// applyFirst applies the first of some edits whose text exists. It adds a file that it has read to files.
func applyFirst(source string, files map[string]string, choices ...edit) error {
	for _, e := range choices {
		if _, read := files[e.file]; !read {
			text, err := os.ReadFile(filepath.Join(source, e.file))
			if err != nil {
				return err
			}
			files[e.file] = string(text)
		}
		if strings.Contains(files[e.file], e.old) {
			files[e.file] = strings.ReplaceAll(files[e.file], e.old, e.replacement)
			return nil
		}
	}
	return fmt.Errorf("%s of this Go version lacks %q: adapt the edit in tests/simulator/seeded/patchruntime",
		choices[0].file, choices[0].old)
}
