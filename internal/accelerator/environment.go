package accelerator

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

const (
	// AssignedVariable tells a worker its devices. Its value is a JSON object with an Assigned for each resource.
	AssignedVariable = "MOBULA_WORKER_DEVICES"
	// hideVariable asks that a process sees no devices of the resources that it has not requested.
	hideVariable = "RAY_ACCEL_ENV_VAR_OVERRIDE_ON_ZERO"
)

// Assigned describes the devices of one resource to a worker.
type Assigned struct {
	// Indexes are positions in the node's list of devices.
	Indexes []uint32 `json:"indexes"`
	// IDs are the vendor's names for those devices, such as numbers or UUIDs.
	IDs []string `json:"ids"`
	// Variable is the vendor's variable.
	Variable string `json:"variable"`
	// Listed says that the IDs come from an inherited value of that variable.
	Listed bool `json:"listed"`
}

// Grant is the devices of one resource that a process gets, by their positions in the node's list.
type Grant struct {
	// Own are the devices that the process holds.
	Own []uint32
	// Shared, if it is not empty, lists the devices that the process sees, regardless of Kind.NoSet. It includes Own.
	Shared []uint32
	// OnNode is how many devices the node has.
	OnNode int
}

// Environment is the environment that a process would inherit.
type Environment struct {
	// Get returns the value of a variable, or "".
	Get func(name string) string
	// GPUVariable is the variable of the GPUs that the node has detected, or "".
	GPUVariable string
}

// Restrict returns the variables that restrict a process to its devices, and the description of those devices. The keys
// of grants and assigned are resources. It fails if an inherited list has no entry for one of the devices.
func (e Environment) Restrict(
	grants map[string]Grant,
) (variables map[string]string, assigned map[string]Assigned, err error) {
	variables, assigned = make(map[string]string), make(map[string]Assigned)
	for _, k := range kinds {
		if k.Resource == GPU && k.Variable != e.gpuVariable() {
			continue
		}
		g, inherited, keep := grants[k.Resource], e.Get(k.Variable), e.enabled(k.NoSet)
		// HIP reads CUDA's variable too, and frameworks require that the two agree.
		alias := k.Variable == AMD && e.Get(NVIDIA) != ""
		if alias {
			inherited, keep = cmp.Or(inherited, e.Get(NVIDIA)), keep || e.enabled(noSet+NVIDIA)
		}
		list, visible := k.parse(inherited), g.Own
		if len(g.Own) > 0 {
			assigned[k.Resource] = Assigned{
				Indexes: g.Own, IDs: names(list, g.Own, ""), Variable: k.Variable, Listed: len(list) > 0,
			}
		}
		switch {
		case len(g.Shared) > 0:
			visible = g.Shared
		case keep, len(g.Own) == 0 && !e.enabled(hideVariable):
			continue
		case k.Variable == tpuChips && len(g.Own) > 0:
			e.restrictTPUs(variables, list, g)
			continue
		}
		if len(list) > 0 && slices.ContainsFunc(visible, func(i uint32) bool { return int(i) >= len(list) }) {
			return nil,
				nil, fmt.Errorf("%s=%s lists fewer than the node's %d devices, "+
					"and has no entry for the assigned device: "+
					"list all of them, or leave the variable out of env_vars", k.Variable, inherited, g.OnNode)
		}
		variables[k.Variable] = strings.Join(names(list, visible, k.Prefix), ",")
		if alias {
			variables[NVIDIA] = variables[AMD]
		}
	}
	return variables, assigned, nil
}

// gpuVariable returns the variable of the node's GPUs. For declared GPUs, it is the first vendor's variable that has a
// value.
func (e Environment) gpuVariable() string {
	for _, k := range kinds {
		if e.GPUVariable == "" && k.Resource == GPU && e.Get(k.Variable) != "" {
			return k.Variable
		}
	}
	return cmp.Or(e.GPUVariable, NVIDIA)
}

func (e Environment) enabled(name string) bool {
	return e.Get(name) == "1" || strings.EqualFold(e.Get(name), "true")
}

// restrictTPUs sets the chips of a process, and their layout. A process with all chips keeps the host's settings, which
// may join several hosts.
func (e Environment) restrictTPUs(variables map[string]string, list []string, g Grant) {
	if len(g.Own) == g.OnNode {
		return
	}
	// If the variable is not a number, each chip is one device.
	perChip, _ := strconv.ParseUint(e.Get("RAY_TPU_RESOURCE_PER_CHIP"), 10, 16)
	var chips []uint32
	for _, i := range g.Own {
		if chip := i / uint32(max(1, perChip)); !slices.Contains(chips, chip) {
			chips = append(chips, chip)
		}
	}
	variables[tpuChips] = strings.Join(names(list, chips, ""), ",")
	variables["TPU_VISIBLE_DEVICES"] = strings.Join(tpuDevices(list, g.Own, uint32(max(1, perChip))), ",")
	if len(chips) <= 2 {
		variables["TPU_CHIPS_PER_HOST_BOUNDS"], variables["TPU_HOST_BOUNDS"] = "1,"+strconv.Itoa(len(chips))+",1",
			"1,1,1"
	}
}

// tpuDevices returns the host's numbers of some devices. chips is the inherited list of chips, which may be empty.
func tpuDevices(chips []string, own []uint32, perChip uint32) []string {
	devices := make([]string, len(own))
	for n, i := range own {
		chip, err := strconv.ParseUint(names(chips, []uint32{i / perChip}, "")[0], 10, 16)
		if err == nil {
			i = uint32(chip)*perChip + i%perChip
		}
		devices[n] = strconv.Itoa(int(i))
	}
	return devices
}

// parse returns the devices in a value of the kind's variable. Neuron's variable may have ranges, such as 4-7.
func (k Kind) parse(value string) (list []string) {
	for word := range strings.FieldsSeq(strings.ReplaceAll(value, ",", " ")) {
		from, to, _ := strings.Cut(word, "-")
		first, errFirst := strconv.Atoi(from)
		last, errLast := strconv.Atoi(to)
		if k.Variable != neuronCores || errFirst != nil || errLast != nil {
			list = append(list, strings.TrimPrefix(word, k.Prefix))
			continue
		}
		for i := first; i <= last && len(list) < MaxDevices; i++ {
			list = append(list, strconv.Itoa(i))
		}
	}
	return list
}

// names returns the entries of the list at the indexes. A device beyond the list is named by its index.
func names(list []string, indexes []uint32, prefix string) []string {
	out := make([]string, len(indexes))
	for n, i := range indexes {
		if out[n] = prefix + strconv.Itoa(int(i)); int(i) < len(list) {
			out[n] = prefix + list[i]
		}
	}
	return out
}
