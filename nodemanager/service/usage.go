package service

import (
	"bytes"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/machine"
	"github.com/mobula-dev/mobula/nodemanager/activity"
	"github.com/mobula-dev/mobula/nodemanager/resource"
)

// spillEventInterval is the least time between two events about spilling.
const spillEventInterval = time.Minute

// usageSampler samples the node's use once a second, and measures its workers on request. It reads the system's files
// without the node's lock. run, watchGPUs and report take that lock, and the other methods need it.
type usageSampler struct {
	*shared
	loop     *eventLoop
	activity *activityRecorder
	events   *eventLog
	workers  *workerTable

	series    activity.Series
	previous  usageReading
	gpus      activity.GPULoad             // the latest reading; zero if the load is not known
	processes map[id.Worker]processReading // the latest reading of each live worker

	spillReported   uint64 // the bytes that had been spilled at the latest event
	nextSpillReport int64
}

// usageReading is a reading of counters. The difference between two readings gives rates.
type usageReading struct {
	at       int64 // on the node's clock
	cpu      machine.CPUTime
	memory   machine.Memory
	returned uint64
}

// processReading is a reading of a worker's process.
type processReading struct {
	at       time.Time
	cpu      time.Duration
	cpusUsed float64 // between the previous reading and this one
}

// run takes samples until the node closes.
func (us *usageSampler) run() {
	m := machine.This()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-us.ctx.Done():
			return
		case <-timer.C:
		}
		var r usageReading
		r.cpu, _ = m.CPUTime()   // If the system does not report a figure, it stays 0.
		r.memory, _ = m.Memory() // Likewise.
		now := time.Now()
		us.loop.beginEvent()
		us.sample(r, now.Round(time.Second).Unix())
		us.loop.unlock()
		timer.Reset(time.Until(now.Round(time.Second).Add(time.Second)))
	}
}

// sample completes a reading of the system, and adds the sample of the time since the previous reading.
func (us *usageSampler) sample(r usageReading, unixS int64) {
	r.at, r.returned = us.loop.now(), us.activity.returnedCount()
	before := us.previous
	us.previous = r
	if before.at == 0 || r.at == before.at {
		return
	}
	l, store, elapsed := us.sched.Ledger(), us.store.Stats(), time.Duration(r.at-before.at).Seconds()
	reserved := func(c resource.Column) float64 { return float64(l.Total(c)-l.Free(c)) / unit }
	us.series.Add(activity.Sample{
		UnixS:          unixS,
		CPUsUsed:       min(max(0, (r.cpu.Busy-before.cpu.Busy).Seconds()/elapsed), r.cpu.CPUs),
		CPUsReserved:   reserved(resource.CPU),
		GPUsReserved:   reserved(resource.GPU),
		MemoryBytes:    float64(r.memory.Used),
		StoreBytes:     float64(store.ObjectBytes),
		SpilledBytes:   float64(store.DiskBytes),
		TasksPerSecond: float64(r.returned-before.returned) / elapsed,
		GPUsUsed:       us.gpus.Busy,
		GPUMemoryBytes: us.gpus.MemoryBytes,
	})
	us.reportSpilling(store.SpilledBytes)
}

// reportSpilling adds an event if the total of spilled bytes has grown since the latest event, unless that event is too
// recent.
func (us *usageSampler) reportSpilling(total uint64) {
	if total > us.spillReported && us.loop.now() >= us.nextSpillReport {
		spilled := total - us.spillReported
		us.spillReported, us.nextSpillReport = total, us.loop.now()+int64(spillEventInterval)
		us.events.addNodeWarning(mobulav1.EventKind_EVENT_KIND_SPILLING,
			fmt.Sprintf("node spilled %.1f MiB to disk, because its object store of %.0f MiB was full",
				float64(spilled)/(1<<20), float64(us.cfg.StoreBytes)/(1<<20)))
	}
}

// report returns the node's use.
func (us *usageSampler) report(r *mobulav1.GetUsageRequest) *mobulav1.NodeUsage {
	us.loop.lock()
	u := &mobulav1.NodeUsage{
		NodeId:                 bytes.Clone(us.id[:]),
		Cpus:                   us.previous.cpu.CPUs,
		Gpus:                   float64(us.sched.Ledger().Total(resource.GPU)) / unit,
		MemoryCapacityBytes:    float64(us.previous.memory.Total),
		StoreCapacityBytes:     float64(us.cfg.StoreBytes),
		CpusOffered:            new(float64(us.sched.Ledger().Total(resource.CPU)) / unit),
		GpuMemoryCapacityBytes: us.gpus.MemoryCapacityBytes,
	}
	us.series.Fill(u, r.GetByMinute(), r.GetAfterUnixNs())
	us.loop.unlock()
	if r.GetWorkers() {
		u.Workers = us.measureWorkers()
	}
	return u
}

// measureWorkers reads the use of each live worker. It takes the node's lock, but not while it reads.
func (us *usageSampler) measureWorkers() []*mobulav1.WorkerUsage {
	var rows []*mobulav1.WorkerUsage
	readings := make(map[id.Worker]processReading)
	us.loop.lock()
	for _, wid := range us.workers.sortedIDs() {
		if w := us.workers.get(wid); w.pid() != 0 {
			before, known := us.processes[wid]
			if !known {
				before.at = w.started
			}
			rows, readings[wid] = append(rows, &mobulav1.WorkerUsage{WorkerId: bytes.Clone(wid[:]), Pid: w.pid()}),
				before
		}
	}
	us.loop.unlock()
	m := machine.This()
	for _, row := range rows {
		use, _ := m.ProcessUse(int(row.Pid)) // A process that has exited uses nothing.
		wid := id.Worker(row.WorkerId)
		// The system counts CPU time in steps of 10 ms, so a rate over a shorter time would be too coarse.
		if before := readings[wid]; time.Since(before.at) >= time.Second/2 {
			readings[wid] = processReading{
				at:       time.Now(),
				cpu:      use.CPU,
				cpusUsed: max(0, (use.CPU-before.cpu).Seconds()/time.Since(before.at).Seconds()),
			}
		}
		row.CpusUsed, row.MemoryBytes = readings[wid].cpusUsed, use.Memory
	}
	us.loop.lock()
	defer us.loop.unlock()
	us.processes = readings
	return rows
}
