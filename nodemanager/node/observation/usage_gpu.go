package observation

import (
	"context"
	"errors"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

const (
	// gpuInterval is the pause between two readings of the GPUs, and gpuRetryInterval the pause after a reading that
	// has failed.
	gpuInterval, gpuRetryInterval = 5 * time.Second, time.Minute
	// gpuTimeout limits a reading. It takes seconds if the driver has to initialize a GPU.
	gpuTimeout = time.Minute
)

// WatchGPUs reads the load of the GPUs until the node closes. It gives up if the program hangs, because a process that
// waits for a broken GPU driver cannot be killed, and such processes would pile up.
func (us *UsageSampler) WatchGPUs(pool workers.Pool) {
	path, args := us.Config.GPUMonitor.Command()
	for warned := false; ; {
		ctx, cancel := context.WithTimeout(us.Ctx, gpuTimeout)
		output, err := pool.Output(ctx, path, args...)
		cancel()
		load, known := us.Config.GPUMonitor.Parse(output)
		pause := gpuInterval
		if err != nil || !known {
			load, pause = activity.GPULoad{}, gpuRetryInterval
		}
		us.Loop.Lock()
		us.gpus = load
		us.Loop.Unlock()
		if errors.Is(err, context.DeadlineExceeded) {
			us.Log.Warn("the load of the GPUs is no longer measured, because the program hangs", "program", path)
			return
		}
		if (err != nil || !known) && !warned && us.Ctx.Err() == nil {
			warned = true
			us.Log.Info("the program reports no load for the node's GPUs", "program", path, "error", err)
		}
		select {
		case <-us.Ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}

// describeGPUs returns the latest load of each GPU, and the work to which it is assigned.
func (us *UsageSampler) describeGPUs() []*mobulav1.GPUUsage {
	const holdersMax = 100
	rows := make([]*mobulav1.GPUUsage, len(us.Sched.Ledger().FreeDevices(resource.GPU)))
	if len(rows) == 0 {
		return nil
	}
	for i := range rows {
		rows[i] = &mobulav1.GPUUsage{Index: uint32(i)}
		if i < len(us.gpus.Devices) {
			d, row := us.gpus.Devices[i], rows[i]
			row.Uuid, row.Utilization = d.UUID, d.Utilization
			row.MemoryBytes, row.MemoryCapacityBytes = d.MemoryBytes, d.MemoryCapacityBytes
		}
	}
	for _, wid := range us.workers.SortedIDs() {
		w := us.workers.Get(wid)
		devices, _ := w.Sched.Devices()
		for _, i := range devices.Indexes(resource.GPU) {
			rows[i].Holders = w.AppendRunning(rows[i].Holders, holdersMax)
		}
	}
	return rows
}
