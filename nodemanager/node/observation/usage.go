package observation

import (
	"bytes"
	"fmt"
	"time"

	mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"
	"github.com/mobula-dev/mobula/internal/id"
	"github.com/mobula-dev/mobula/internal/machine"
	"github.com/mobula-dev/mobula/nodemanager/node/kernel"
	"github.com/mobula-dev/mobula/nodemanager/node/workers"
	"github.com/mobula-dev/mobula/nodemanager/pure/activity"
	"github.com/mobula-dev/mobula/nodemanager/pure/resource"
)

// spillEventInterval is the least time between two events about spilling.
const spillEventInterval = time.Minute

// idleSamplesPerReading is how many samples share one reading of the machine while the node has no workers. The reading
// is most of what an idle node costs.
const idleSamplesPerReading = 5

// UsageSampler samples the node's use once a second, and measures its workers on request. It reads the system's files
// without the node's lock. Run, WatchGPUs and Report take that lock, and the other methods need it.
type UsageSampler struct {
	*kernel.Shared
	activity *ActivityRecorder
	events   *kernel.EventLog
	workers  *workers.Table

	series    activity.Series
	previous  usageReading
	machine   machineReading
	gpus      activity.GPULoad             // the latest reading; zero if the load is not known
	processes map[id.Worker]processReading // the latest reading of each live worker

	spillReported   uint64 // the bytes that had been spilled at the latest event
	nextSpillReport int64
}

// usageReading is a reading of counters. The difference between two readings gives rates.
type usageReading struct {
	at       int64 // on the node's clock
	returned uint64
}

// machineReading is a reading of the system.
type machineReading struct {
	at       time.Time
	cpu      machine.CPUTime
	memory   machine.Memory
	cpusUsed float64 // between the previous reading and this one
}

// next reads the system again.
func (before machineReading) next(m *machine.Machine) machineReading {
	r := machineReading{at: time.Now()}
	r.cpu, _ = m.CPUTime()   // If the system does not report a figure, it stays 0.
	r.memory, _ = m.Memory() // Likewise.
	if elapsed := r.at.Sub(before.at).Seconds(); !before.at.IsZero() && elapsed > 0 {
		r.cpusUsed = min(max(0, (r.cpu.Busy-before.cpu.Busy).Seconds()/elapsed), r.cpu.CPUs)
	}
	return r
}

// processReading is a reading of a worker's process.
type processReading struct {
	at       time.Time
	cpu      time.Duration
	cpusUsed float64 // between the previous reading and this one
}

// Run takes samples until the node closes.
func (us *UsageSampler) Run() {
	m := machine.This().ForSampling()
	timer := time.NewTimer(0)
	defer timer.Stop()
	var r machineReading
	for n, idle := 0, false; ; n++ {
		select {
		case <-us.Ctx.Done():
			return
		case <-timer.C:
		}
		if !idle || n%idleSamplesPerReading == 1 { // The first rate needs a second reading.
			r = r.next(m)
		}
		now := time.Now()
		us.Loop.BeginEvent()
		us.machine, idle = r, us.workers.Len() == 0
		us.sample(now.Round(time.Second).Unix())
		us.Loop.Unlock()
		timer.Reset(time.Until(now.Round(time.Second).Add(time.Second)))
	}
}

// sample adds the sample of the time since the previous one.
func (us *UsageSampler) sample(unixS int64) {
	r := usageReading{at: us.Loop.Now(), returned: us.activity.ReturnedCount()}
	before := us.previous
	us.previous = r
	if before.at == 0 || r.at == before.at {
		return
	}
	l, store, elapsed := us.Sched.Ledger(), us.Store.Stats(), time.Duration(r.at-before.at).Seconds()
	reserved := func(c resource.Column) float64 { return float64(l.Total(c)-l.Free(c)) / kernel.Unit }
	us.series.Add(activity.Sample{
		UnixS:          unixS,
		CPUsUsed:       us.machine.cpusUsed,
		CPUsReserved:   reserved(resource.CPU),
		GPUsReserved:   reserved(resource.GPU),
		MemoryBytes:    float64(us.machine.memory.Used),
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
func (us *UsageSampler) reportSpilling(total uint64) {
	if total > us.spillReported && us.Loop.Now() >= us.nextSpillReport {
		spilled := total - us.spillReported
		us.spillReported, us.nextSpillReport = total, us.Loop.Now()+int64(spillEventInterval)
		us.events.AddNodeWarning(mobulav1.EventKind_EVENT_KIND_SPILLING,
			fmt.Sprintf("node spilled %.1f MiB to disk, because its object store of %.0f MiB was full",
				float64(spilled)/(1<<20), float64(us.Config.StoreBytes)/(1<<20)))
	}
}

// Report returns the node's use.
func (us *UsageSampler) Report(r *mobulav1.GetUsageRequest) *mobulav1.NodeUsage {
	us.Loop.Lock()
	u := &mobulav1.NodeUsage{
		NodeId:                 bytes.Clone(us.ID[:]),
		Cpus:                   us.machine.cpu.CPUs,
		Gpus:                   float64(us.Sched.Ledger().Total(resource.GPU)) / kernel.Unit,
		MemoryCapacityBytes:    float64(us.machine.memory.Total),
		StoreCapacityBytes:     float64(us.Config.StoreBytes),
		CpusOffered:            new(float64(us.Sched.Ledger().Total(resource.CPU)) / kernel.Unit),
		GpuMemoryCapacityBytes: us.gpus.MemoryCapacityBytes,
		GpuDevices:             us.describeGPUs(),
	}
	us.series.Fill(u, r.GetByMinute(), r.GetAfterUnixNs())
	us.Loop.Unlock()
	if r.GetWorkers() {
		u.Workers = us.measureWorkers()
	}
	return u
}

// measureWorkers reads the use of each live worker. It takes the node's lock, but not while it reads.
func (us *UsageSampler) measureWorkers() []*mobulav1.WorkerUsage {
	var rows []*mobulav1.WorkerUsage
	readings := make(map[id.Worker]processReading)
	us.Loop.Lock()
	for _, wid := range us.workers.SortedIDs() {
		if w := us.workers.Get(wid); w.PID() != 0 {
			before, known := us.processes[wid]
			if !known {
				before.at = w.Started
			}
			rows = append(rows, &mobulav1.WorkerUsage{WorkerId: bytes.Clone(wid[:]), Pid: w.PID()})
			readings[wid] = before
		}
	}
	us.Loop.Unlock()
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
	us.Loop.Lock()
	defer us.Loop.Unlock()
	us.processes = readings
	return rows
}
