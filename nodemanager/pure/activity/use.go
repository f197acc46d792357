package activity

import mobulav1 "github.com/mobula-dev/mobula/gen/mobula/v1"

const (
	// Work uses far more memory than it requests if it has twice its request and overuseBytesMin more. Work without a
	// request may have unrequestedBytes.
	overuseBytesMin  = 256 << 20 // limits.md: overuseBytes
	unrequestedBytes = 1 << 30   // limits.md: unrequestedBytes
	// Work uses far more CPUs than it requests if it keeps overuseCPUFactor times as many busy for overuseWindowNs.
	// Every request counts as at least one CPU.
	overuseCPUFactor, overuseWindowNs = 1.5, 1e9
	// rateNsMin is the least time by which CPU time is divided, because the system counts it in steps of 10 ms.
	rateNsMin = 100e6
)

// UseSample is the part of a reading of a process that falls to one task or actor.
type UseSample struct {
	// At is the time of the reading, and the sample covers the Ns nanoseconds before it.
	At, Ns int64
	// Bytes is the memory of the process, and CPUNs the CPU time of the work.
	Bytes uint64
	CPUNs int64
	// Shared is true if the process ran other work too.
	Shared bool
}

// Use is what a task or an actor has used. Its zero value means that it was never measured.
type Use struct {
	peak   uint64
	cpuNs  int64
	shared bool

	last                  int64   // the time of the latest sample
	cpus                  float64 // the CPUs that were busy in that sample
	windowNs, windowCPUNs int64   // the sums of the samples since the latest full window
	sustained             float64 // the most CPUs that were busy in a full window
}

// Add adds a sample.
func (u *Use) Add(s UseSample) {
	u.peak, u.cpuNs, u.shared = max(u.peak, s.Bytes), u.cpuNs+s.CPUNs, u.shared || s.Shared
	u.last, u.cpus = s.At, float64(s.CPUNs)/float64(max(s.Ns, rateNsMin))
	if u.windowNs, u.windowCPUNs = u.windowNs+s.Ns, u.windowCPUNs+s.CPUNs; u.windowNs >= overuseWindowNs {
		u.sustained = max(u.sustained, float64(u.windowCPUNs)/float64(u.windowNs))
		u.windowNs, u.windowCPUNs = 0, 0
	}
}

// End adds the CPU time since the latest sample, at that sample's rate.
func (u *Use) End(now int64) {
	u.cpuNs += int64(u.cpus * float64(max(0, now-u.last)))
	u.cpus = 0
}

// Row describes the use for a listing. It returns nil if u is nil.
func (u *Use) Row() *mobulav1.WorkUse {
	if u == nil {
		return nil
	}
	return &mobulav1.WorkUse{PeakMemoryBytes: u.peak, CpuNs: u.cpuNs, Shared: u.shared}
}

// overuse is mobulav1.Overuse. Its zero value means none.
type overuse struct{ used, requested float64 }

// keepWorse replaces the overuse by one that exceeds its request by more.
func (o *overuse) keepWorse(used, requested float64) {
	if used-requested > o.used-o.requested {
		*o = overuse{used, requested}
	}
}

func (o *overuse) row() *mobulav1.Overuse {
	if o.used == 0 {
		return nil
	}
	return &mobulav1.Overuse{Used: o.used, Requested: o.requested}
}

// worseOveruse returns the overuse that exceeds its request by more. Either may be nil.
func worseOveruse(a, b *mobulav1.Overuse) *mobulav1.Overuse {
	o := overuse{a.GetUsed(), a.GetRequested()}
	o.keepWorse(b.GetUsed(), b.GetRequested())
	return o.row()
}

// Peaked records the memory of one of the function's tasks.
func (f *Function) Peaked(bytes uint64) { f.peakBytes = max(f.peakBytes, bytes) }

// Compare compares the use of a task or an actor with its request. It cannot blame work that has shared its process.
func (f *Function) Compare(u *Use, cpus float64, bytes uint64) {
	if u.shared {
		return
	}
	allowed := max(2*bytes, bytes+overuseBytesMin)
	if bytes == 0 {
		allowed = unrequestedBytes
	}
	if u.peak > allowed {
		f.memoryOveruse.keepWorse(float64(u.peak), float64(bytes))
	}
	if u.sustained > overuseCPUFactor*max(cpus, 1) {
		f.cpuOveruse.keepWorse(u.sustained, cpus)
	}
}
