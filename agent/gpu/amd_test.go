package gpu

import (
	"fmt"
	"slices"
	"testing"
	"testing/fstest"
)

func TestAMDGPUsAreThoseThatMayBeOpenedAndAreSelected(t *testing.T) {
	t.Parallel()
	const file = "sys/class/kfd/kfd/topology/nodes/%d/properties"
	root := fstest.MapFS{fmt.Sprintf(file, 0): {Data: []byte("cpu_cores_count 64\nsimd_count 0\nvendor_id 0\n")}}
	for i := 1; i <= 10; i++ {
		root[fmt.Sprintf(file, i)] = &fstest.MapFile{
			Data: fmt.Appendf(
				nil, "simd_count 1216\nvendor_id 4098\ndevice_id 29857\ndrm_render_minor %d\nunique_id %d\n", 127+i, i,
			),
		}
	}
	all := fromKFD(root, func(file string) bool { return file != "/dev/dri/renderD128" })
	if len(all) != 9 || all[8].UUID != "GPU-000000000000000a" || Type(all[0].Name) != "AMD-Instinct-MI300X-OAM" {
		t.Fatalf("found %v", all)
	}
	if got := fromKFD(root, func(file string) bool { return file != "/dev/kfd" }); got != nil {
		t.Errorf("without /dev/kfd: %v", got)
	}
	for _, c := range []struct {
		env  map[string]string
		want []Device
	}{
		{nil, all},
		{map[string]string{"HIP_VISIBLE_DEVICES": ""}, nil},
		{map[string]string{"CUDA_VISIBLE_DEVICES": "1,2"}, all[1:3]},
		{map[string]string{"ROCR_VISIBLE_DEVICES": "4,5", "HIP_VISIBLE_DEVICES": "1"}, all[5:6]},
	} {
		got := visibleAMD(all, func(name string) (string, bool) { value, set := c.env[name]; return value, set })
		if !slices.Equal(got, c.want) {
			t.Errorf("with %v: got %v, want %v", c.env, got, c.want)
		}
	}
}
