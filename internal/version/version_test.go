package version

import (
	"runtime/debug"
	"testing"
)

func TestTheBuildIsNamedAfterItsTagOrItsCommit(t *testing.T) {
	t.Parallel()
	for recorded, want := range map[string]string{
		"v1.2.0":                                   "v1.2.0",
		"v1.2.0+dirty":                             "v1.2.0+dirty",
		"v1.2.0-rc.1":                              "v1.2.0-rc.1",
		"v0.0.0-20260102030405-0123456789ab":       "v" + Release + "+0123456789ab",
		"v1.2.1-0.20260102030405-0123456789ab":     "v" + Release + "+0123456789ab",
		"v0.0.0-20260102030405-0123456789ab+dirty": "v" + Release + "+0123456789ab.dirty",
		"(devel)":                                  "v" + Release + "+unknown",
	} {
		module := debug.Module{Path: modulePath, Version: recorded}
		program := debug.Module{Path: "example.com/program", Version: "v9.0.0"}
		for role, info := range map[string]*debug.BuildInfo{
			"the main module": {Main: module},
			"a dependency":    {Main: program, Deps: []*debug.Module{&module}},
			"a replacement": {
				Main: program, Deps: []*debug.Module{{Path: modulePath, Version: "v8.0.0", Replace: &module}},
			},
		} {
			if got := fromBuildInfo(info); got != want {
				t.Errorf("%s as %s: got %s, want %s", recorded, role, got, want)
			}
		}
	}
}
