//go:build !portable

package stateapi

import (
	"os"
	"strconv"
	"strings"
)

// residentBytes returns the resident memory of this process, or 0 if it cannot be read. It omits shared memory, because
// the object store reports its own pages.
func residentBytes() uint64 {
	text, err := os.ReadFile("/proc/self/status")
	if err != nil {
		return 0
	}
	sum := uint64(0)
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(line, ":")
		if name != "RssAnon" && name != "RssFile" {
			continue
		}
		if kib, err := strconv.ParseUint(strings.TrimSuffix(strings.TrimSpace(value), " kB"), 10, 64); err == nil {
			sum += kib << 10
		}
	}
	return sum
}
