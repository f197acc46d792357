package workers

import (
	"slices"
	"strings"
	"testing"

	"github.com/mobula-dev/mobula/internal/accelerator"
)

// Such a worker looks up Execute.gpus in the variable with which it has started.
func TestWorkerOfAnEarlierVersionSelectsTheGPUsThatItWasGiven(t *testing.T) {
	t.Parallel()
	for _, noSet := range []string{"0", "1"} {
		for _, shared := range [][]uint32{nil, {1, 2, 3}} {
			vars := map[string]string{
				accelerator.NVIDIA: "a,b,c,d", "RAY_EXPERIMENTAL_NOSET_CUDA_VISIBLE_DEVICES": noSet,
			}
			var got []string
			gpus, err := restrictDevices(vars, "",
				map[string]accelerator.Grant{accelerator.GPU: {Own: []uint32{1, 3}, Shared: shared}})
			if err != nil {
				t.Fatal(err)
			}
			for _, i := range gpus {
				got = append(got, strings.Split(vars[accelerator.NVIDIA], ",")[i])
			}
			if !slices.Equal(got, []string{"b", "d"}) {
				t.Errorf("with %v, it selects %v", vars, got)
			}
		}
	}
}
