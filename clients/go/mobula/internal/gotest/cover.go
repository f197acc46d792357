// Package gotest makes the race detector and the coverage of "go test" include workers, which are other processes than
// the test.
package gotest

import (
	"flag"
	"os"
	"strings"
)

// Covered reports whether this process was asked for coverage data. It must then finish with os.Exit, which writes the
// data.
func Covered() bool { return os.Getenv("GOCOVERDIR") != "" }

// testFlag is a flag that package testing defines before it runs TestMain.
const testFlag = "test.short"

// PostponeForCoverage reports whether the caller is an init function of a test binary that measures coverage. If so, it
// arranges for takeOver to be called after all init functions and before TestMain. takeOver must not return.
//
// A test binary starts to measure coverage in the init function of its generated main package, which runs after all
// others. A worker that took over in an earlier init function could write no data. Package testing has no hook between
// that function and TestMain, but it defines its flags there. If a flag is already defined, package flag writes a
// message to its output before it panics. That write is the hook.
func PostponeForCoverage(takeOver func()) bool {
	if _, postponed := flag.CommandLine.Output().(hook); postponed {
		return true
	}
	if !Covered() || !strings.HasSuffix(os.Args[0], ".test") || flag.Lookup(testFlag) != nil {
		return false
	}
	flag.Bool(testFlag, false, "")
	flag.CommandLine.SetOutput(hook(takeOver))
	return true
}

// hook is an output that calls a function.
type hook func()

// Write implements io.Writer.
func (h hook) Write(p []byte) (int, error) {
	flag.CommandLine.SetOutput(nil)
	h()
	return len(p), nil
}
