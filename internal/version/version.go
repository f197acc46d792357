// Package version names this release of Mobula, and the build of the running program.
package version

import (
	"runtime/debug"
	"strings"
)

// Release is the version of Mobula. `make generate` copies it into the packages of the other languages.
//
// Nodes assume that all servers of their own release apply a command in the same way. So raise it when a command gains
// a field.
const Release = "0.5.0"

const (
	modulePath = "github.com/mobula-dev/mobula"
	// commitDigits is the length of the commit in a pseudo-version of Go. tools/version.sh uses the same length.
	commitDigits = 12
	unknown      = "v" + Release + "+unknown"
)

// Build returns the version of Mobula in this program, as far as the Go toolchain has recorded it. That is a tag such
// as v1.2.0, or else the release and its commit, such as v1.2.0+0123456789ab. Uncommitted changes add ".dirty", and a
// missing commit is "unknown".
func Build() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return unknown
	}
	return fromBuildInfo(info)
}

func fromBuildInfo(info *debug.BuildInfo) string {
	for _, m := range append([]*debug.Module{&info.Main}, info.Deps...) {
		if m.Path != modulePath {
			continue
		}
		if m.Replace != nil {
			m = m.Replace
		}
		return fromModuleVersion(m.Version)
	}
	return unknown
}

func fromModuleVersion(version string) string {
	if !strings.HasPrefix(version, "v") { // The module is a directory.
		return unknown
	}
	// A pseudo-version ends with "TIME-COMMIT". It begins with a number that Go derives from the last tag, which is not
	// the release.
	if parts := strings.Split(version, "-"); len(parts) >= 3 && len(parts[len(parts)-1]) >= commitDigits {
		return "v" + Release + "+" + strings.Replace(parts[len(parts)-1], "+dirty", ".dirty", 1)
	}
	return version
}
