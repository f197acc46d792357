// Package bytesize parses and formats numbers of bytes with units.
package bytesize

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
)

// units are the suffixes of sizes. A bare letter means the binary unit.
var units = []struct {
	suffix string
	bytes  float64
}{
	{"kib", 1 << 10}, {"mib", 1 << 20}, {"gib", 1 << 30}, {"tib", 1 << 40},
	{"kb", 1e3}, {"mb", 1e6}, {"gb", 1e9}, {"tb", 1e12},
	{"k", 1 << 10}, {"m", 1 << 20}, {"g", 1 << 30}, {"t", 1 << 40},
	{"b", 1},
}

// Parse reads "512MiB", "1.5g", "2 GB" or a plain number of bytes.
func Parse(text string) (uint64, error) {
	number, factor := strings.ToLower(strings.TrimSpace(text)), 1.0
	for _, u := range units {
		if rest, ok := strings.CutSuffix(number, u.suffix); ok {
			number, factor = strings.TrimSpace(rest), u.bytes
			break
		}
	}
	x, err := strconv.ParseFloat(number, 64)
	switch {
	case err != nil:
		return 0, errors.New("want a size such as 512MiB, 2GB or 1.5g")
	case !(x >= 0 && x*factor < 1<<50): // The limit is 1 PiB. NaN fails the comparison too.
		return 0, errors.New("size is out of range")
	}
	return uint64(x * factor), nil
}

// Format formats a number of bytes with a unit.
func Format(n uint64) string {
	if n < 1<<10 {
		return fmt.Sprintf("%d B", n)
	}
	x, unit := float64(n), 0
	for x >= 1<<10 && unit < len("KMGTPE") {
		x /= 1 << 10
		unit++
	}
	return fmt.Sprintf("%.1f %ciB", x, "KMGTPE"[unit-1])
}
