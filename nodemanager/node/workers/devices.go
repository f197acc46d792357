package workers

import (
	"encoding/hex"
	"encoding/json"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/mobula-dev/mobula/internal/accelerator"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
	"github.com/mobula-dev/mobula/nodemanager/pure/scheduler"
)

// envSharedGPUs lets the actors of a placement group see each other's GPUs, as NCCL needs. Its value is the group's id
// in hexadecimal, a colon, and the first bundle that takes part. It names the group because the actors' own tasks and
// actors inherit the variable.
const envSharedGPUs = "MOBULA_SHARED_GPUS"

// deviceGrants returns the devices of a new worker, by resource. vars are the worker's variables.
func deviceGrants(w *kernel.Worker, node *resource.Ledger, vars map[string]string) map[string]accelerator.Grant {
	devices, class := w.Sched.Devices()
	grants := make(map[string]accelerator.Grant)
	for i, share := range devices {
		if i > 0 && devices[i-1].Column == share.Column {
			continue
		}
		g := accelerator.Grant{Own: devices.Indexes(share.Column), OnNode: len(node.FreeDevices(share.Column))}
		if share.Column == resource.GPU {
			g.Shared = sharedGPUs(w.Job, class.Spec(), vars[envSharedGPUs])
		}
		grants[node.Name(share.Column)] = g
	}
	return grants
}

// sharedGPUs returns the GPUs of this node that a value of envSharedGPUs shows to a class, or nil if the value does not
// apply to it.
func sharedGPUs(j *kernel.Job, spec scheduler.Spec, value string) []uint32 {
	group, bundle, _ := strings.Cut(value, ":")
	first, err := strconv.Atoi(bundle)
	t := j.Templates.ByNumber[uint32(spec.Function)]
	if err != nil || t == nil || !spec.Actor || spec.Pool == nil || first < 0 || spec.Bundle < first ||
		group != hex.EncodeToString(t.Options.GetSchedulingStrategy().GetPlacementGroup().GetPlacementGroupId()) {
		return nil
	}
	return spec.Pool.DevicesFrom(first).Indexes(resource.GPU)
}

// restrictDevices adds to vars the variables that give a process its devices. It returns the value of Execute.gpus for
// that process: the positions of its GPUs in the CUDA_VISIBLE_DEVICES with which it starts. Workers of earlier versions
// select their GPUs by those positions.
func restrictDevices(
	vars map[string]string, gpuVariable string, grants map[string]accelerator.Grant,
) (gpus []uint32, err error) {
	inherited := accelerator.Environment{GPUVariable: gpuVariable, Get: func(name string) string {
		if value, set := vars[name]; set {
			return value
		}
		return os.Getenv(name)
	}}
	variables, assigned, err := inherited.Restrict(grants)
	if err != nil {
		return nil, err
	}
	maps.Copy(vars, variables)
	delete(vars, accelerator.AssignedVariable) // A driver that a worker has started may pass on that worker's value.
	if len(assigned) > 0 {
		text, _ := json.Marshal(assigned) // Strings and numbers are always encoded.
		vars[accelerator.AssignedVariable] = string(text)
	}
	g := grants[accelerator.GPU]
	if _, restricted := variables[accelerator.NVIDIA]; !restricted {
		return g.Own, nil
	}
	for position, index := range g.Own {
		gpus = append(gpus, uint32(max(position, slices.Index(g.Shared, index))))
	}
	return gpus, nil
}
