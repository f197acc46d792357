package decision

import (
	"maps"
	"slices"

	"github.com/mobula-dev/mobula/internal/accelerator"
)

// packedMax is the most bundles whose fractions are packed onto devices. The fractions of a larger group are always
// rounded up.
const packedMax = 512

// roundToDevices returns the bundles with the amounts that they use up. A fraction of a GPU cannot be split between
// devices, so three bundles of 0.6 need three GPUs. If the bundles do not fit on as many devices as their sum suggests,
// each fraction is rounded up to an equal part of a device.
func roundToDevices(bundles []Bundle) []Bundle {
	wasteful := make(map[string]bool)
	rounded := slices.Clone(bundles)
	for i, b := range bundles {
		rounded[i].Resources = maps.Clone(b.Resources)
		for name, units := range b.Resources {
			if units%Unit <= 0 || !accelerator.Is(name) {
				continue
			}
			if _, known := wasteful[name]; !known {
				wasteful[name] = !fitTheirSum(bundles, name)
			}
			if wasteful[name] {
				rounded[i].Resources[name] = units - units%Unit + Unit/(Unit/(units%Unit))
			}
		}
	}
	return rounded
}

// fitTheirSum reports whether the bundles' fractions of a resource fit on the fewest devices that cover their sum.
func fitTheirSum(bundles []Bundle, name string) bool {
	var fractions []int64
	var sum int64
	for _, b := range bundles {
		if fraction := b.Resources[name] % Unit; fraction > 0 {
			if len(fractions)+b.Count > packedMax {
				return false
			}
			fractions, sum = append(fractions, slices.Repeat([]int64{fraction}, b.Count)...),
				sum+fraction*int64(b.Count)
		}
	}
	_, fits := accelerator.DemandOf(fractions...).Pack(accelerator.Split((sum + Unit - 1) / Unit * Unit))
	return fits
}
