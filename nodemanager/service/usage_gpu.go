package service

import (
	"context"
	"errors"
	"time"

	"github.com/mobula-dev/mobula/nodemanager/activity"
)

const (
	// gpuInterval is the pause between two readings of the GPUs, and gpuRetryInterval the pause after a reading that
	// has failed.
	gpuInterval, gpuRetryInterval = 5 * time.Second, time.Minute
	// gpuTimeout limits a reading. It takes seconds if the driver has to initialize a GPU.
	gpuTimeout = time.Minute
)

// GPUMonitor knows the program that reports the load of the node's GPUs. The node runs that program, because it must
// know all its children.
type GPUMonitor interface {
	// Command returns the program's path and its arguments.
	Command() (path string, args []string)
	// Parse reads the program's output. It returns false if that does not have the load of all of the node's GPUs.
	Parse(output []byte) (activity.GPULoad, bool)
}

// watchGPUs reads the load of the GPUs until the node closes. It gives up if the program hangs, because a process that
// waits for a broken GPU driver cannot be killed, and such processes would pile up.
func (us *usageSampler) watchGPUs(pool processes) {
	path, args := us.cfg.GPUMonitor.Command()
	for {
		ctx, cancel := context.WithTimeout(us.ctx, gpuTimeout)
		output, err := pool.Output(ctx, path, args...)
		cancel()
		load, known := us.cfg.GPUMonitor.Parse(output)
		pause := gpuInterval
		if err != nil || !known {
			load, pause = activity.GPULoad{}, gpuRetryInterval
		}
		us.loop.lock()
		us.gpus = load
		us.loop.unlock()
		if errors.Is(err, context.DeadlineExceeded) {
			us.log.Warn("the load of the GPUs is no longer measured, because the program hangs", "program", path)
			return
		}
		select {
		case <-us.ctx.Done():
			return
		case <-time.After(pause):
		}
	}
}
