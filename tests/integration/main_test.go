package integration

import (
	"os"
	"testing"

	"github.com/mobula-dev/mobula/tests/framework/harness"
)

func TestMain(m *testing.M) {
	// This program links stubs of Python and TypeScript, whose modules only the tests of crosslanguage_test.go have.
	if err := os.Setenv("MOBULA_LAZY_STUBS", "1"); err != nil {
		panic(err)
	}
	os.Exit(harness.Main(m, programs))
}

var programs = map[string]harness.Program{
	"busy":         busy,
	"neighbour":    otherDriver,
	"traced":       traced,
	"traced apart": tracedApart,
	"exits":        exits,
	"prints twice": printsTwice,
	"leaver":       leaver,
}
